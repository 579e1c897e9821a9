//! A Cluster that prefers names, and a node that has none.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::thread;

use super::KEY;
use crate::store::redis::at;
use crate::support::cluster::{self, slot_of};
use crate::support::rights::needs;
use crate::support::store::Client;

#[test]
fn a_node_without_a_name_is_found_by_its_address() {
    needs!(LinuxHost);
    let cluster = cluster::shared();
    let master = cluster.master_of(KEY);
    let (slot, port) = (slot_of(master, KEY), master.address().port());
    // On another address of this host, where the master does not listen.
    let node = TcpListener::bind("127.0.0.2:0").unwrap();
    let url = format!("redis+cluster://{}", node.local_addr().unwrap());
    thread::spawn(move || {
        for mut stream in node.incoming().map_while(Result::ok) {
            let mut request = [0; 10_000];
            while let Ok(length @ 1..) = stream.read(&mut request) {
                let reply = match String::from_utf8_lossy(&request[..length]).contains("SLOTS") {
                    true => format!(
                        "*1\r\n*3\r\n:0\r\n:16383\r\n*4\r\n$1\r\n?\r\n:{port}\r\n$2\r\nid\r\n\
                         *2\r\n$2\r\nip\r\n$9\r\n127.0.0.1\r\n"
                    ),
                    false => format!("-MOVED {slot} ?:{port}\r\n"),
                };
                stream.write_all(reply.as_bytes()).unwrap();
            }
        }
    });
    let mut run = Client::new(&at(&url), "a");
    run.acquire();
    run.renew();
    run.finish(crate::support::store::FAILED);
}

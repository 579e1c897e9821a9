//! A Cluster that prefers names, and a node that has none.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::thread;

use crate::store::LOCK_KEY;
use crate::support::Host;
use crate::support::cluster::{self, slot_of};
use crate::support::rights::needs;
use crate::support::store::FAILED;

#[test]
fn a_node_without_a_name_is_found_by_its_address() {
    needs!(LinuxHost);
    let cluster = cluster::shared();
    let master = cluster.master_of(LOCK_KEY);
    let (slot, port) = (slot_of(master, LOCK_KEY), master.address().port());

    // A Cluster that prefers host names redirects to "?" if a node has none, and only CLUSTER SLOTS has
    // the node's IP address. This fake node does the same, from an address where the master doesn't
    // listen.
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

    let mut run = Host::with_url(&url).client("run");
    run.acquire();
    run.renew();
    run.finish(FAILED);
}

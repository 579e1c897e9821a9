//! The connection breaks while a subcommand scans the keys for locks.

use std::io::{Read, Write};
use std::sync::atomic::{AtomicU32, Ordering};

use rstest::rstest;

use crate::support::Host;
use crate::support::listener::Listener;
use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::store::{SUCCEEDED, name};

const LOCKS: usize = 40;

/// A server with enough keys for several pages. Each server scans the same keys in an order of its own.
fn server_with_locks() -> Server {
    let server = Server::start();
    let host = Host::with_url(&server.url());
    for number in 0..LOCKS {
        let mut run = host.client("run");
        run.claim.name = name(&format!("job{number}"));
        run.run_job(SUCCEEDED);
    }

    // Reading the keys lets the server finish resizing its table, so that its cursors stay the same.
    let fill = "for i = 1, 2500 do redis.call('SET', i, 1) end for i = 1, 2500 do redis.call('GET', i) end";
    server.command(&["EVAL", fill, "0"]);
    server
}

/// The start of the request for the second page of keys.
fn second_page(server: &Server) -> String {
    let script = "return redis.call('SCAN', 0, 'COUNT', 1000)[1]";
    let cursor = server.text(&["EVAL", script, "0"]).unwrap();
    format!("SCAN\r\n${}\r\n{cursor}\r\n", cursor.len())
}

#[test]
fn a_failover_during_a_scan_hides_no_lock() {
    let [old, new] = [(); 2].map(|()| server_with_locks());
    let proxy = Proxy::start(old.address());
    proxy.hold_request(&second_page(&old));
    let host = Host::with_url(&proxy.url());
    let list = host.tasklock("list --json --store-timeout 1m").start();

    proxy.wait_for_hold();
    proxy.lead_to(new.address());
    proxy.cut();

    assert_eq!(list.wait().expect_code(0).stdout.lines().count(), LOCKS);
}

/// The server has two empty pages. In its first few scans, it closes the connection between them.
#[rstest]
#[case(2, 0)]
#[case(3, 69)]
fn a_scan_starts_again_at_most_twice(#[case] broken_scans: u32, #[case] code: i32) {
    let scans = AtomicU32::new(0);
    let server = Listener::start(move |mut stream| {
        let mut buffer = [0; 1000];
        while let Ok(length @ 1..) = stream.read(&mut buffer) {
            let request = str::from_utf8(&buffer[..length]).unwrap();
            if !request.contains("SCAN") {
                return stream
                    .write_all(b"-ERR cluster support disabled\r\n")
                    .unwrap();
            }

            let is_first_page = request.contains("SCAN\r\n$1\r\n0\r\n");
            let reply = format!("*2\r\n$1\r\n{}\r\n*0\r\n", u8::from(is_first_page));
            stream.write_all(reply.as_bytes()).unwrap();
            if is_first_page && scans.fetch_add(1, Ordering::Relaxed) < broken_scans {
                return;
            }
        }
    });

    Host::with_url(&server.url())
        .tasklock("list")
        .run()
        .expect_code(code);
}

//! Kvrocks, which speaks the Redis protocol but has its own configuration and error messages.

use std::env;
use std::net::{Ipv4Addr, TcpStream};
use std::process::{Child, Command, Stdio};

use crate::support::port::free_port;
use crate::support::{DONE, Host, Job, Scratch, wait_until};

/// A Kvrocks server, which is killed when dropped.
struct Kvrocks {
    process: Child,
    url: String,
    _data: Scratch,
}

impl Kvrocks {
    fn start() -> Kvrocks {
        let program = env::var_os("KVROCKS").expect("KVROCKS must name the server program");
        let data = Scratch::new();
        let port = free_port();
        let process = Command::new(program)
            .args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--dir"])
            .arg(data.path())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();

        let server = Kvrocks {
            process,
            url: format!("redis://127.0.0.1:{port}"),
            _data: data,
        };
        wait_until!(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok());
        server
    }
}

impl Drop for Kvrocks {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

#[test]
#[ignore = "needs Kvrocks: tests/release-checks servers"]
fn runs_and_subcommands_work_on_kvrocks() {
    let server = Kvrocks::start();
    let host = Host::with_url(&server.url);

    let job = Job::start(host.tasklock("--name backup"));
    host.tasklock("--name backup true").run().expect_code(75);
    let waiter = host
        .tasklock("--name backup --wait 1m true")
        .start_waiting();
    job.finish().expect_code(DONE);
    waiter.wait().expect_code(0);

    for (args, output) in [
        ("list", "backup"),
        ("list --format prometheus", "backup"),
        ("history", "backup"),
        ("status back*", "backup"),
        ("doctor", "ok       version       Kvrocks "),
        ("doctor", "unknown  eviction "),
        ("doctor", "failed in a script: pubsub|channels"),
        ("pause back* 1m", "backup"),
        ("resume back*", "backup"),
        ("forget back*", "backup"),
    ] {
        let finished = host.tasklock(args).run();
        finished.expect_code(0).expect_in_stdout(output);
    }

    let job = Job::start(host.tasklock("--name backup"));
    host.tasklock("unlock backup").run().expect_code(0);
    job.wait().expect_code(79);
}

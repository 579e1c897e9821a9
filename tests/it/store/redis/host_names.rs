//! Host names: how they are resolved, and which of their addresses is used.

use std::iter;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use crate::support::process::with_file;
use crate::support::redis::Server;
use crate::support::rights::{leave_out, needs};
use crate::support::{DONE, Host, Job, Scratch, static_binary, wait_for_some};

/// Makes connections to `address` time out, as if its host were gone, by filling a listener's backlog.
pub(crate) fn swallow_connections(address: SocketAddr) -> (Socket, Vec<TcpStream>) {
    let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    listener.set_reuse_address(true).unwrap();
    listener.bind(&address.into()).unwrap();
    listener.listen(0).unwrap();
    let connect = || TcpStream::connect_timeout(&address, Duration::from_millis(200)).ok();
    let waiting = iter::from_fn(connect).collect();
    (listener, waiting)
}

#[test]
#[ignore = "slow"]
fn a_job_keeps_running_if_one_address_of_its_server_answers() {
    needs!(LinuxHost);
    let server = Server::with().config("bind", "127.0.0.1 127.0.0.3").start();
    let port = server.address().port();
    let scratch = Scratch::new();
    let hosts = scratch.write("hosts", "127.0.0.2 redis.test\n127.0.0.3 redis.test\n");
    let silent = SocketAddr::from(([127, 0, 0, 2], port));
    let host = Host::with_url(&format!("redis://redis.test:{port}"));
    let run = || {
        host.tasklock("--name job --ttl 12s")
            .under(with_file("/etc/hosts", &hosts))
    };
    let expect_job_reconnects = || {
        let job = Job::start(run());
        server.command(&["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]);
        server.wait_for_renewal();
        job.finish().expect_code(DONE).expect_silent();
    };

    // Connections to the first address time out.
    let gone = swallow_connections(silent);
    expect_job_reconnects();

    // In addition, the working address replies late.
    server.freeze();
    let run = run().arg("true").start();
    thread::sleep(Duration::from_millis(300));
    server.thaw();
    run.wait().expect_code(0).expect_silent();
    drop(gone);

    // The first address accepts connections, but never replies. Binding may fail at first, because a
    // process that another test is starting may have inherited the previous listener.
    let _frozen = wait_for_some!(TcpListener::bind(silent).ok());
    expect_job_reconnects();
}

#[test]
#[ignore = "slow"]
fn a_server_that_is_slow_to_accept_is_reached_although_its_other_address_is_dead() {
    needs!(LinuxHost);
    let server = Server::with().config("tcp-backlog", "1").start();
    let scratch = Scratch::new();
    let hosts = scratch.write("hosts", "127.0.0.1 redis.test\n127.0.0.2 redis.test\n");
    let port = server.address().port();
    let _dead = swallow_connections(SocketAddr::from(([127, 0, 0, 2], port)));

    // The kernel drops the run's SYN while the backlog is full, and resends it after a second.
    server.freeze();
    let connect = || TcpStream::connect_timeout(&server.address(), Duration::from_millis(200)).ok();
    let _backlog: Vec<TcpStream> = iter::from_fn(connect).collect();
    let host = Host::with_url(&format!("redis://redis.test:{port}"));
    let run = host.tasklock("--name job --ttl 5m");
    let run = run
        .arg("true")
        .under(with_file("/etc/hosts", &hosts))
        .start();
    thread::sleep(Duration::from_millis(700));
    server.thaw();

    run.wait().expect_code(0).expect_silent();
}

/// A static build can't load the C library's name service (NSS) modules, so this test doesn't apply
/// to it.
#[test]
#[ignore = "slow"]
fn a_dynamically_linked_build_finds_its_server_in_a_directory_service() {
    needs!(LinuxHost);
    let is_static = static_binary().is_some();
    if is_static {
        return leave_out("a dynamically linked program on Linux");
    }
    let server = Server::start();
    let scratch = Scratch::new();

    // Only this NSS module knows the name redis.test.
    scratch.compile_directory_service();
    let sources = scratch.write("nsswitch.conf", "hosts: directory\n");

    let host = Host::with_url(&format!("redis://redis.test:{}", server.address().port()));
    let run = host
        .tasklock("--name job --ttl 12s")
        .env("LD_LIBRARY_PATH", scratch.path())
        .under(with_file("/etc/nsswitch.conf", &sources));

    run.sh("exit 7").run().expect_code(7).expect_silent();
}

/// Independent servers would each grant the same lock, so tasklock exits with 78 if the URL may
/// name several. A single server is safe, and this user may not run CLUSTER to find out more.
#[test]
#[ignore = "slow"]
fn a_standalone_server_in_a_cluster_url_is_refused_if_its_name_has_several_addresses() {
    needs!(LinuxHost);
    let rules = "job on nopass ~task_lock:* ~{task_lock:* &task_lock:* +@all -cluster";
    let (server, scratch) = (Server::with().user(rules).start(), Scratch::new());
    let url = format!("redis+cluster://job@redis.test:{}", server.address().port());

    // One IPv4 and one IPv6 address count as one server. Two IPv4 addresses may be independent servers.
    for (other, code) in [("::1", 0), ("127.0.0.2", 78)] {
        let text = format!("127.0.0.1 redis.test\n{other} redis.test\n");
        let hosts = scratch.write("hosts", text);
        let host = Host::with_url(&url);
        let run = host
            .tasklock("--name job --ttl 12s true")
            .under(with_file("/etc/hosts", &hosts));
        run.run().expect_code(code);
    }
}

#[test]
#[ignore = "slow"]
fn localhost_is_loopback_whatever_the_hosts_file_says() {
    needs!(LinuxHost);
    let server = Server::start();
    let scratch = Scratch::new();
    let hosts = scratch.write("hosts", "127.0.0.9 localhost localhost.\n");

    for name in ["localhost", "LocalHost", "localhost."] {
        let url = server.url().replace("127.0.0.1", name);
        let host = Host::with_url(&url);
        let run = host
            .tasklock("--name job --ttl 12s")
            .under(with_file("/etc/hosts", &hosts));
        run.arg("true").run().expect_code(0).expect_silent();
    }
}

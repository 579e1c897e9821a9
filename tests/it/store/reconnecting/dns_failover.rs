//! The name in the URL moves to another server, and the old server stays up.

use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::store::sentinel::{master_and_replica, promote};
use crate::support::name_server::{HostWithDns, NameServer};
use crate::support::process::{guard_of, parent, send, wait_for_end};
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::sentinel::wait_for_copy;
use crate::support::{Cmd, DONE, Host, Job, Scratch, wait_until};

/// A master and its replica, at two addresses with the same port.
struct OldAndNewServer {
    old: Server,
    new: Server,
    old_address: Proxy,
    new_address: Proxy,
}

/// A host with a name server of its own, which at first points to the old server.
struct ResolvingHost {
    name_server: NameServer,
    host: HostWithDns,
    url: String,
}

impl OldAndNewServer {
    fn start() -> OldAndNewServer {
        let (old, new) = master_and_replica();
        let [old_address, new_address] = Proxy::on_one_port([old.address(), new.address()]);
        OldAndNewServer {
            old,
            new,
            old_address,
            new_address,
        }
    }

    fn new_host(&self) -> ResolvingHost {
        let name_server = NameServer::start();
        name_server.point_to_proxies([&self.old_address]);
        ResolvingHost {
            host: HostWithDns::with_resolv_conf(&name_server.line()),
            name_server,
            url: format!("redis://redis.test:{}", self.old_address.address().port()),
        }
    }

    fn promote_replica(&self) {
        wait_for_copy(&self.old, &self.new);
        promote(&self.new);
    }

    fn runs_on_new_server(&self) -> usize {
        Host::with_url(&self.new.url())
            .client("reader")
            .history()
            .len()
    }
}

impl ResolvingHost {
    fn tasklock(&self, args: &str) -> Cmd {
        self.host.tasklock(&self.url, args)
    }
}

/// DNS moves the server's name to the promoted replica, while the old master stays up. The holder
/// and the waiting run (the standby) must both switch, so that both end up in the new server's
/// history.
#[test]
#[ignore = "slow"]
fn a_holder_and_its_standby_follow_the_name() {
    needs!(LinuxHost, Root);
    let expect_both_follow = |lookup_time: Duration, cuts_old_connections: bool| {
        let servers = OldAndNewServer::start();
        let host = servers.new_host();
        let job = Job::start(host.tasklock("--name job --ttl 12s"));
        let standby = host
            .tasklock("--name job --ttl 12s --wait 5m echo started")
            .start_waiting();

        servers.promote_replica();
        host.name_server.delay_answers(lookup_time);
        host.name_server.point_to_proxies([&servers.new_address]);
        if cuts_old_connections {
            servers.old_address.cut();
        }

        servers.new.wait_for_renewal();
        servers.new.wait_for_renewal();
        assert_eq!(standby.stdout(), "");

        job.finish().expect_code(DONE);
        standby.wait().expect_code(0);
        assert_eq!(servers.runs_on_new_server(), 2);
    };

    // The cases run in parallel, because they spend their time waiting.
    thread::scope(|scope| {
        scope.spawn(|| expect_both_follow(Duration::ZERO, false));
        scope.spawn(|| expect_both_follow(Duration::from_millis(500), false));
        scope.spawn(|| expect_both_follow(Duration::from_millis(500), true));
    });
}

/// Each host has its own name server. The holder's host learns of the new master first, and the
/// holder then renews on both servers, so the waiting run never finds the lock free on the old
/// server.
#[test]
#[ignore = "slow"]
fn a_standby_that_learns_of_the_move_late_never_starts_on_the_old_server() {
    needs!(LinuxHost, Root);
    let servers = OldAndNewServer::start();
    let early = servers.new_host();
    let late = servers.new_host();
    let job = Job::start(early.tasklock("--name job --ttl 12s"));

    // With this lease, the standby's next regular lookup is ten minutes away.
    let standby = late
        .tasklock("--name job --ttl 1h --wait 5m echo started")
        .start_waiting();

    // Eight renewals take longer than a whole lease.
    servers.promote_replica();
    early.name_server.point_to_proxies([&servers.new_address]);
    for _ in 0..8 {
        servers.new.wait_for_renewal();
    }
    assert_eq!(standby.stdout(), "");

    late.name_server.point_to_proxies([&servers.new_address]);
    job.finish().expect_code(DONE).expect_silent();
    standby.wait().expect_code(0);
    assert_eq!(servers.runs_on_new_server(), 2);
}

#[test]
#[ignore = "slow"]
fn a_holder_stays_unless_the_new_address_is_a_writable_master() {
    needs!(LinuxHost, Root);
    let expect_holder_stays = |break_new_address: fn(&OldAndNewServer)| {
        let servers = OldAndNewServer::start();
        let host = servers.new_host();
        let job = Job::start(host.tasklock("--name job --ttl 12s"));

        break_new_address(&servers);
        host.name_server.point_to_proxies([&servers.new_address]);

        // The holder tries the new address twice, but keeps its first connection.
        wait_until!(servers.new_address.connections() >= 2);
        servers.old.wait_for_renewal();
        job.finish().expect_code(DONE).expect_silent();
        assert_eq!(servers.old_address.connections(), 1);
    };

    thread::scope(|scope| {
        // The new address belongs to a replica.
        scope.spawn(|| expect_holder_stays(|_| {}));
        scope.spawn(|| expect_holder_stays(|servers| servers.new_address.set(Mode::BlackHole)));
        scope.spawn(|| {
            expect_holder_stays(|servers| {
                servers
                    .new_address
                    .answer("EVALSHA", "-NOAUTH Authentication required.")
            })
        });
    });
}

#[test]
#[ignore = "slow"]
fn answers_that_rotate_through_the_addresses_of_one_server_are_harmless() {
    needs!(LinuxHost, Root);
    let servers = OldAndNewServer::start();
    servers.new_address.lead_to(servers.old.address());
    let host = servers.new_host();
    let job = Job::start(host.tasklock("--name job --ttl 12s"));
    let standby = host
        .tasklock("--name job --ttl 12s --wait 5m echo started")
        .start_waiting();

    for address in [
        &servers.new_address,
        &servers.old_address,
        &servers.new_address,
    ] {
        host.name_server.point_to_proxies([address]);
        servers.old.wait_for_renewal();
        servers.old.wait_for_renewal();
    }
    assert_eq!(standby.stdout(), "");

    job.finish().expect_code(DONE).expect_silent();
    standby.wait().expect_code(0);
}

/// When the new server rejects the old password, the holder reads `--url-file` again. It also keeps
/// renewing on the old server, for the sake of hosts that still use that server.
#[test]
#[ignore = "slow"]
fn a_holder_follows_the_name_with_a_password_that_has_changed() {
    needs!(LinuxHost, Root);
    let servers = OldAndNewServer::start();
    let host = servers.new_host();
    let scratch = Scratch::new();
    let set_password = |password: &str| {
        let rule = format!(">{password}");
        for server in [&servers.old, &servers.new] {
            server.command(&[
                "ACL",
                "SETUSER",
                "job",
                "on",
                "resetpass",
                &rule,
                "~*",
                "&*",
                "+@all",
            ]);
        }
        scratch.write(
            "url",
            host.url.replace("://", &format!("://job:{password}@")),
        )
    };
    let url_file = set_password("first");
    let job = Job::start(
        host.tasklock("--name job --ttl 12s --url-file")
            .arg(url_file),
    );

    set_password("second");
    servers.promote_replica();
    host.name_server.point_to_proxies([&servers.new_address]);

    servers.new.wait_for_renewal();
    servers.old.wait_for_renewal();
    job.finish().expect_code(DONE).expect_silent();
}

/// A stale DNS answer can lead the holder back to the old master. The holder has to renew on both
/// servers then, because other hosts would find the lock free on the new master.
#[test]
#[ignore = "slow"]
fn a_holder_keeps_renewing_on_the_new_master_if_the_name_points_back_to_the_old_one() {
    needs!(LinuxHost, Root);
    let servers = OldAndNewServer::start();
    let host = servers.new_host();
    let job = Job::start(host.tasklock("--name job --ttl 12s"));
    servers.promote_replica();
    host.name_server.point_to_proxies([&servers.new_address]);
    servers.new.wait_for_renewal();

    host.name_server.point_to_proxies([&servers.old_address]);

    for _ in 0..5 {
        servers.new.wait_for_renewal();
    }

    // The new master refuses a renewal. The holder must neither give up on it nor log in again.
    let connections = servers.new_address.connections();
    let refusals = servers.new.info("errorstats");
    servers.new.command(&["ACL", "SETUSER", "default", "-eval"]);
    wait_until!(servers.new.info("errorstats") != refusals);
    servers.new.command(&["ACL", "SETUSER", "default", "+eval"]);
    servers.new.wait_for_renewal();
    assert_eq!(servers.new_address.connections(), connections);

    job.finish().expect_code(DONE).expect_silent();
}

#[test]
#[ignore = "slow"]
fn a_standby_does_not_fall_back_on_the_old_server_while_the_new_one_is_silent() {
    needs!(LinuxHost, Root);
    let servers = OldAndNewServer::start();
    let early = servers.new_host();
    let late = servers.new_host();
    let job = Job::start(early.tasklock("--name job --ttl 6s"));
    let mut standby = late
        .tasklock("--name job --ttl 1h --wait 5m echo started")
        .start_waiting();
    servers.promote_replica();
    early.name_server.point_to_proxies([&servers.new_address]);
    servers.new.wait_for_renewal();
    job.finish().expect_code(DONE);

    // The lease on the old server expires, but the name no longer points there.
    late.name_server.point_to_proxies([&servers.new_address]);
    servers.new_address.set(Mode::BlackHole);
    standby.wait_for_stderr("no reply in time");
    assert_eq!(standby.stdout(), "");

    servers.new_address.set(Mode::Pass);
    standby.wait().expect_code(0);
    assert_eq!(servers.runs_on_new_server(), 2);
}

/// The new server is never promoted, so it can't grant locks. The waiting run has to stay with the
/// old server, whose history then shows both the killed holder and that run.
#[test]
#[ignore = "slow"]
fn a_standby_takes_over_on_the_master_while_the_name_lists_only_a_replica() {
    needs!(LinuxHost, Root);
    let servers = OldAndNewServer::start();
    let host = servers.new_host();
    let job = Job::start(host.tasklock("--name job --ttl 12s"));
    let standby = host.tasklock("--name job --wait 5m true").start_waiting();

    host.name_server.point_to_proxies([&servers.new_address]);

    // tasklock is the parent of the guard process, which is the parent of the command.
    let run = parent(guard_of(job.child).unwrap()).unwrap();
    send(run, Signal::SIGKILL);

    standby.wait().expect_code(0);
    let history = Host::with_url(&servers.old.url())
        .client("reader")
        .history();
    assert_eq!(history.len(), 2, "{history:?}");
}

/// A run that lasts a while checks whether its server is part of a Cluster. This user may not run
/// CLUSTER, and an entry in the ACL log would be an alarm about a healthy setup.
#[test]
#[ignore = "slow"]
fn looking_for_a_cluster_leaves_no_denial_in_the_log_of_a_standalone_server() {
    let server = Server::with()
        .user("job on nopass ~* &* +@all -cluster")
        .start();
    let url = server.url().replace("://", "://job@");
    let host = Host::with_url(&url);
    let job = Job::start(host.tasklock("--name job --ttl 12s"));

    for _ in 0..3 {
        server.wait_for_renewal();
    }

    job.finish().expect_code(DONE);
    assert_eq!(
        server.command(&["ACL", "LOG"]),
        redis::Value::Array(Vec::new())
    );
}

/// Both runs start on the old server, and then only the waiter's name server learns of the new
/// master. With `--ttl 1h`, the waiter's next regular lookup is ten minutes away, yet it must
/// acquire the lock on the new server.
#[test]
#[ignore = "slow"]
fn a_waiter_looks_up_the_name_again_before_it_takes_a_released_lock() {
    needs!(LinuxHost, Root);
    let servers = OldAndNewServer::start();
    let stale = servers.new_host();
    let late = servers.new_host();
    servers.promote_replica();
    let job = Job::start(stale.tasklock("--name job --ttl 12s"));
    let _waiter = late
        .tasklock("--name job --ttl 1h --wait 5m sleep 1000")
        .start_waiting();

    late.name_server.point_to_proxies([&servers.new_address]);
    job.finish().expect_code(DONE);

    wait_until!(servers.new.text(&["GET", "task_lock:job"]).is_some());
}

/// With `--ttl 1h`, the run's next regular lookup is ten minutes away.
#[test]
#[ignore = "slow"]
fn a_run_that_has_waited_for_its_replica_looks_up_the_name_again_before_it_starts() {
    needs!(LinuxHost, Root);
    let servers = OldAndNewServer::start();
    let (other_master, _other_replica) = master_and_replica();
    servers.new_address.lead_to(other_master.address());
    let host = servers.new_host();
    let replica = &servers.new;
    replica.freeze();
    let _run = host
        .tasklock("--name job --ttl 1h --wait 5m --replicas 1 sleep 1000")
        .start_waiting();

    host.name_server.point_to_proxies([&servers.new_address]);
    replica.thaw();

    wait_until!(other_master.text(&["GET", "task_lock:job"]).is_some());
}

/// A rejected login makes the holder read `--url-file` again. Here the new server doesn't know the
/// user, and the file now has a wrong password, so the holder must remember the first password.
#[test]
#[ignore = "slow"]
fn a_login_that_the_new_address_rejects_does_not_replace_a_password_that_works() {
    needs!(LinuxHost, Root);
    let servers = OldAndNewServer::start();
    let host = servers.new_host();
    let scratch = Scratch::new();
    let write_url = |login: &str| scratch.write("url", host.url.replace("://", login));
    servers
        .old
        .command(&["ACL", "SETUSER", "job", "on", ">first", "~*", "&*", "+@all"]);
    let job = Job::start(
        host.tasklock("--name job --ttl 12s --url-file")
            .arg(write_url("://job:first@")),
    );

    write_url("://job:unknown@");
    host.name_server.point_to_proxies([&servers.new_address]);
    wait_until!(servers.new_address.connections() >= 3);

    // The holder has to reconnect to the old server, where only the first password works.
    host.name_server.point_to_proxies([&servers.old_address]);
    servers.old_address.cut();

    servers.old.wait_for_renewal();
    servers.old.wait_for_renewal();
    job.finish().expect_code(DONE);
}

/// The lock looks free on the new server, but the waiter has seen a holder and gives it time to
/// follow. When the holder arrives, it reports that its lock had "vanished", and takes the lock
/// back.
#[test]
#[ignore = "slow"]
fn a_waiter_that_reaches_an_empty_server_first_waits_for_the_holder() {
    needs!(LinuxHost, Root);
    let servers = OldAndNewServer::start();

    // The replica is promoted before the job starts, so it never learns of the lock.
    servers.promote_replica();
    let host = servers.new_host();

    // With its shorter lease, the standby looks up the name more often than the holder.
    let job = Job::start(host.tasklock("--name job --ttl 1m"));
    let mut standby = host
        .tasklock("--name job --ttl 6s --wait 5m echo started")
        .start_waiting();
    servers.old.wait_for_renewal();

    host.name_server.point_to_proxies([&servers.new_address]);

    wait_until!(job.running.stderr().contains("vanished") || !standby.is_running());
    assert_eq!(standby.stdout(), "");
    job.finish().expect_code(DONE);
    standby.wait().expect_code(0);
}

/// The name moves just before the release, and only the host `current` learns of that. The success
/// has to reach both servers, or one of the two hosts would repeat the job.
#[test]
#[ignore = "slow"]
fn a_job_that_succeeds_just_after_a_move_is_done_on_both_servers() {
    needs!(LinuxHost, Root);
    let servers = OldAndNewServer::start();
    let current = servers.new_host();
    let stale = servers.new_host();
    let job = Job::start(current.tasklock("--name job --once-key v1"));
    servers.promote_replica();

    // This skipped run takes long enough for the holder's lookup to be outdated.
    stale
        .tasklock("--name job --wait 2s true")
        .run()
        .expect_code(75);
    current.name_server.point_to_proxies([&servers.new_address]);
    current
        .name_server
        .delay_answers(Duration::from_millis(200));
    job.succeed();

    // The lease on the old server is left to expire, but both servers know that v1 is done.
    stale
        .tasklock("--name job --once-key v2 true")
        .run()
        .expect_code(75);
    for host in [current, stale] {
        let next = host
            .tasklock("--name job --once-key v1 --ok-if-done echo ran")
            .run();
        next.expect_code(0).expect_exact_stdout("");
    }
}

/// A waiter that moves to a server without the lock gives the holder time to follow. That time must
/// not start again whenever DNS returns another address, because this holder never comes.
#[test]
#[ignore = "slow"]
fn a_rotating_name_does_not_keep_a_waiter_waiting_for_a_dead_holder() {
    needs!(LinuxHost, Root);
    let servers = OldAndNewServer::start();
    servers.promote_replica();
    let mut dead = Host::with_url(&servers.old.url()).client("dead");
    dead.claim.ttl = Some(Duration::from_secs(30));
    dead.acquire();
    let host = servers.new_host();
    let mut standby = host
        .tasklock("--name job --ttl 6s --wait 5m true")
        .start_waiting();

    // New connections to either address now lead to the empty server.
    servers.old_address.lead_to(servers.new.address());
    let addresses = [&servers.new_address, &servers.old_address];
    for address in addresses.into_iter().cycle().take(12) {
        let connections = address.connections();
        host.name_server.point_to_proxies([address]);
        wait_until!(address.connections() > connections || !standby.is_running());
    }

    assert!(!standby.is_running());
    standby.wait().expect_code(0);
}

/// Before a release, a run looks up its server's name again. SIGTERM leaves the run little time to
/// finish, and the slow lookup must not use it all up. The history entry shows that the release
/// arrived.
#[test]
#[ignore = "slow"]
fn a_silent_name_server_leaves_time_for_the_release_after_a_signal() {
    needs!(LinuxHost, Root);
    let servers = OldAndNewServer::start();
    let host = servers.new_host();
    let job = Job::start(host.tasklock("--name job --once-key v1 --ttl 5m --store-timeout 30s"));

    // This skipped run takes long enough for the holder's lookup to be outdated.
    host.tasklock("--name job --wait 2s true")
        .run()
        .expect_code(75);
    host.name_server.delay_answers(Duration::from_secs(4));

    // The guard is gone as soon as the release begins.
    let guard = guard_of(job.child).unwrap();
    let run = parent(guard).unwrap();
    send(job.child, Signal::SIGKILL);
    wait_for_end(guard);
    send(run, Signal::SIGTERM);
    job.wait().expect_silent();

    assert_eq!(
        Host::with_url(&servers.old.url())
            .client("reader")
            .history()
            .len(),
        1
    );
}

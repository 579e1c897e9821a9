//! A holder listens on a Pub/Sub channel, so that it learns at once when it has to stop.

use std::io::{Read, Write};
use std::thread;
use std::time::{Duration, Instant};

use rstest::rstest;
use tasklock::model::{Claim, Holder, Refresh};

use super::{Mishap, expect_released};
use crate::support::listener::Listener;
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::store::{Client, claim};
use crate::support::{Host, Job, Redis, wait_for_some, wait_until};

/// By default, a lease is renewed every ten seconds, so any faster reaction is due to listening.
const BEFORE_NEXT_RENEWAL: Duration = Duration::from_secs(8);

/// A holder subscribes to a Pub/Sub channel, on which `stop` wakes it. A stopped run exits with 79.
#[rstest]
#[ignore = "slow"]
fn a_stop_does_not_have_to_wait_for_the_next_renewal(
    #[values("--name job", "--name job --slots 2")] run: &str,
    #[values("stop job", "stop job --force")] stop: &str,
) {
    // Early versions documented this ACL rule, so it has to be enough for listening.
    let rule = "tasklock on >secret resetchannels ~task_lock:* ~{task_lock:* &task_lock:* +@all \
                -@dangerous +info +config|get";
    let server = Server::with().user(rule).start();
    let host = Host::with_url(&format!("redis://tasklock:secret@{}", server.address()));
    let job = Job::start(host.tasklock(run));
    wait_until!(server.subscriber_count() == 1);

    let requested_at = Instant::now();
    host.tasklock(stop).run().expect_code(0);

    job.wait().expect_code(79);
    assert!(requested_at.elapsed() < BEFORE_NEXT_RENEWAL);
}

/// A holder listens on a Pub/Sub channel, so that `stop` reaches it before its next renewal. The
/// restart also deletes the lock, which the holder takes back with a warning.
#[test]
#[ignore = "slow"]
fn a_holder_that_was_disconnected_listens_again_at_once() {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    let mut job = Job::start(host.tasklock("--name job -vv").url(&proxy.url()));
    job.running.wait_for_stderr("renewed");
    // A renewal that takes the lock back logs "had vanished" instead of "renewed".
    let finished_renewals = || {
        let log = job.running.stderr();
        log.matches("renewed").count() + log.matches("had vanished").count()
    };
    let disconnections: &[(&str, Mishap)] = &[
        ("by the server", |server, _| {
            server.command(&["CLIENT", "KILL", "TYPE", "pubsub"]);
        }),
        ("by a proxy", |_, proxy| proxy.cut()),
        ("by a restart without data", |server, _| server.restart()),
    ];

    for (cause, disconnect) in disconnections {
        let old_connections = proxy.connections();
        let old_renewals = finished_renewals();
        let disconnected_at = Instant::now();
        disconnect(host.redis(), &proxy);

        // After SUBSCRIBE, the holder renews its lease in case it has missed a message. Let that
        // renewal finish: if it is interrupted twice in a row, the holder assumes that the proxy
        // can't handle subscriptions, and stops subscribing for a while.
        wait_until!(finished_renewals() > old_renewals);
        wait_until!(proxy.connections() > old_connections && host.redis().subscriber_count() == 1);
        wait_until!(proxy.requests().last().unwrap()[0] == "EVALSHA");
        assert!(disconnected_at.elapsed() < BEFORE_NEXT_RENEWAL, "{cause}");
    }

    let stop = host.tasklock("stop job").run();
    stop.expect_code(0);
    assert!(stop.elapsed < BEFORE_NEXT_RENEWAL);
    job.wait()
        .expect_code(79)
        .expect_in_stderr("the key of \"job\" had vanished");
}

/// A holder listens for stop requests on a Pub/Sub channel, and has to subscribe again on each new
/// connection. `listeners` counts the runs that are subscribed.
#[test]
#[ignore = "slow"]
fn a_holder_listens_again_after_a_timeout_has_made_it_reconnect() {
    let host = Host::new(Redis);
    let server = host.redis();
    let proxy = Proxy::start(server.address());
    let job = Job::start(host.tasklock("--name job --ttl 12s").url(&proxy.url()));
    wait_until!(server.subscriber_count() == 1);
    server.wait_for_renewal();
    let old_connections = proxy.connections();

    server.freeze();
    wait_until!(proxy.connections() > old_connections);
    server.thaw();

    server.wait_for_renewal();
    wait_until!(server.subscriber_count() == 1);
    job.exit_with(7).expect_code(7).expect_silent();
}

/// To hear of a stop request at once, a holder switches to RESP3 with HELLO and then sends SUBSCRIBE.
/// That is optional, because the next renewal would also reveal the request.
#[rstest]
#[case::acl_forbids_hello("no-hello:secret@", Mode::Pass, "HELLO")]
#[case::acl_forbids_channels("no-channels:secret@", Mode::Pass, "SUBSCRIBE")]
#[case::proxy_only_passes_scripts("", Mode::OnlyScripts, "HELLO")]
#[case::proxy_lacks_resp3("", Mode::OldProtocol, "HELLO")]
#[case::proxy_ignores_subscribers("", Mode::OnlyMessages, "SUBSCRIBE")]
#[ignore = "slow"]
fn a_holder_that_cannot_listen_tries_once_and_keeps_renewing(
    #[case] login: &str,
    #[case] proxy_mode: Mode,
    #[case] failing_command: &str,
) {
    let server = Server::with()
        .user("no-hello on >secret ~* resetchannels +@all -hello")
        .user("no-channels on >secret ~* resetchannels +@all")
        .start();
    let proxy = Proxy::start(server.address());
    proxy.set(proxy_mode);
    let host = Host::with_url(&format!("redis://{login}{}", proxy.address()));
    // A HELLO without arguments doesn't count, because it only checks for a Cluster.
    let is_attempt = |args: &Vec<String>| args[0] == failing_command && args.len() > 1;
    let attempts = || proxy.requests().into_iter().filter(is_attempt).count();

    let job = Job::start(host.tasklock("--name job --ttl 12s"));
    wait_until!(attempts() > 0);
    server.wait_for_renewal();
    server.wait_for_renewal();

    assert_eq!(attempts(), 1, "{:?}", proxy.requests());
    job.exit_with(7).expect_code(7).expect_silent();
    expect_released(&server);
}

/// Reads the count from a statistic such as `calls=12,usec=345`.
fn script_calls(server: &Server) -> u64 {
    let statistic = &server.info("commandstats")["cmdstat_evalsha"];
    statistic.split(['=', ',']).nth(1).unwrap().parse().unwrap()
}

/// A message on a holder's Pub/Sub channel makes it renew its lease, to see whether it has to stop.
#[test]
#[ignore = "slow"]
fn a_flood_of_messages_causes_few_renewals() {
    let host = Host::new(Redis);
    let server = host.redis();
    let job = Job::start(host.tasklock("--name job"));
    let channel = wait_for_some!(server.channels().pop());
    let earlier_calls = script_calls(server);
    let renewals = || script_calls(server) - earlier_calls;

    let started_at = Instant::now();
    for _ in 0..1000 {
        server.command(&["PUBLISH", &channel, "ask"]);
    }

    // The holder reacts once a second, and renews up to twice more if messages arrive with the replies.
    wait_until!(renewals() > 0);
    let limit = 3 * (started_at.elapsed().as_secs() + 2);
    assert!(renewals() <= limit, "{} renewals", renewals());
    job.exit_with(7).expect_code(7).expect_silent();
}

/// A Pub/Sub message tells a holder that its lock has changed, and a reply that arrives with it may
/// predate the change. `renew` and `refresh` both renew the lease, but `refresh` returns the result.
#[test]
#[ignore = "slow"]
fn a_message_that_arrives_with_a_reply_causes_another_renewal() {
    let script_reply = |json: &str| format!("*2\r\n:1\r\n${}\r\n{json}\r\n", json.len());
    let push = |kind| format!(">3\r\n+{kind}\r\n+channel\r\n+ask\r\n");
    let replies = [
        script_reply(r#"{"granted":{}}"#),
        // The first renewal starts to listen: it sends the script, HELLO, SUBSCRIBE and the script again.
        script_reply(r#""held""#),
        "%0\r\n".to_owned(),
        push("subscribe"),
        script_reply(r#""held""#),
        // The second renewal gets its reply between two messages, so it has to check again.
        push("message") + &script_reply(r#""held""#) + &push("message"),
        script_reply(r#"{"stop_requested":{}}"#),
    ];
    let server = Listener::start(move |mut stream| {
        for reply in &replies {
            assert!(stream.read(&mut [0; 10_000]).unwrap() > 0);
            stream.write_all(reply.as_bytes()).unwrap();
        }
    });
    let host = Host::with_url(&server.url());
    let mut holder = host.client("a");
    holder.acquire();
    holder.renew();

    let second_renewal = holder.refresh();

    assert_eq!(second_renewal, Refresh::StopRequested(Holder::default()));
}

/// The restart deletes all locks and Pub/Sub subscriptions. One renewal has to restore both, with
/// about one new connection for each holder.
#[test]
#[ignore = "slow"]
fn after_a_restart_500_holders_retake_their_locks_and_listen_with_few_reconnections() {
    const HOLDERS: usize = 500;
    const THREADS: usize = 20;
    let host = Host::new(Redis);
    let mut holders = Vec::new();
    for number in 0..HOLDERS {
        let long_lease = Claim {
            ttl: Some(Duration::from_hours(1)),
            ..claim(&format!("job-{number}"), "a")
        };
        let mut holder = Client::with(&host.location(), long_lease);
        holder.acquire();
        holder.renew(); // The first renewal starts to listen.
        holders.push(holder);
    }
    assert_eq!(host.redis().subscriber_count(), HOLDERS);

    host.redis().restart();
    // Each holder renews its lease, as a run does when its connection breaks.
    thread::scope(|scope| {
        for batch in holders.chunks_mut(HOLDERS / THREADS) {
            scope.spawn(|| {
                for holder in batch {
                    assert_eq!(holder.refresh(), Refresh::Retaken, "{}", holder.claim.name);
                }
            });
        }
    });

    assert_eq!(host.redis().subscriber_count(), HOLDERS);
    let connections: usize = host.redis().info("stats")["total_connections_received"]
        .parse()
        .unwrap();
    assert!(connections < HOLDERS * 3 / 2, "{connections}");
}

//! A holder hears at once that it has to stop, whatever has happened to its connection.

use std::io::{Read, Write};
use std::thread;
use std::time::{Duration, Instant};

use tasklock::config::url::TlsFiles;
use tasklock::model::{Claim, Holder, Refresh};

use super::{DONE, Job, NAME, Trouble, expect_free, tasklock, wait_for_refresh};
use crate::store::redis::at;
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::store::{Client, PREFIX, claim, fake_server, location};
use crate::support::{Cmd, wait_until};

/// A job that refreshes its lease only every ten seconds.
fn start(url: &str, flags: &[&str]) -> Job {
    Job::start(Cmd::lock(NAME, url).args(flags))
}

/// How many runs listen on this server.
#[track_caller]
pub(crate) fn listeners(server: &Server) -> usize {
    channels(server).len()
}

#[track_caller]
fn channels(server: &Server) -> Vec<String> {
    redis::from_redis_value(server.command(&["PUBSUB", "CHANNELS", "task_lock:*"])).unwrap()
}

/// Something happens long before the next refresh.
#[track_caller]
fn expect_soon(what: &str, act: impl FnOnce()) {
    let start = Instant::now();
    act();
    assert!(start.elapsed() < Duration::from_secs(8), "{what}");
}

#[test]
fn a_run_that_is_asked_to_stop_does_not_wait_for_its_next_refresh() {
    // The documented user of the first versions.
    let rule = "tasklock on >secret resetchannels ~task_lock:* ~{task_lock:* &task_lock:* +@all \
                -@dangerous +info +config|get";
    let server = Server::with().user(rule).start();
    let url = server.url().replace("//", "//tasklock:secret@");
    for flags in [&[][..], &["--slots", "2"]] {
        for how in [&[][..], &["--force"]] {
            let job = start(&url, flags);
            wait_until!(listeners(&server) == 1);
            expect_soon(&format!("{flags:?} {how:?}"), || {
                Cmd::tasklock()
                    .args(["unlock", NAME])
                    .args(how)
                    .url(&url)
                    .run()
                    .expect_code(0);
                job.wait().expect_code(79);
            });
        }
    }
}

#[test]
fn a_run_that_has_lost_its_connection_listens_again_at_once() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let mut job = start(&proxy.url(), &["-vv"]);
    job.running.wait_for_stderr("renewed");
    let troubles: &[(&str, Trouble)] = &[
        ("the server closes it", |server, _| {
            server.command(&["CLIENT", "KILL", "TYPE", "pubsub"]);
        }),
        ("a proxy closes it", |_, proxy| proxy.cut()),
        ("the server restarts without its data", |server, _| {
            server.restart()
        }),
    ];
    for (what, trouble) in troubles {
        let before = proxy.connections();
        expect_soon(what, || {
            trouble(&server, &proxy);
            wait_until!(proxy.connections() > before && listeners(&server) == 1);
            // It also refreshes behind SUBSCRIBE.
            wait_until!(proxy.requests().last().is_some_and(|it| it[0] == "EVALSHA"));
        });
    }
    expect_soon("the job is stopped", || {
        Cmd::tasklock()
            .args(["unlock", NAME])
            .url(&server.url())
            .run()
            .expect_code(0);
    });
    job.wait()
        .expect_code(79)
        .expect_in_stderr("the key of \"job\" had vanished");
}

#[test]
fn a_run_listens_again_after_a_server_did_not_reply() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let job = Job::start(tasklock(&proxy.url()));
    wait_until!(listeners(&server) == 1);
    wait_for_refresh(&server);
    let before = proxy.connections();
    server.freeze();
    wait_until!(proxy.connections() > before);
    server.thaw();
    wait_for_refresh(&server);
    wait_until!(listeners(&server) == 1);
    job.finish().expect_code(DONE).expect_silent();
}

#[test]
fn a_run_that_cannot_listen_is_refreshed_as_before_and_tries_once() {
    let check = |(login, mode, refused)| {
        let server = Server::with()
            .user("deaf on >deaf ~* resetchannels +@all -hello")
            .user("mute on >mute ~* resetchannels +@all")
            .start();
        let proxy = Proxy::start(server.address());
        proxy.set(mode);
        let job = Job::start(tasklock(&proxy.url().replace("//", &format!("//{login}"))));
        // A HELLO without arguments only asks whether the server is in a Cluster.
        let tries = || {
            proxy
                .requests()
                .iter()
                .filter(|words| words[0] == refused && words.len() > 1)
                .count()
        };
        wait_until!(tries() > 0);
        for _ in 0..2 {
            wait_for_refresh(&server);
        }
        assert_eq!(tries(), 1, "{:?}", proxy.requests());
        job.finish().expect_code(DONE).expect_silent();
        expect_free(&server);
    };
    // Each takes seconds.
    thread::scope(|scope| {
        for case in [
            ("deaf:deaf@", Mode::Pass, "HELLO"),
            ("mute:mute@", Mode::Pass, "SUBSCRIBE"),
            ("", Mode::OnlyScripts, "HELLO"),
            ("", Mode::OldProtocol, "HELLO"),
            ("", Mode::OnlyMessages, "SUBSCRIBE"),
        ] {
            scope.spawn(move || check(case));
        }
    });
}

#[test]
fn many_messages_cause_few_refreshes() {
    let server = Server::start();
    let job = start(&server.url(), &[]);
    wait_until!(listeners(&server) == 1);
    let channel = channels(&server).remove(0);
    let scripts = || server.info("commandstats")["cmdstat_evalsha"].clone();
    let before = scripts();
    let count = |stat: &str| {
        stat["calls=".len()..]
            .split(',')
            .next()
            .unwrap()
            .parse::<u64>()
            .unwrap()
    };
    let began = Instant::now();
    for _ in 0..1000 {
        server.command(&["PUBLISH", &channel, "ask"]);
    }
    wait_until!(count(&scripts()) > count(&before));
    // Each of them is followed by up to two others, if messages come with the replies.
    let most = 3 * (began.elapsed().as_secs() + 2);
    assert!(
        count(&scripts()) - count(&before) <= most,
        "{before} {}",
        scripts()
    );
    job.finish().expect_code(DONE).expect_silent();
}

#[test]
fn a_message_that_comes_with_a_reply_is_not_missed() {
    let text = |reply: &str| format!("*2\r\n:1\r\n${}\r\n{reply}\r\n", reply.len());
    let message = |kind| format!(">3\r\n+{kind}\r\n+channel\r\n+ask\r\n");
    let replies = [
        text("{\"granted\":{}}"),
        text("\"held\""),
        "%0\r\n".to_owned(),
        message("subscribe"),
        text("\"held\""),
        // The next refresh. A message can also come first.
        message("message") + &text("\"held\"") + &message("message"),
        text("{\"stop_requested\":{}}"),
    ];
    let server = fake_server(move |mut stream| {
        for reply in &replies {
            assert!(stream.read(&mut [0; 10_000]).unwrap() > 0);
            stream.write_all(reply.as_bytes()).unwrap();
        }
    });
    let mut run = Client::new(&location(&server, &TlsFiles::default(), PREFIX), "a");
    run.acquire();
    run.renew();
    assert_eq!(run.refresh(), Refresh::StopRequested(Holder::default()));
}

#[test]
fn five_hundred_holders_survive_a_restart_of_their_server() {
    const HOLDERS: usize = 500;
    let server = Server::start();
    let start = |number| {
        // No lease may end while the others start.
        let ttl = Duration::from_hours(1);
        let claim = Claim {
            ttl: Some(ttl),
            ..claim(&format!("job-{number}"), "a")
        };
        let mut run = Client::with(&at(&server.url()), claim);
        run.acquire();
        run.renew();
        run
    };
    let mut runs: Vec<_> = (0..HOLDERS).map(start).collect();
    assert_eq!(listeners(&server), HOLDERS);
    server.restart();
    // As a run does when its connection breaks.
    thread::scope(|scope| {
        for runs in runs.chunks_mut(HOLDERS / 20) {
            scope.spawn(|| {
                for run in runs {
                    assert_eq!(run.refresh(), Refresh::Retaken, "{}", run.claim.name);
                }
            });
        }
    });
    assert_eq!(listeners(&server), HOLDERS);
    let connections = &server.info("stats")["total_connections_received"];
    assert!(
        connections.parse::<usize>().unwrap() < HOLDERS * 3 / 2,
        "{connections}"
    );
}

//! `--notify-interval`: each problem is reported once.
//!
//! The interval is 12 hours, and the tests set the clock to times on January 7, 2019.

use std::fs;

use nix::sys::signal::Signal;
use rstest::rstest;

use super::{
    RECORDING_HOOK, crash, expect_no_notification, expect_one_notification, take_notifications,
    wait_for_notification,
};
use crate::recipes::advice::recommended_user;
use crate::support::cluster::Cluster;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::tools::machine_path;
use crate::support::{Cmd, Host, Job, LockFiles, Redis, RedisCluster, Store, TASKLOCK, wait_until};

/// A hook that records the message only if there is no file `broken`.
pub(super) fn breakable_hook() -> String {
    format!("[ ! -e broken ] && {RECORDING_HOOK}")
}

/// Like [`Host::tasklock`], with the recording hook and the interval.
pub(super) fn with_interval(host: &Host, args: &str) -> Cmd {
    host.tasklock(args)
        .env("TASKLOCK_NOTIFY", host.own_hook(RECORDING_HOOK))
        .env("TASKLOCK_NOTIFY_INTERVAL", "12h")
}

/// Like [`with_interval`], on a `machine` with its own default lock directory.
pub(super) fn on_machine(host: &Host, machine: &str, args: &str) -> Cmd {
    fs::create_dir_all(host.work.file(machine)).unwrap();

    let mount = format!("mount --bind {machine} /run/lock && exec \"$@\"");
    with_interval(host, args)
        .env("TASKLOCK_STORE_TIMEOUT", "0.2")
        .under(["unshare", "--mount", "sh", "-c", &mount, "sh"])
}

pub(super) fn set_time(host: &Host, time: &str) {
    host.clock().set(&format!("2019-01-07T{time}Z"));
}

pub(super) fn take_events(host: &Host) -> Vec<String> {
    let sent = take_notifications(host);
    Vec::from_iter(sent.iter().map(|message| {
        let event = message["event"].as_str().unwrap();
        event.to_owned()
    }))
}

#[rstest]
fn a_job_that_keeps_failing_is_reported_once_in_each_interval_and_once_as_late(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    let mut messages = Vec::new();

    for (time, code) in [
        ("09:00", 1),
        ("09:05", 0),
        ("10:55", 0),
        ("11:00", 1),
        ("12:29", 1),
        ("12:31", 1),
        ("12:45", 1),
        ("20:59", 1),
        ("21:01", 1),
        ("21:05", 1),
    ] {
        set_time(&host, time);
        let poll = with_interval(&host, "--name poll --schedule 5m");
        let poll = poll.sh(&format!("exit {code}")).run();
        poll.expect_code(code).expect_silent();
        with_interval(&host, "status --late --alert").run();

        for event in take_events(&host) {
            messages.push(format!("{time} {event}"));
        }
    }

    assert_eq!(messages, ["09:00 failed", "12:31 overdue", "21:01 failed"]);
}

#[rstest]
fn a_message_counts_the_failures_and_announces_the_silence(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("--name job false").run().expect_code(1);

    with_interval(&host, "--name job false").run();
    expect_one_notification(
        &host,
        "; 2 failures in a row; this alert's repeats are held back for 12h",
    );

    let repeat = with_interval(&host, "-v --name job false").run();
    repeat.expect_code(1).expect_in_stderr("already");
    expect_no_notification(&host);
}

#[rstest]
#[ignore = "slow"]
fn a_different_failure_gets_through(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    host.work.program("one", "#!/bin/sh\nexit $1");
    host.work.program("two", "#!/bin/sh\nexit $1");

    for args in [
        "--name job ./one 1",
        "--name job ./one 2",
        "--name job ./two 1",
        "--name job ./missing",
        "--name job --max-runtime 0.1 sleep 1000",
        "--name other ./one 1",
    ] {
        for expected in [1, 0] {
            with_interval(&host, args).run();
            assert_eq!(take_notifications(&host).len(), expected, "{args}");
        }
    }

    let other_hook = with_interval(&host, "--name job ./one 1");
    let other_hook = other_hook.env("TASKLOCK_NOTIFY", breakable_hook());
    other_hook.run().expect_code(1);
    expect_one_notification(&host, "exit 1");
}

#[rstest]
fn a_job_that_keeps_crashing_is_reported_once(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    // Keep the killed runs, because their hooks may still be running.
    let mut killed = Vec::new();
    for _ in 0..3 {
        let job = Job::start(with_interval(&host, "--name job"));
        killed.push(crash(&host, "job", job));
    }
    wait_for_notification(&host);

    // This run finds a crash too, and doesn't exit until its own message is sent or held back.
    with_interval(&host, "--name job true").run().expect_code(0);

    assert_eq!(take_events(&host), ["crashed"]);
}

#[rstest]
fn giving_up_follows_a_retry_every_night(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    let backup = || with_interval(&host, "--name backup --once-since 01:00 --wait 6h");

    for night in ["2019-01-07T02:00Z", "2019-01-08T02:00Z"] {
        host.clock().set(night);
        let web1 = Job::start(backup());
        let web2 = backup().sh("until [ -e go ]; do sleep 0.02; done; exit 7");
        let web2 = web2.start_waiting();

        web1.finish();
        expect_one_notification(&host, "will retry");
        let go = host.work.write("go", "");
        web2.wait();
        expect_one_notification(&host, "gave up");
        fs::remove_file(go).unwrap();
    }
}

#[rstest]
fn the_next_occurrence_is_sent_if_the_hook_has_failed(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let job = with_interval(&host, "--name job false").env("TASKLOCK_NOTIFY", breakable_hook());

    let broken = host.work.write("broken", "");
    job.clone().run().expect_in_stderr("hook");
    fs::remove_file(broken).unwrap();

    job.run().expect_silent();
    expect_one_notification(&host, "2 failures in a row");
}

#[rstest]
fn the_next_occurrence_is_sent_if_the_sender_has_died(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    let hook = format!("mkdir first 2>&- && echo >sending && exec sleep 1000; {RECORDING_HOOK}");
    let job = with_interval(&host, "--name job false").env("TASKLOCK_NOTIFY", hook);

    set_time(&host, "09:00");
    let sender = job.clone().start();
    host.work.wait_for_line("sending");
    sender.signal(Signal::SIGKILL);
    drop(sender);

    set_time(&host, "09:01");
    job.run().expect_code(1);
    expect_one_notification(&host, "exit 1");
}

#[test]
#[ignore = "slow"]
fn a_run_waits_for_another_sender_on_one_connection_and_does_not_vouch_for_it() {
    let host = Host::new(Redis);
    let job = with_interval(&host, "-v --name job false")
        .env("TASKLOCK_NOTIFY", "echo >sending; exec sleep 1000");
    let mut redis = redis::Client::open(host.redis().url())
        .unwrap()
        .get_connection()
        .unwrap();
    let mut count = |field: &str| -> u32 {
        let info: redis::InfoDict = redis::cmd("INFO").arg("all").query(&mut redis).unwrap();
        let value: String = info.get(field).unwrap();
        value
            .trim_start_matches("calls=")
            .split(',')
            .next()
            .unwrap()
            .parse()
            .unwrap()
    };

    let _sender = job.clone().start();
    host.work.wait_for_line("sending");
    let connections = count("total_connections_received");
    let requests = count("cmdstat_evalsha");

    let waiter = job.start();
    wait_until!(count("cmdstat_evalsha") >= requests + 10);
    waiter.signal(Signal::SIGINT);

    // The run itself has a connection, and may have another for Pub/Sub.
    assert!(count("total_connections_received") <= connections + 3);
    waiter
        .wait()
        .expect_in_stderr("still trying to send")
        .expect_not_printed("already been reported");
}

#[test]
fn a_message_is_remembered_even_if_redis_closes_the_connection_during_the_hook() {
    let host = Host::new(Redis);
    let hook = format!("{RECORDING_HOOK}; until [ -e go ]; do sleep 0.02; done");
    let job = with_interval(&host, "-v --name job false").env("TASKLOCK_NOTIFY", hook);
    let mut redis = redis::Client::open(host.redis().url()).unwrap();

    let sender = job.clone().start();
    host.work.wait_for_line("sent");
    redis::cmd("CLIENT")
        .arg(&["KILL", "TYPE", "normal"])
        .exec(&mut redis)
        .unwrap();
    host.work.write("go", "");
    sender.wait().expect_code(1);

    job.run().expect_in_stderr("already been reported");
}

#[rstest]
fn only_a_recovery_message_and_forget_reset_the_interval(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let run = |command: &str| {
        let run = host.tasklock("--name job --notify-interval 12h --notify-all");
        run.args([&breakable_hook(), command]).run();
    };

    for command in ["false", "false", "true", "false"] {
        run(command);
    }
    assert_eq!(take_events(&host), ["failed", "recovered", "failed"]);

    // Nobody has been told of this recovery.
    let broken = host.work.write("broken", "");
    run("true");
    fs::remove_file(broken).unwrap();
    run("false");
    expect_no_notification(&host);

    host.tasklock("forget job").run().expect_code(0);
    run("false");
    assert_eq!(take_events(&host), ["failed"]);
}

#[test]
fn the_section_of_a_lock_can_turn_the_interval_off() {
    let host = Host::new(LockFiles);
    let config = format!(
        "notify = '{RECORDING_HOOK}'\nnotify-interval = '12h'\n[lock.loud]\nnotify-interval = 0"
    );
    host.work.write("config.toml", config);

    for (lock, messages) in [("quiet", 1), ("loud", 2)] {
        for _ in 0..2 {
            let args = format!("--config config.toml --name {lock} false");
            host.tasklock(&args).run().expect_code(1).expect_silent();
        }
        assert_eq!(take_notifications(&host).len(), messages, "{lock}");
    }
}

/// Like cron, the shell keeps the container's environment, and starts the jobs without it.
#[test]
fn a_cron_job_takes_the_interval_from_the_cron_process_like_the_hook() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    host.work.program("cron", fs::read("/bin/sh").unwrap());
    let job = r#"env -i HOME="$HOME" PATH="$PATH" tasklock --name job false"#;

    host.command("./cron")
        .args(["-c", &format!("{job}; {job}; exit")])
        .env("TASKLOCK_NOTIFY", RECORDING_HOOK)
        .env("TASKLOCK_NOTIFY_INTERVAL", "12h")
        .run();

    expect_one_notification(&host, "repeats are held back for 12h");
}

/// Makes `count` jobs late.
fn add_late_jobs(host: &Host, count: usize) {
    for number in 0..count {
        let args = format!("--name job-{number} --schedule 1h --late-after 1ms false");
        host.tasklock(&args).run().expect_code(1);
    }
}

#[rstest]
fn three_simultaneous_checks_send_one_message_even_if_the_first_hook_fails(
    #[values("true", "! mkdir first 2>&-")] hook_works: &str,
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    add_late_jobs(&host, 12);
    let hook = host.own_hook(&format!("{hook_works} && {RECORDING_HOOK}"));
    let check = with_interval(&host, "status --late --alert").env("TASKLOCK_NOTIFY", hook);

    for check in [(); 3].map(|()| check.clone().start()) {
        check.wait().expect_code(1);
    }

    let message = expect_one_notification(&host, "with exit 1");
    let text = message["text"].as_str().unwrap();
    assert_eq!(text.matches("is late").count(), 12, "{text}");
    host.tasklock("list").run().expect_not_printed("alerts");
}

#[rstest]
fn a_late_job_is_reported_again_after_a_success_or_after_the_interval(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    let succeed_at = |time, name: &str| {
        set_time(&host, time);
        let args = format!("--name {name} --schedule 5m true");
        host.tasklock(&args).run().expect_code(0);
    };
    let reported_at = |time| {
        set_time(&host, time);
        let check = with_interval(&host, "status --late --alert").run();
        check.expect_code(1).expect_silent();

        let sent = format!("{:?}", take_notifications(&host));
        let mut names = vec!["poll", "sync"];
        names.retain(|name| sent.contains(name));
        names
    };
    succeed_at("00:00", "poll");
    succeed_at("00:00", "sync");

    assert_eq!(reported_at("02:00"), ["poll", "sync"]);
    assert_eq!(reported_at("02:15"), [""; 0]);
    succeed_at("02:20", "poll");
    assert_eq!(reported_at("04:20"), ["poll"]);
    assert_eq!(reported_at("14:01"), ["sync"]);
}

#[test]
fn the_other_checks_are_not_held_back() {
    let host = Host::new(LockFiles);

    for _ in 0..2 {
        with_interval(&host, "status --alert --max-age 1h job").run();
        expect_one_notification(&host, "is late");
    }
}

#[test]
fn the_recommended_redis_user_can_store_schedules_and_hold_back_repeats() {
    let server = Server::with().user(&recommended_user("s3cret")).start();
    let host = Host::with_url(&server.url().replace("//", "//tasklock:s3cret@"));
    add_late_jobs(&host, 1);

    for args in ["--name job false", "status --late --alert"].repeat(2) {
        let run = with_interval(&host, args).run();
        run.expect_code(1).expect_silent();
    }

    assert_eq!(take_events(&host), ["failed", "overdue"]);
}

#[test]
#[ignore = "slow"]
fn an_outage_is_reported_once_by_each_host_until_it_has_been_over_for_30_minutes() {
    needs!(Root, Namespaces, SettableClock);
    let host = Host::with_clock(LockFiles);
    let messages_at = |time| {
        set_time(&host, time);
        let mut runs = Vec::new();
        for machine in ["web1", "web2"] {
            for args in ["--name a true", "--name b true", "status --late --alert"] {
                let run = on_machine(&host, machine, args);
                runs.push(run.env("TASKLOCK_URL", "redis://127.0.0.1:1").start());
            }
        }
        for run in runs {
            run.wait().expect_code(69);
        }
        take_events(&host)
    };

    assert_eq!(messages_at("09:02"), ["unavailable"; 2]);
    assert_eq!(messages_at("09:05"), [""; 0]);

    assert_eq!(messages_at("11:02"), ["unavailable"; 2]);
    assert_eq!(messages_at("11:30"), [""; 0]);
    assert_eq!(messages_at("11:58"), [""; 0]);
}

#[test]
#[ignore = "slow"]
fn the_alert_about_missing_replicas_says_that_it_stands_for_the_hosts_other_jobs() {
    needs!(Root, Namespaces);
    let host = Host::new(Redis);

    for lock in ["poll", "backup"] {
        let args = format!("--name {lock} --replicas 1 --store-timeout 5 true");
        on_machine(&host, "web1", &args).run().expect_code(69);
    }

    let alert = expect_one_notification(&host, "0 of 1 replicas").to_string();
    assert!(
        alert.contains("stands for all of this host's jobs"),
        "{alert}"
    );
}

#[test]
#[ignore = "slow"]
fn an_outage_is_reported_once_more_after_90_minutes() {
    needs!(Root, Namespaces, SettableClock);
    let host = Host::with_clock(LockFiles);

    for time in [
        "09:00", "09:25", "09:50", "10:15", "10:29", "10:31", "10:45",
    ] {
        set_time(&host, time);
        let run = on_machine(&host, "web1", "--name job true");
        run.env("TASKLOCK_URL", "redis://127.0.0.1:1")
            .run()
            .expect_code(69);

        match time {
            "09:00" => drop(expect_one_notification(&host, "cannot reach")),
            "10:31" => drop(expect_one_notification(&host, "the outage has lasted 1h3")),
            _ => expect_no_notification(&host),
        }
    }
}

#[rstest]
fn after_a_success_another_last_line_is_news_up_to_three_messages(
    #[values("--record-output", "--record-last-line")] option: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    for (follows_success, line, messages) in [
        (true, "timeout after 30s", 1),
        (false, "disk full", 0),
        (true, "timeout after 120s", 0),
        (false, "disk full", 1),
        (true, "timeout after 30s", 0),
        (true, "deadlock", 1),
        (true, "bad input", 0),
    ] {
        let job = with_interval(&host, "--name job").arg(option);
        if follows_success {
            job.clone().sh("exit 0").run().expect_code(0);
        }
        job.sh(&format!("echo {line} >&2; exit 1"))
            .run()
            .expect_code(1);

        assert_eq!(take_notifications(&host).len(), messages, "{line}");
    }
}

#[test]
#[ignore = "slow"]
fn a_job_that_runs_without_its_lock_is_another_problem_than_a_job_that_does_not_run() {
    needs!(Root, Namespaces);
    let host = Host::new(Redis);
    host.redis().kill();

    for args in ["--name a true", "--name b --on-unavailable run true"].repeat(2) {
        on_machine(&host, "web1", args).run();
    }

    assert_eq!(take_events(&host), ["unavailable"; 2]);
}

#[test]
#[ignore = "slow"]
fn the_jobs_on_healthy_shards_do_not_end_the_outage_of_another_shard() {
    needs!(Root, Namespaces);
    let cluster = Cluster::with(|node| node.config("cluster-require-full-coverage", "no"));
    let host = Host::with_url(&cluster.url());
    let broken_shard = cluster.master_of("task_lock:job");
    let is_elsewhere = |name: &String| {
        let shard = cluster.master_of(&format!("task_lock:{name}"));
        shard.address() != broken_shard.address()
    };
    let healthy = (0..)
        .map(|number| format!("job-{number}"))
        .find(is_elsewhere);
    cluster.replica_of("task_lock:job").kill();
    broken_shard.kill();

    for _ in 0..2 {
        let failed = on_machine(&host, "web1", "--name job true").run();
        failed.expect_code(69);
        let args = format!(
            "--name {} --store-timeout 5 true",
            healthy.as_ref().unwrap()
        );
        on_machine(&host, "web1", &args).run().expect_code(0);
    }

    assert_eq!(take_events(&host), ["unavailable"]);
}

#[rstest]
#[case::refused_login("url = 'redis://nobody:wrong@ADDRESS'\nnotify-interval = '12h'")]
#[case::syntax_error("url = 'redis://ADDRESS\nnotify-interval = '12h'")]
#[case::unknown_key("urll = 'redis://ADDRESS'\nnotify-interval = '12h'")]
#[case::misspelled_interval("notify_interval = '12h'")]
#[case::invalid_interval("notify-interval = '12 hours!'")]
#[ignore = "slow"]
fn a_mistake_in_the_configuration_is_reported_once_whichever_job_meets_it(#[case] config: &str) {
    needs!(Root, Namespaces);
    let host = Host::new(Redis);
    let config = config.replace("ADDRESS", &host.redis().address().to_string());
    host.work.write("config.toml", config);

    for args in ["--name a true", "--name b true", "status --late --alert"] {
        on_machine(&host, "web1", args)
            .env("TASKLOCK_CONFIG", "config.toml")
            .env("TASKLOCK_URL", "")
            .env("TASKLOCK_NOTIFY_INTERVAL", "")
            .run();
    }

    let message = expect_one_notification(&host, "this host holds back repeats");
    assert_eq!(message["event"], "misconfigured");
}

#[rstest]
#[ignore = "slow"]
fn a_misspelled_lock_is_reported_once_by_each_host_and_gets_no_record(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(Root, Namespaces);
    let host = Host::new(store);

    for machine in ["web1", "web2"].repeat(2) {
        let check = on_machine(&host, machine, "status --late --alert typo").run();
        check.expect_code(1);
    }

    assert_eq!(take_events(&host), ["overdue"; 2]);
    host.tasklock("list")
        .run()
        .expect_in_stdout("no lock found");
}

/// The hosts of a new setup can't tell it from a store that has lost its data.
#[rstest]
#[ignore = "slow"]
fn a_store_without_any_schedule_is_reported_once_for_all_hosts(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(Root, Namespaces);
    let host = Host::new(store);

    for machine in ["web1", "web2"] {
        let check = on_machine(&host, machine, "status --late --alert").run();
        check.expect_code(1);
    }

    expect_one_notification(&host, "no job with --cron or --schedule has run yet");
}

#[test]
fn a_message_that_is_too_long_for_all_reasons_says_where_to_find_them() {
    let host = Host::new(LockFiles);
    add_late_jobs(&host, 40);

    with_interval(&host, "status --late --alert").run();

    expect_one_notification(&host, "; for details, run: tasklock status --late;");
}

#[test]
#[ignore = "slow"]
fn a_host_that_cannot_remember_sends_every_message() {
    needs!(Root, Namespaces);
    let host = Host::new(Redis);
    host.redis().kill();

    // A directory takes the place of the host's record.
    fs::create_dir_all(host.work.file("web1/tasklock-0/{alerts}.tasklock")).unwrap();

    for _ in 0..2 {
        on_machine(&host, "web1", "--name job true").run();
        let message = expect_one_notification(&host, "cannot reach");
        assert!(!message.to_string().contains("repeats"), "{message}");
    }
}

/// The job had started, so its failure is a problem of its own, which the store can't remember.
#[test]
#[ignore = "slow"]
fn a_failure_during_an_outage_is_sent() {
    let host = Host::new(Redis);
    let job = Job::start(with_interval(&host, "--name job --store-timeout 0.2"));
    host.redis().kill();

    job.finish();

    wait_until!(host.work.read("sent").contains("exit 7"));
}

/// Each case has the mount options of /run/lock and /dev/shm, and the only directory that may be created.
#[rstest]
#[case::writable("rw", "rw", "lock/tasklock-0")]
#[case::read_only("ro", "rw", "shm/tasklock-alerts-0")]
#[case::only_tmp("ro", "ro", "tmp/tasklock-alerts-0")]
fn a_read_only_container_holds_back_repeats_without_another_lock_directory(
    #[case] run_lock: &str,
    #[case] dev_shm: &str,
    #[case] record: &str,
) {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    host.work.install("tasklock", TASKLOCK.as_ref());
    let script = format!(
        "mkdir lock shm tmp && mount --bind -o {run_lock} lock /run/lock &&
        mount --bind -o {dev_shm} shm /dev/shm && mount --bind tmp /tmp || exit
        for run in 1 2 3; do ./tasklock --name job --url-file /missing true; done
        echo */tasklock*"
    );

    let container = host.command("unshare").arg("--mount").sh(&script);
    let container = container.env("PATH", machine_path());
    let container = container.env("TASKLOCK_NOTIFY", RECORDING_HOOK);
    let run = container.env("TASKLOCK_NOTIFY_INTERVAL", "12h").run();

    run.expect_exact_stdout(&format!("{record}\n"));
    expect_one_notification(&host, "could not start");
}

//! One event gives one notification, even if it affects several nested runs.

use crate::support::{Host, Job, LockFiles, NO_SERVER, Redis, TASKLOCK, on_both_stores};

#[test]
fn a_failure_is_reported_by_the_innermost_run_that_has_a_hook() {
    on_both_stores(|host| {
        for (script, reporters) in [
            ("exec $T --name b -- $T --name c false", &["c"][..]),
            ("exec $T --name b sh -c 'kill -SEGV $$'", &["b"]),
            // The script may have tolerated the failure, and then failed by itself.
            ("$T --name b false; false", &["b", "a"]),
            (
                "$T --name b --once-key k true; $T --name b --once-key k true; exit $?",
                &[],
            ),
            ("exec $T --name b --max-runtime 0.1 sleep 600", &["b"]),
            ("$T --name b false || true", &["b"]),
            ("$T --name b --notify '' false", &["a"]),
            ("$T --name b --notify false false", &["a"]),
            ("$T --name b true; false", &["a"]),
            ("$T --name b false; exit 9", &["b", "a"]),
        ] {
            host.notifying("--name a").sh(script).run();
            let sent = host.take_sent();
            let names = Vec::from_iter(sent.iter().map(|sent| sent["name"].as_str().unwrap()));
            assert_eq!(names, reporters, "{script}");
        }

        let outer = host.notifying("--name a --max-runtime 1");
        outer.sh("$T --name b sleep 600").run().expect_code(124);
        assert_eq!(host.expect_sent("timed out")["name"], "a");
    });
}

#[test]
fn a_nested_run_that_is_skipped_or_stopped_is_not_reported() {
    on_both_stores(|host| {
        let both = |outer: &str| {
            let outer = host.notifying(&format!("--name {outer}"));
            outer.args([TASKLOCK, "--name", "b"])
        };
        let holder = Job::start(both("a"));
        both("other").arg("true").run().expect_code(75);

        host.tasklock("stop b").run().expect_code(0);
        holder.wait().expect_code(79);
        host.expect_nothing_sent();
    });
}

#[test]
fn each_nested_lock_reports_its_own_crash_and_recovery() {
    on_both_stores(|host| {
        host.crash("a", "");
        host.crash("b", "");

        let run = host.notifying_all("--name a").sh("exec $T --name b true");
        run.run().expect_code(0);

        let sent = host.take_sent();
        for name in ["a", "b"] {
            let own = sent.iter().filter(|sent| sent["name"] == name);
            let events = Vec::from_iter(own.map(|sent| &sent["event"]));
            assert_eq!(events, ["crashed", "recovered"], "{name}");
        }
    });
}

#[test]
fn an_outage_is_reported_once() {
    let host = Host::new(Redis);
    let options = format!("--url {NO_SERVER} --store-timeout 0.1 --on-unavailable run");
    let unlocked = host.notifying(&format!("--name a {options}"));
    let unlocked = unlocked.sh(&format!("$T --name b {options} true"));
    unlocked.run().expect_code(0);
    host.expect_sent("ran without the lock");

    let outer = host.notifying("--name a").env("TASKLOCK_TTL", "6s");
    let job = Job::start(outer.args([TASKLOCK, "--name", "b"]));
    host.server.as_ref().unwrap().kill();
    job.wait().expect_code(79);
    host.expect_sent("lost its lock");
}

#[test]
fn a_run_inside_a_hook_does_not_start_the_hook_again() {
    let host = Host::new(LockFiles);
    let config = "notify = 'echo >>calls; [ $(wc -l <calls) -gt 3 ] || $T --name inner false'";
    let run = host.tasklock("--name job false");
    let run = run.env("TASKLOCK_CONFIG", host.work.write("config.toml", config));
    run.run().expect_code(1);
    assert_eq!(host.work.read("calls"), "\n");
}

#[test]
fn a_stale_path_for_notes_is_not_written_to() {
    let host = Host::new(LockFiles);
    let unrelated = host.work.write("unrelated", "");
    let run = host.notifying("--name job false");
    run.env("TASKLOCK_NOTIFIED", unrelated).run().expect_code(1);
    host.expect_sent("failed");
    assert_eq!(host.work.read("unrelated"), "");
}

#[test]
fn a_termination_that_a_script_passes_on_is_no_failure() {
    let host = Host::new(LockFiles);
    let inner = "$T --name b sh -c 'echo >started; exec sleep 600' &";
    let script = format!(
        "rm -f started; {inner} until [ -e started ]; do sleep 0.02; done; kill $!; wait $!"
    );

    host.notifying("--name a")
        .sh(&script)
        .run()
        .expect_code(143);
    host.expect_nothing_sent();
    host.notifying_all("--name a").sh(&script).run();
    assert_eq!(host.expect_sent("was terminated")["name"], "a");
}

#[test]
fn the_outer_run_reports_that_its_job_has_no_attempts_left() {
    on_both_stores(|host| {
        host.tasklock("pause b 1h").run().expect_code(0);
        let run = || {
            host.notifying("--name a --once-per 1d")
                .sh("exec $T --name b true")
                .run()
        };

        run().expect_code(75);
        host.expect_nothing_sent();
        run().expect_code(75);
        assert_eq!(host.expect_sent("gave up after 2 attempts")["name"], "a");
    });
}

//! `acquire --ttl`: a token carries the lock through `refresh`, `check` and `release`.

use std::time::Duration;

use nix::sys::signal::Signal;
use rstest::rstest;

use crate::support::proxy::{Loss, Mode, Proxy};
use crate::support::rights::needs;
use crate::support::{Host, Redis, wait_until};

/// `acquire --ttl` prints a token and a fencing token, and exits while the lock stays held. Exit
/// code 79 means that the token doesn't hold the lock.
#[test]
fn a_token_carries_the_lock_from_step_to_step() {
    let host = Host::new(Redis);

    let acquire = host.tasklock("acquire job --ttl 5m").run();
    acquire.expect_code(0);
    let (token, fence) = acquire.stdout.trim_end().split_once(' ').unwrap();
    assert_eq!(token.len(), 32);
    assert!(fence.parse::<u64>().unwrap() > 0);

    let step = |args| host.tasklock(args).env("TASKLOCK_TOKEN", token).run();
    for args in ["check job", "refresh job", "refresh --ttl 10m job"] {
        step(args).expect_code(0).expect_exact_stdout("");
    }
    step("--name job true").expect_code(75);

    // Repeating the release is harmless.
    for _ in 0..2 {
        step("release job").expect_code(0).expect_exact_stdout("");
    }
    step("check job").expect_code(79).expect_exact_stdout("");
    step("--name job true").expect_code(0);
}

/// `acquire` exits at once, so it records its caller as the holder. The subshell of `$(…)` exits
/// too, which makes its PID useless. `status` exits with 75 for a held lock.
#[rstest]
#[case::sh_file(&["sh", "-e", "./deploy.sh"], "./deploy.sh")]
#[case::bash_file(&["bash", "-e", "./deploy.sh"], "./deploy.sh")]
#[case::inline(&["sh", "-c", ". ./deploy.sh"], "sh")]
fn status_names_the_calling_script_rather_than_its_subshell(
    #[case] argv: &[&str],
    #[case] shown_as: &str,
) {
    let host = Host::new(Redis);
    host.work.write(
        "deploy.sh",
        "lock=$(tasklock acquire job --ttl 5m | cat)\ntasklock status job\n",
    );

    let script = host.command(argv[0]).args(&argv[1..]).start();

    let holder = format!(" pid {} ({shown_as}) since ", script.pid());
    script.wait().expect_code(75).expect_in_stdout(&holder);
}

#[test]
fn format_env_prints_all_that_later_steps_need() {
    let host = Host::new(Redis);
    let script = r#"
        lock=$(tasklock acquire a/b:c@d --ttl 5m --slots 2 --format env) || exit
        set -a; eval "$lock"; set +a
        echo "$TASKLOCK_NAME $TASKLOCK_SLOT"
        tasklock check && tasklock refresh && tasklock release"#;

    host.shell(script)
        .run()
        .expect_code(0)
        .expect_silent()
        .expect_exact_stdout("a/b:c@d 0\n");
}

/// The same lines have to work in a shell and in `$GITHUB_ENV`, which doesn't remove quotes.
#[test]
fn format_env_refuses_a_name_that_needs_quotes() {
    let host = Host::new(Redis);

    for name in ["a b", "a'b", "a$b", "~", "ü"] {
        host.tasklock("acquire --ttl 5m --format env")
            .arg(name)
            .run()
            .expect_error(64, "needs quotes");
    }
}

/// 79 means that the token doesn't hold the lock. `-E 3` replaces the exit code 75 of a skipped
/// request.
#[test]
fn another_token_is_refused_and_told_who_holds_the_lock() {
    let host = Host::new(Redis);
    host.tasklock("acquire job --ttl 5m --token right-token --holder ci@runner")
        .run()
        .expect_code(0);

    for subcommand in ["refresh", "release", "check"] {
        let refused = host
            .tasklock(&format!("{subcommand} job --token wrong-token"))
            .run();
        refused.expect_error(
            79,
            "this token does not hold \"job\": it is held by ci@runner pid ",
        );
    }

    host.tasklock("acquire job --ttl 5m -E 3")
        .run()
        .expect_code(3)
        .expect_exact_stdout("")
        .expect_in_stderr("skipped: \"job\" is held by ci@runner");
}

#[test]
fn a_token_can_repeat_acquire_until_it_is_released() {
    let host = Host::new(Redis);
    let acquire = "acquire job --ttl 5m --token some-token";
    host.tasklock(acquire).run().expect_code(0);

    let repeated = host.tasklock(acquire).arg("--json").run().json();
    assert_eq!(repeated["token"], "some-token");
    assert_eq!(repeated["name"], "job");

    // A repeated release doesn't make the token usable again.
    for _ in 0..2 {
        host.tasklock("release job --token some-token")
            .run()
            .expect_code(0);
        host.tasklock(acquire)
            .run()
            .expect_code(64)
            .expect_in_stderr("this token was already released");
    }
}

/// A released token can't be used again, but a skipped request or an expired wait must not use it
/// up.
#[test]
#[ignore = "slow"]
fn a_token_can_be_tried_again_until_it_gets_the_lock() {
    let host = Host::new(Redis);
    host.tasklock("acquire job --ttl 5m --token the-holder")
        .run()
        .expect_code(0);
    // With this much latency, tasklock repeats its first request.
    let proxy = Proxy::start(host.redis().address());
    proxy.set(Mode::Delay(Duration::from_millis(60)));

    let acquire = "acquire job --ttl 5m --token the-next-one";
    for option in ["", "--wait 300ms"] {
        host.tasklock(&format!("{acquire} {option}"))
            .url(&proxy.url())
            .run()
            .expect_code(75);
    }

    host.tasklock("release job --token the-holder")
        .run()
        .expect_code(0);
    host.tasklock(acquire).run().expect_code(0);
}

/// A failed `acquire` undoes its own grant. If it only repeats an earlier `acquire`, the script may
/// still be relying on the lock.
#[test]
#[ignore = "slow"]
fn a_failed_acquire_frees_the_lock_only_if_the_token_did_not_hold_it_before() {
    let host = Host::new(Redis);
    let acquire = "acquire job --ttl 5m --token some-token";
    // The server grants the lock, but has no replica to confirm it.
    let failing_acquire = format!("{acquire} --replicas 1");

    host.tasklock(&failing_acquire).run().expect_code(69);
    host.wait_until_free("job");

    host.tasklock(acquire).run().expect_code(0);
    host.tasklock(&failing_acquire).run().expect_code(69);
    host.tasklock("check job --token some-token")
        .run()
        .expect_code(0);

    host.tasklock("release job --token some-token")
        .run()
        .expect_code(0);
    host.expect_free("job");
}

/// A token that has released its lock can't acquire it again. That doesn't apply if the release was
/// refused (79) because the token didn't hold the lock.
#[test]
fn a_release_before_acquire_does_not_use_up_the_token() {
    let host = Host::new(Redis);

    // The release fails once on a free lock, and once on a lock that another token holds.
    host.tasklock("release job --token some-token")
        .run()
        .expect_code(79);
    host.tasklock("acquire job --ttl 5m --token the-holder")
        .run()
        .expect_code(0);
    host.tasklock("release job --token some-token")
        .run()
        .expect_code(79);
    host.tasklock("release job --token the-holder")
        .run()
        .expect_code(0);

    host.tasklock("acquire job --ttl 5m --token some-token")
        .run()
        .expect_code(0);
    host.tasklock("release job --token some-token")
        .run()
        .expect_code(0);
}

/// Nothing renews the lease of `acquire --ttl` by itself. 79 means that the token has lost the
/// lock.
#[test]
#[ignore = "slow"]
fn an_expired_lease_can_be_neither_renewed_nor_released() {
    let host = Host::new(Redis);
    host.tasklock("acquire job --ttl 1s --token some-token")
        .run()
        .expect_code(0);

    wait_until!(host.tasklock("check job --token some-token").run().code == Some(79));

    host.tasklock("refresh job --token some-token")
        .run()
        .expect_code(79);
    host.tasklock("release job --token some-token")
        .run()
        .expect_code(79);
}

/// `stop` can't signal the holder of a token, which learns of the request through exit code 79. The
/// lock stays held, so `stop --wait 0` exits with 75, until `--force` takes it away.
#[test]
fn a_stop_request_fails_refresh_and_check_and_force_also_fails_release() {
    let host = Host::new(Redis);
    let with_token = |args| host.tasklock(args).args(["--token", "some-token"]).run();
    with_token("acquire job --ttl 5m").expect_code(0);

    host.tasklock("stop job --wait 0").run().expect_code(75);
    for args in ["refresh job", "check job"] {
        with_token(args)
            .expect_code(79)
            .expect_in_stderr("asked to stop \"job\"");
    }

    host.tasklock("stop job --force").run().expect_code(0);
    for args in ["refresh job", "check job", "release job"] {
        with_token(args).expect_code(79);
    }
}

/// Without the token, the caller could never release the lock. Discarding the output is a usage
/// error (64), and a failed write is a system error (71).
#[test]
fn a_lock_whose_token_cannot_be_printed_is_released() {
    needs!(LinuxHost);
    let host = Host::new(Redis);

    for (redirection, code) in [("> /dev/full", 71), ("> /dev/null", 64), (">&-", 64)] {
        host.shell(&format!("tasklock acquire job --ttl 5m {redirection}"))
            .run()
            .expect_code(code);
        host.expect_free("job");
    }

    // The loop writes until the reader, `true`, has closed the pipe.
    let closed_pipe = "{ (trap '' PIPE; while echo; do sleep 0.01; done 2>/dev/null)
        tasklock acquire job --ttl 5m; echo $? >&2; } | true";
    host.shell(closed_pipe)
        .run()
        .expect_in_stderr("standard output is closed; the lock was released again\n71");
    host.expect_free("job");
}

#[test]
#[ignore = "slow"]
fn sigterm_cancels_a_wait_without_delaying_the_next_waiter() {
    let host = Host::new(Redis);
    host.tasklock("acquire job --ttl 5m --token the-holder")
        .run()
        .expect_code(0);

    let cancelled = host
        .tasklock("acquire job --ttl 5m --wait forever")
        .start_waiting();
    cancelled.signal(Signal::SIGTERM);
    cancelled
        .wait()
        .expect_signal(Signal::SIGTERM)
        .expect_exact_stdout("");

    let next = host
        .tasklock("acquire job --ttl 5m --wait 1m --token the-next-one")
        .start_waiting();
    host.tasklock("release job --token the-holder")
        .run()
        .expect_code(0);

    let next = next.wait();
    next.expect_code(0);
    assert!(next.elapsed < Duration::from_secs(30), "{next}");
    host.tasklock("check job --token the-next-one")
        .run()
        .expect_code(0);
}

#[test]
fn a_request_whose_reply_is_lost_is_repeated() {
    let host = Host::new(Redis);
    host.tasklock("acquire job --ttl 5m --token some-token")
        .run()
        .expect_code(0);
    let proxy = Proxy::start(host.redis().address());

    for subcommand in ["refresh", "check", "release"] {
        proxy.lose_reply_to("task_lock:job", Loss::Cut);
        let request = host
            .tasklock(&format!("{subcommand} job --token some-token"))
            .url(&proxy.url())
            .start();
        proxy.wait_for_loss();

        request.wait().expect_code(0).expect_silent();
    }
}

/// 64 is a usage error, 69 an unreachable store, 78 a configuration error, and 79 a lock that the
/// caller doesn't hold. Tokens need Redis, because a lock file needs a process that keeps it open.
#[test]
#[ignore = "slow"]
fn an_impossible_request_is_refused_in_one_line() {
    let host = Host::new(Redis);

    for (args, code, message) in [
        ("acquire job", 64, "--ttl"),
        ("acquire job --ttl 500ms", 64, "at least 1s"),
        (
            "acquire job --ttl 5m --token short",
            64,
            "8 to 128 characters from",
        ),
        (
            "check job",
            79,
            "does not hold \"job\": the lock was lost, released, or never acquired",
        ),
        ("check --token some-token", 64, "missing NAME"),
        ("acquire job --ttl 5m --url local:", 78, "use Redis (--url)"),
        (
            "release job --token some-token --url local:",
            78,
            "use Redis (--url)",
        ),
        (
            "check job --token some-token --url redis://127.0.0.1:1 --store-timeout 100ms",
            69,
            "cannot reach",
        ),
    ] {
        host.tasklock(args).run().expect_error(code, message);
    }
}

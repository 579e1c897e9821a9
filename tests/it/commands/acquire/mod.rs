//! A lock that is held across the steps of a pipeline: `acquire`, `refresh`, `release`, `check`.

use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::support::proxy::{Loss, Mode, Proxy};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::{Cmd, Finished, Scratch, TASKLOCK, wait_until};

mod liveness;
mod scripts;

/// `tasklock WORDS --url URL`
fn ask(words: &str, url: &str) -> Cmd {
    Cmd::tasklock().args(words.split_whitespace()).url(url)
}

fn run(words: &str, server: &Server) -> Finished {
    ask(words, &server.url()).run()
}

/// Runs a script in which `tasklock` is the program.
fn script(text: &str, url: &str) -> Finished {
    let text = format!("tasklock() {{ {TASKLOCK} \"$@\"; }}\n{text}");
    Cmd::new("sh")
        .args(["-c", &text])
        .env("TASKLOCK_URL", url)
        .run()
}

#[test]
fn a_token_carries_the_lock_from_step_to_step() {
    let server = Server::start();
    let steps = "
        answer=$(tasklock acquire job --ttl 5m) || exit 1
        set -- $answer
        [ ${#1} = 32 ] && [ \"$2\" -gt 0 ] && [ $# = 2 ] || exit 2
        export TASKLOCK_TOKEN=$1
        tasklock check job && tasklock refresh job && tasklock refresh --ttl 10m job || exit 3
        tasklock --name job true; [ $? = 75 ] || exit 4
        tasklock status job | grep -q \" pid $$ (sh) since \" || exit 7
        tasklock release job && tasklock release job || exit 5
        tasklock check job; [ $? = 79 ] || exit 6
        tasklock --name job true";
    let steps = script(steps, &server.url());
    steps.expect_code(0).expect_exact_stdout("");
}

#[test]
fn a_lease_that_has_ended_is_no_success() {
    let server = Server::start();
    run("acquire job --ttl 2s --token 12345678", &server).expect_code(0);
    wait_until!(run("status job", &server).code == Some(0));
    // CI may retry the step.
    for _ in 0..2 {
        let late = run("release job --token 12345678", &server);
        late.expect_code(79)
            .expect_in_stderr("the lease has expired");
    }
    let probe = run("status --max-age 1h job", &server);
    probe.expect_code(1);
    assert!(
        probe
            .stdout
            .contains("no success is recorded, last run: lost the lock"),
        "{probe}"
    );
}

#[test]
fn status_shows_when_a_lock_without_a_process_ends() {
    let server = Server::start();
    run("acquire job --ttl 30m", &server).expect_code(0);
    let status = run("status job", &server);
    assert!(status.stdout.contains(", lease expires in 30m"), "{status}");
}

#[test]
fn others_see_the_script_that_holds_the_lock() {
    let server = Server::start();
    let work = Scratch::new();
    let steps =
        format!("set -e\nlock=$({TASKLOCK} acquire job --ttl 5m | cat)\n{TASKLOCK} status job\n");
    let script = work.write("deploy.sh", steps);
    for shell in ["sh", "bash"] {
        let run = Cmd::new(shell)
            .arg("-e")
            .arg(&script)
            .env("TASKLOCK_URL", server.url());
        let run = run.start();
        let pid = run.pid();
        let status = run.wait();
        let holder = format!(" pid {pid} ({}) since ", script.display());
        assert!(
            status.expect_code(75).stdout.contains(&holder),
            "{holder}: {status}"
        );
        self::run("unlock --force job", &server);
    }
}

#[test]
fn lines_of_variables_work_in_a_shell_and_in_github_env() {
    let server = Server::start();
    let steps = "
        lock=$(tasklock acquire a/b:c@d --ttl 5m --slots 2 --format env) || exit 1
        set -a; eval \"$lock\"; set +a
        echo \"$TASKLOCK_NAME $TASKLOCK_SLOT\"
        tasklock check && tasklock refresh && tasklock release || exit 2";
    script(steps, &server.url())
        .expect_code(0)
        .expect_silent()
        .expect_exact_stdout("a/b:c@d 0\n");
    for name in ["a b", "a'b", "a$b", "~", "ü"] {
        let acquire = Cmd::tasklock().args(["acquire", "--ttl", "5m", "--format", "env", name]);
        acquire
            .url(&server.url())
            .run()
            .expect_code(64)
            .expect_exact_stdout("")
            .expect_in_stderr("needs quotes");
    }
}

#[test]
fn only_the_token_of_the_holder_counts() {
    let server = Server::start();
    run(
        "acquire job --ttl 5m --token the-right-one --holder ci@runner",
        &server,
    )
    .expect_code(0);
    for word in ["refresh", "release", "check"] {
        let stranger = run(&format!("{word} job --token the-wrong-one"), &server);
        stranger.expect_code(79).expect_exact_stdout("");
        stranger.expect_in_stderr("this token does not hold \"job\": it is held by ci@runner pid ");
    }
    let taken = run("acquire job --ttl 5m -E 3", &server);
    taken
        .expect_code(3)
        .expect_exact_stdout("")
        .expect_in_stderr("skipped: \"job\" is held by ci@runner");

    // The same token is the same hold, until it is released.
    let again = run("acquire job --ttl 5m --token the-right-one --json", &server);
    let again: Value = serde_json::from_str(&again.stdout).unwrap();
    assert_eq!(
        (&again["token"], &again["name"]),
        (&"the-right-one".into(), &"job".into())
    );
    run("release job --token the-right-one", &server).expect_code(0);
    let spent = run("acquire job --ttl 5m --token the-right-one", &server);
    spent
        .expect_code(64)
        .expect_in_stderr("this token was already released");
}

#[test]
fn a_token_can_be_tried_again_until_it_gets_the_lock() {
    let server = Server::start();
    run("acquire job --ttl 5m --token the-holder", &server).expect_code(0);
    // Far away, so that the first request is repeated.
    let proxy = Proxy::start(server.address());
    proxy.set(Mode::Delay(Duration::from_millis(60)));
    for options in ["", "--wait 300ms"] {
        let acquire = format!("acquire job --ttl 5m --token the-next-one {options}");
        ask(acquire.trim_end(), &proxy.url()).run().expect_code(75);
    }
    run("release job --token the-holder", &server).expect_code(0);
    run("acquire job --ttl 5m --token the-next-one", &server).expect_code(0);
}

#[test]
fn a_failed_acquire_frees_the_lock_only_if_the_token_did_not_hold_it_before() {
    let server = Server::start();
    let acquire = "acquire job --ttl 5m --token some-token";
    let failing_acquire = format!("{acquire} --replicas 1");

    run(&failing_acquire, &server).expect_code(69);
    wait_until!(run("status job", &server).code == Some(0));

    run(acquire, &server).expect_code(0);
    run(&failing_acquire, &server).expect_code(69);
    run("check job --token some-token", &server).expect_code(0);

    run("release job --token some-token", &server).expect_code(0);
    run("status job", &server).expect_code(0);
}

#[test]
fn only_a_token_that_has_held_the_lock_is_used_up() {
    let server = Server::start();
    // The second time, the lock is held by another token.
    for before in ["status job", "acquire job --ttl 5m --token the-holder"] {
        run(before, &server).expect_code(0);
        run("release job --token some-token", &server).expect_code(79);
    }
    run("release job --token the-holder", &server).expect_code(0);
    for (words, code) in [
        ("acquire", 0),
        ("release", 0),
        ("release", 0),
        ("acquire", 64),
    ] {
        let ttl = if words == "acquire" { "--ttl 5m" } else { "" };
        run(&format!("{words} job --token some-token {ttl}"), &server).expect_code(code);
    }
}

#[test]
fn a_token_in_the_place_of_a_name_is_not_shown() {
    const TOKEN: &str = "s3cret-0123456789";
    let server = Server::start();
    for words in ["refresh", "release", "check"] {
        for format in ["text", "json"] {
            let run = ask(words, &server.url())
                .arg(TOKEN)
                .env("TASKLOCK_LOG_FORMAT", format);
            for run in [
                run.clone().env("TASKLOCK_TOKEN", TOKEN),
                run.args(["--token", TOKEN]),
            ] {
                let run = run.run();
                run.expect_code(79)
                    .expect_in_stderr("this token does not hold");
                assert!(!run.stderr.contains(TOKEN), "{words}: {run}");
            }
        }
    }
}

/// After `export TASKLOCK_TOKEN`, or if it is in any other variable and looks like one of ours.
#[test]
fn only_acquire_prints_a_token() {
    let server = Server::start();
    let acquire = |words: &str| run(&format!("acquire {words} --ttl 5m --json"), &server);
    let token = |run: Finished| -> String {
        let answer: Value = serde_json::from_str(&run.stdout).unwrap();
        answer["token"].as_str().unwrap().to_owned()
    };
    let [random, chosen] = ["job", "other --token 1234567890"].map(acquire).map(token);
    let expect_hidden = |run: Cmd, token: &str| {
        let run = run.env("COLUMNS", "80").run();
        let output = run.stdout.clone() + &run.stderr;
        assert!(!output.is_empty() && !output.contains(&token[..8]), "{run}");
        if run.stdout.starts_with('{') {
            run.stdout
                .lines()
                .for_each(|line| drop(serde_json::from_str::<Value>(line).unwrap()));
        }
    };
    let options = [
        "status",
        "status --json",
        "status --max-age 1h",
        "history",
        "history --json",
        "forget",
        "forget --host",
        "unlock",
        "unlock --json",
        "config",
        "config --json",
        "doctor",
        "doctor --json",
        "list",
        "check",
        "resume",
    ];
    for words in options {
        for name in [
            random.clone(),
            format!("TASKLOCK_TOKEN={random}"),
            format!("{random} 1"),
        ] {
            expect_hidden(ask(words, &server.url()).arg(name), &random);
        }
        let run = ask(words, &server.url())
            .arg(&chosen)
            .env("TASKLOCK_TOKEN", &chosen);
        expect_hidden(run, &chosen);
    }
    for token in [random, chosen] {
        Cmd::lock(&token, &server.url())
            .arg("true")
            .run()
            .expect_code(0);
        // A lock may have such a name.
        let status = ask("status --json", &server.url()).arg(&token).run();
        assert!(status.stdout.contains(&token), "{status}");
        let mistyped = format!("status x{token}");
        for words in [
            "list",
            "list --json",
            "list --format prometheus",
            "history",
            "history --json",
            "history --format chart",
            &mistyped,
        ] {
            expect_hidden(
                ask(words, &server.url()).env("TASKLOCK_TOKEN", &token),
                &token,
            );
        }
    }
}

#[test]
fn an_ended_lease_and_an_unlocked_one_are_lost() {
    let server = Server::start();
    run("acquire short --ttl 1s --token some-token", &server).expect_code(0);
    wait_until!(run("check short --token some-token", &server).code == Some(79));
    run("acquire job --ttl 5m --token some-token", &server).expect_code(0);
    run("unlock job --wait 0", &server).expect_code(75);
    for words in ["refresh job", "check job"] {
        let asked = run(&format!("{words} --token some-token"), &server);
        asked
            .expect_code(79)
            .expect_in_stderr("asked to stop \"job\"");
    }
    run("unlock job --force", &server).expect_code(0);
    for words in [
        "refresh short",
        "release short",
        "refresh job",
        "check job",
        "release job",
    ] {
        run(&format!("{words} --token some-token"), &server).expect_code(79);
    }
}

#[test]
fn a_lock_whose_token_cannot_be_printed_is_released() {
    needs!(LinuxHost);
    let server = Server::start();
    for (output, code) in [("> /dev/full", 71), ("> /dev/null", 64), (">&-", 64)] {
        let acquire = format!("tasklock acquire job --ttl 5m {output}; echo $?");
        script(&acquire, &server.url()).expect_exact_stdout(&format!("{code}\n"));
        run("status job", &server).expect_code(0);
    }
    let steps = "{ (trap '' PIPE; while echo; do sleep 0.01; done 2>/dev/null)
        tasklock acquire job --ttl 5m; echo $? >&2; } | true";
    let closed = script(steps, &server.url());
    closed.expect_in_stderr("standard output is closed; the lock was released again\n71");
    run("status job", &server).expect_code(0);
}

#[test]
fn a_signal_ends_the_wait_of_acquire() {
    let server = Server::start();
    run("acquire job --ttl 5m --token the-holder", &server).expect_code(0);
    let mut waiter = ask("acquire job --ttl 5m --wait forever", &server.url()).start();
    waiter.wait_for_stderr("waiting for \"job\"");
    waiter.signal(Signal::SIGTERM);
    waiter
        .wait()
        .expect_signal(Signal::SIGTERM)
        .expect_exact_stdout("");
    let mut waiter = ask(
        "acquire job --ttl 5m --wait 1m --token the-next-one",
        &server.url(),
    )
    .start();
    waiter.wait_for_stderr("waiting for \"job\"");
    run("release job --token the-holder", &server).expect_code(0);
    let next = waiter.wait();
    next.expect_code(0);
    assert!(next.elapsed < Duration::from_secs(30), "{next}");
    run("check job --token the-next-one", &server).expect_code(0);
}

#[test]
fn a_request_whose_reply_is_lost_is_repeated() {
    let server = Server::start();
    run("acquire job --ttl 5m --token some-token", &server).expect_code(0);
    let proxy = Proxy::start(server.address());
    for word in ["refresh", "check", "release"] {
        proxy.lose_reply_to("task_lock:job", Loss::Cut);
        let request = ask(&format!("{word} job --token some-token"), &proxy.url()).start();
        proxy.wait_for_loss();
        request.wait().expect_code(0).expect_silent();
    }
}

#[test]
fn check_needs_no_arguments_in_the_command_of_a_run() {
    let server = Server::start();
    let locks = Scratch::new();
    for url in [server.url(), format!("local:{}", locks.path().display())] {
        let outer = |script: &str| Cmd::lock("job", &url).sh(script).run();
        let nested = format!("{TASKLOCK} check && {TASKLOCK} --name inner {TASKLOCK} check");
        outer(&nested)
            .expect_code(0)
            .expect_silent()
            .expect_exact_stdout("");
        let lost = outer(&format!(
            "{TASKLOCK} unlock --force job > /dev/null; {TASKLOCK} check; echo $?"
        ));
        assert!(lost.stdout == "79\n" || lost.code == Some(79), "{lost}");
    }
}

#[test]
fn a_command_cannot_release_the_lock_of_its_own_run() {
    let server = Server::start();
    let run = Cmd::lock("job", &server.url());
    let refused = run
        .sh(&format!("{TASKLOCK} release; echo $?; {TASKLOCK} check"))
        .run();
    refused.expect_code(0).expect_exact_stdout("64\n");
    refused.expect_in_stderr(
        "\"job\" is held by the tasklock that started this command, and will be released when the command exits",
    );
}

#[test]
fn a_command_cannot_shorten_the_lease_of_its_own_run() {
    let server = Server::start();
    let refresh = format!(
        "{TASKLOCK} refresh --ttl 5s && {TASKLOCK} refresh && {TASKLOCK} status --json job"
    );
    let run = Cmd::lock("job", &server.url())
        .args(["--ttl", "1h"])
        .sh(&refresh)
        .run();
    let lock: Value = serde_json::from_str(&run.stdout).unwrap();
    assert!(
        lock["holders"][0]["left_ms"].as_u64() > Some(59 * 60_000),
        "{run}"
    );
}

#[test]
fn the_steps_fail_if_their_exit_code_says_so() {
    let server = Server::start();
    for (code, outcome) in [(3, "exit 3"), (0, "ok")] {
        let steps = format!(
            "
            export $(tasklock acquire job --ttl 5m --format env)
            (trap 'tasklock release --exit-code $?' EXIT; exit {code})
            tasklock history job | grep -q ' {outcome} ' || exit 9
            tasklock status -q --max-age 1h job"
        );
        let steps = script(&steps, &server.url());
        steps.expect_code(i32::from(code > 0)).expect_silent();
    }
}

#[test]
fn steps_are_no_success_of_the_job() {
    let server = Server::start();
    for release in [
        "release job --token some-token",
        "release --exit-code 0 job --token another-one",
    ] {
        let token = release.rsplit(' ').next().unwrap();
        run(&format!("acquire job --ttl 5m --token {token}"), &server).expect_code(0);
        run(release, &server).expect_code(0);
        run("status job --max-age 1h", &server).expect_code(0);
        let job = Cmd::lock("job", &server.url()).args(["--once-since", "00:00", "false"]);
        job.run().expect_code(1);
    }
}

#[test]
fn steps_that_were_asked_to_stop_are_no_success() {
    let server = Server::start();
    for (release, code, outcome) in [
        ("release job --token some-token", 1, "stopped by "),
        ("release job --exit-code 0 --token another-one", 0, "ok "),
    ] {
        let token = release.rsplit(' ').next().unwrap();
        run(&format!("acquire job --ttl 5m --token {token}"), &server).expect_code(0);
        run("unlock --no-wait job", &server).expect_code(0);
        run(&format!("check job --token {token}"), &server).expect_code(79);
        run(release, &server).expect_code(0);
        run("status job --max-age 1h", &server).expect_code(code);
        assert!(run("history job", &server).stdout.contains(outcome));
        run("forget job", &server).expect_code(0);
    }
}

#[test]
fn check_fails_in_a_run_without_the_lock() {
    let run = Cmd::lock("job", "redis://127.0.0.1:1").args(["--store-timeout", "100ms"]);
    let run = run
        .args(["--on-unavailable", "run"])
        .sh(&format!("{TASKLOCK} check"))
        .run();
    run.expect_code(79)
        .expect_in_stderr("this run does not hold \"job\"");
}

#[test]
fn what_cannot_work_is_refused_in_one_line() {
    let server = Server::start();
    let url = server.url();
    for (words, code, text) in [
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
        let refused = Cmd::tasklock()
            .args(words.split_whitespace())
            .env("TASKLOCK_URL", &url)
            .run();
        refused
            .expect_code(code)
            .expect_exact_stdout("")
            .expect_in_stderr(text);
        assert_eq!(refused.stderr.lines().count(), 1, "{refused}");
    }
}

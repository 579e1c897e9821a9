//! A lock for the rest of a script: `acquire --while`.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::{TASKLOCK, ask, run, script};
use crate::process::pid_one::first_process;
use crate::support::process::{self, has_ended, with_environment};
use crate::support::redis::Server;
use crate::support::rights::{Right, needs};
use crate::support::{Cmd, Finished, Running, Scratch, wait_until};

/// With Redis and with lock files.
fn on_both(promise: impl Fn(&str)) {
    let (server, directory) = (Server::start(), Scratch::new());
    promise(&server.url());
    promise(&format!("local:{}", directory.path().display()));
}

/// Starts a script that has the lock `job`, and waits until it prints "ready".
#[track_caller]
fn start(text: &str, url: &str) -> Running {
    let text = format!("tasklock() {{ {TASKLOCK} \"$@\"; }}\n{text}");
    let run = Cmd::new("bash")
        .args(["-c", &text])
        .env("TASKLOCK_URL", url)
        .start();
    wait_until!(run.stdout().contains("ready"));
    run
}

/// The process that holds the lock for a script, with the same HOME.
fn helper(run: &Running) -> i32 {
    let title = format!("lock-holder {} job", run.pid());
    run.processes()
        .into_iter()
        .find(|&pid| process::title(pid) == title)
        .expect("no helper")
}

fn is_free(url: &str) -> bool {
    ask("status job", url).run().code == Some(0)
}

fn last_run(url: &str) -> Finished {
    ask("status job", url).run()
}

#[test]
fn the_lock_covers_the_rest_of_the_script() {
    on_both(|url| {
        let steps = "
            tasklock acquire job --while $$ || exit 1
            tasklock status job | grep -q \"held by .* (lock-holder $$ sh) since \" || exit 2
            tasklock check job && tasklock refresh job && sh -c \"$0 check job\" || exit 3
            tasklock release job || exit 4
            tasklock status -q --max-age 1m job || exit 5
            tasklock --name job true || exit 6";
        script(&steps.replace("$0", TASKLOCK), url)
            .expect_code(0)
            .expect_silent()
            .expect_exact_stdout("");
        // bash turns into the last command.
        let text = format!("{TASKLOCK} acquire job --while $$; {TASKLOCK} release job");
        let script = Cmd::new("bash")
            .args(["-c", &text])
            .env("TASKLOCK_URL", url);
        script.run().expect_code(0).expect_silent();
    });
}

#[test]
fn only_the_user_of_the_script_can_release_its_lock() {
    needs!(LinuxHost, Root);
    let server = Server::start();
    let steps = format!(
        "tasklock acquire job --while $$ || exit 1
        setpriv --reuid=65534 --regid=65530 --clear-groups {TASKLOCK} release job"
    );
    let ended = script(&steps, &server.url());
    ended
        .expect_code(64)
        .expect_in_stderr("who holds \"job\" can release it");
}

#[test]
fn release_records_how_the_script_has_ended() {
    on_both(|url| {
        for (code, outcome) in [(0, "last run: ok"), (3, "last run: exit 3")] {
            let steps = format!(
                "tasklock acquire job --while $$ || exit 9
                trap 'tasklock release job --exit-code $?' EXIT
                exit {code}"
            );
            script(&steps, url).expect_code(code).expect_silent();
            last_run(url).expect_code(0).expect_in_stdout(outcome);
        }
        let run = script("tasklock acquire job --while $$", url);
        wait_until!(is_free(url));
        run.expect_code(0);
        last_run(url).expect_in_stdout("last run: no result");
    });
}

#[test]
fn a_killed_script_frees_its_lock_within_a_second() {
    let acquire = "acquire job --while $$ || exit; echo ready;";
    on_both(|url| {
        for text in [
            format!("tasklock {acquire} sleep 1000; :"),
            // bash always ignores QUIT.
            format!("exec sh -c '{TASKLOCK} {acquire} bash -c \"sleep 1000; :\"; :'"),
        ] {
            // On a busy machine, one attempt may take longer.
            wait_until!({
                let run = start(&text, url);
                let helper = helper(&run);
                // It looks ten times a second for what the script has started.
                sleep(Duration::from_millis(500));
                let killed = Instant::now();
                run.signal(Signal::SIGKILL);
                wait_until!(is_free(url));
                let took = killed.elapsed();
                process::wait_for_end(helper);
                // What it was doing did not go on without the lock.
                assert_eq!(run.wait().survivors(), [0; 0]);
                took < Duration::from_secs(1)
            });
        }
    });
}

#[test]
fn services_that_a_script_starts_live_on() {
    on_both(|url| {
        // Something else may have started it in the background.
        for first in ["", "trap '' INT QUIT"] {
            let steps = "tasklock acquire job --while $$ || exit
                sleep 1000 &
                setsid sleep 1001 &
                (nohup sleep 1002 >/dev/null 2>&1 &)
                echo ready; sleep 0.5";
            let ended = start(&format!("{first}\n{steps}"), url).wait();
            ended.expect_code(0).expect_silent();
            wait_until!(is_free(url));
            wait_until!(ended.survivors().len() <= 3);
            assert_eq!(ended.survivors().len(), 3, "{ended}");
        }
    });
}

/// PID 1 of a container, which gets the orphans of the script.
#[test]
fn what_another_script_starts_is_left_alone() {
    needs!(Namespaces);
    on_both(|url| {
        let text = format!(
            "bash -c '{TASKLOCK} acquire job --while $$ || exit; sleep 0.3; :' &
            for _ in $(seq 15); do sleep 0.1 || exit; done
            {TASKLOCK} status job"
        );
        let first = Cmd::new("bash")
            .args(["-c", &text])
            .env("TASKLOCK_URL", url);
        first
            .under(process::pid_one())
            .run()
            .expect_code(0)
            .expect_in_stdout("job: free");
    });
}

#[test]
fn nothing_waits_for_the_helper() {
    on_both(|url| {
        let scratch = Scratch::new();
        let steps = format!(
            "exec 9>{0}; flock -n 9 || exit 1
            output=$(tasklock acquire job --while $$ 2>&1) || exit 2
            [ -z \"$output\" ] || exit 3
            tasklock acquire other --while $$ 2>&1 | cat || exit 4
            exec 9>&-
            flock -n {0} true || exit 5
            tasklock check job && tasklock check other || exit 6",
            scratch.file("other.lock").display()
        );
        let started = Instant::now();
        script(&steps, url).expect_code(0).expect_silent();
        assert!(started.elapsed() < Duration::from_secs(30));
    });
}

#[test]
fn a_script_is_stopped_before_another_run_can_start() {
    let server = Server::start();
    let steps = "tasklock acquire job --while $$ || exit; trap '' TERM; echo ready
        while :; do sleep 1000; done";
    let run = Cmd::new("bash").env("TASKLOCK_TTL", "6s");
    let text = format!("tasklock() {{ {TASKLOCK} \"$@\"; }}\n{steps}");
    let run = run
        .args(["-c", &text])
        .env("TASKLOCK_URL", server.url())
        .start();
    wait_until!(run.stdout().contains("ready"));
    server.freeze();
    let next = Cmd::lock("job", &server.url())
        .args(["--wait", "1m", "true"])
        .start();
    wait_until!(has_ended(run.pid()));
    server.thaw();
    next.wait().expect_code(0);
    let ended = run.wait();
    ended
        .expect_signal(Signal::SIGKILL)
        .expect_in_stderr("lost \"job\" after ");
    wait_until!(ended.survivors().is_empty());
}

#[test]
fn others_stop_the_script_as_they_stop_a_command() {
    on_both(|url| {
        for (words, text) in [
            ("unlock job", "asked this run to stop; stopping pid "),
            (
                "--name job --replace running --wait 1m true",
                "replaced by a newer run",
            ),
        ] {
            let run = start(
                "tasklock acquire job --while $$ || exit; echo ready; sleep 1000; :",
                url,
            );
            let other = Cmd::tasklock().args(words.split_whitespace());
            other.env("TASKLOCK_URL", url).run().expect_code(0);
            let ended = run.wait();
            ended.expect_signal(Signal::SIGTERM).expect_in_stderr(text);
        }
        // They work at the same time, and one of them cleans up.
        let steps = "tasklock acquire job --while $$ || exit
            sleep 1000 & bash -c 'trap \"sleep 0.5; echo clean; exit\" TERM; echo ready; sleep 1001 & wait' & wait; :";
        let traps = "trap 'exit 143' TERM; trap 'tasklock release job --exit-code $?' EXIT";
        for first in ["", traps] {
            let run = start(&format!("{first}\n{steps}"), url);
            sleep(Duration::from_millis(300));
            ask("unlock job", url).run().expect_code(0);
            wait_until!(is_free(url));
            assert_eq!(run.stdout(), "ready\nclean\n", "{first}");
            assert_eq!(run.wait().survivors(), [0; 0], "{first}");
        }
        let limited =
            "tasklock acquire job --while $$ --max-runtime 1s || exit; echo ready; sleep 1000; :";
        let ended = start(limited, url).wait();
        ended
            .expect_signal(Signal::SIGTERM)
            .expect_in_stderr("ran longer than --max-runtime 1s");
        wait_until!(is_free(url));
        last_run(url).expect_in_stdout("last run: timed out");
    });
}

#[test]
fn messages_and_the_output_of_the_script_share_a_log() {
    on_both(|url| {
        for redirection in [
            "exec >log 2>&1",
            "exec >>log 2>&1",
            "exec > >(tee log) 2>&1",
        ] {
            if redirection.contains("tee") && !Right::OpenFilesOfOthers.is_given() {
                continue;
            }
            let scratch = Scratch::new();
            let steps = format!(
                "cd {}; {redirection}
                tasklock acquire job --while $$ --on-lost continue || exit
                echo ready; until grep -qs ' keeps running ' log; do sleep 0.01; done; echo after",
                scratch.path().display()
            );
            let text = format!("tasklock() {{ {TASKLOCK} \"$@\"; }}\n{steps}");
            let run = Cmd::new("bash")
                .args(["-c", &text])
                .env("TASKLOCK_URL", url);
            let run = run.start();
            wait_until!(scratch.read("log").contains("ready"));
            ask("unlock --force job", url).run().expect_code(0);
            let ended = run.wait();
            ended.expect_code(0);
            // tee may write later.
            wait_until!(scratch.read("log").ends_with("after\n"));
            let log = scratch.read("log");
            let lines: Vec<_> = log.lines().collect();
            assert!(
                lines[0] == "ready" && lines[1].starts_with("tasklock: lost \"job\""),
                "{log}"
            );
        }
    });
}

#[test]
fn the_end_of_a_script_is_recorded_after_a_short_outage() {
    let (server, scratch) = (Server::start(), Scratch::new());
    let mut gate = scratch.gate("go");
    let steps = format!(
        "tasklock acquire job --while $$ || exit 9; echo ready; read line <{}
        tasklock release job --exit-code 0 --store-timeout 1s; echo $?",
        gate.path().display()
    );
    let run = start(&steps, &server.url());
    server.freeze();
    gate.send("go");
    sleep(Duration::from_secs(3));
    server.thaw();
    run.wait().expect_code(0).expect_exact_stdout("ready\n0\n");
    last_run(&server.url())
        .expect_code(0)
        .expect_in_stdout("last run: ok");
}

#[test]
fn a_lock_that_is_taken_back_after_a_restart_without_data_was_never_lost() {
    let (server, scratch) = (Server::start(), Scratch::new());
    let check = |gate: &str| {
        let gate = scratch.file(gate).display().to_string();
        format!("echo ready; read _ <{gate}; {TASKLOCK} check")
    };
    let script = "tasklock acquire job --while $$ || exit";
    let script = format!("{script}; {} job && tasklock release job", check("script"));
    let run = format!("tasklock --name other sh -c '{}'", check("run"));
    let gates = ["script", "run"].map(|name| scratch.gate(name));
    let runs = [script, run].map(|text| start(&text, &server.url()));
    server.kill();
    // By now, they try to reach it only once a second.
    sleep(Duration::from_secs(2));
    server.start_again();
    gates.into_iter().for_each(|mut gate| gate.open());
    for run in runs {
        run.wait().expect_code(0);
    }
}

#[test]
fn with_on_lost_continue_a_lost_lock_is_only_reported() {
    on_both(|url| {
        let scratch = Scratch::new();
        let gate = scratch.gate("go");
        let steps = format!(
            "tasklock acquire job --while $$ --on-lost continue || exit; echo ready
            read line <{}
            tasklock check job; echo $?
            tasklock release job; echo $?",
            gate.path().display()
        );
        let mut run = start(&steps, url);
        ask("unlock --force job", url).run().expect_code(0);
        run.wait_for_stderr("keeps running (--on-lost continue)");
        let mut gate = gate;
        gate.send("go");
        run.wait()
            .expect_code(0)
            .expect_exact_stdout("ready\n79\n79\n");
    });
}

#[test]
fn a_run_below_the_script_does_not_wait_for_itself() {
    on_both(|url| {
        let steps = "tasklock acquire job --while $$ || exit
            tasklock --name job true; echo $?
            tasklock --name job --wait 1m true; echo $?
            tasklock acquire job --while $$; echo $?
            tasklock --name other true; echo $?";
        let run = script(steps, url);
        run.expect_code(0)
            .expect_exact_stdout("64\n64\n64\n0\n")
            .expect_in_stderr("deadlock: a parent tasklock or script already holds");
    });
}

#[test]
fn a_signal_ends_the_wait_for_the_lock() {
    on_both(|url| {
        let holder = start(
            "tasklock acquire job --while $$ || exit; echo ready; sleep 1000",
            url,
        );
        for signal in [Signal::SIGTERM, Signal::SIGINT, Signal::SIGKILL] {
            let words = format!("acquire job --while {} --wait forever", std::process::id());
            let mut waiter = ask(&words, url).start();
            waiter.wait_for_stderr("waiting for \"job\"");
            waiter.signal(signal);
            let ended = waiter.wait();
            ended.expect_signal(signal);
            wait_until!(ended.survivors().is_empty());
        }
        let script = format!("{TASKLOCK} acquire job --while $$ --wait forever; :");
        let script = Cmd::new("sh")
            .args(["-c", &script])
            .env("TASKLOCK_URL", url);
        let mut script = script.start();
        script.wait_for_stderr("waiting for \"job\"");
        script.signal(Signal::SIGKILL);
        let ended = script.wait();
        wait_until!(ended.survivors().is_empty());
        drop(holder);
    });
}

/// A CI runner starts the steps of a job in threads, which may end before the steps.
#[test]
fn a_thread_that_ends_does_not_end_the_wait() {
    on_both(|url| {
        let holder = start(
            "tasklock acquire job --while $$ || exit; echo ready; sleep 1000",
            url,
        );
        let script = format!(
            "import os, subprocess, threading, time
def start():
    global step
    words = ['acquire', 'job', '--while', str(os.getpid()), '--wait', 'forever']
    step = subprocess.Popen(['{TASKLOCK}', *words])
    time.sleep(1)
thread = threading.Thread(target=start)
thread.start()
thread.join()
time.sleep(0.5)
print(step.poll())
step.terminate()
step.wait()"
        );
        let runner = Cmd::new("python3")
            .args(["-c", &script])
            .env("TASKLOCK_URL", url);
        runner.run().expect_code(0).expect_exact_stdout("None\n");
        drop(holder);
    });
}

#[test]
fn a_killed_helper_leaves_the_lock_until_its_lease_ends() {
    let server = Server::start();
    let run = start(
        "tasklock acquire job --while $$ || exit; echo ready; sleep 1000; :",
        &server.url(),
    );
    process::send(helper(&run), Signal::SIGKILL);
    let status = ask("status job", &server.url()).run();
    status.expect_code(75).expect_in_stdout("held by ");
    assert!(!has_ended(run.pid()));
}

#[test]
fn the_helper_belongs_to_nobody_else() {
    needs!(LinuxHost);
    let server = Server::start();
    let run = start(
        "tasklock acquire job --while $$ || exit; echo ready; sleep 1000; :",
        &server.url(),
    );
    let helper = helper(&run);
    let link = |file: &str| fs::read_link(format!("/proc/{helper}/{file}")).unwrap();
    assert_eq!(link("cwd").to_str(), Some("/"));
    // Standard error is a file here, for which nothing waits.
    for descriptor in 0..=1 {
        assert_eq!(
            link(&format!("fd/{descriptor}")).to_str(),
            Some("/dev/null")
        );
    }
    assert_eq!(process::group(helper), Some(helper));
    assert!(with_environment("HOME=/nowhere").is_empty());
}

/// As in a job of GitHub Actions with `container:`, whose steps are no children of PID 1.
#[test]
fn a_lock_lasts_as_long_as_a_container() {
    needs!(HiddenProcesses, Root, Namespaces);
    let server = Server::start();
    let container = Cmd::new("sleep")
        .arg("1000")
        .under(process::pid_one())
        .start();
    let first = first_process(&container);
    let step = |script: &str| {
        let enter = [
            "--target",
            &first.to_string(),
            "--pid",
            "--mount",
            "--",
            "sh",
            "-c",
        ];
        let step = Cmd::new("nsenter").args(enter);
        step.arg(script.replace("tasklock", TASKLOCK))
            .env("TASKLOCK_URL", server.url())
    };
    let lock = step("tasklock acquire job --while 1 --kill-after 1s").run();
    lock.expect_code(0).expect_silent();
    step("tasklock check job")
        .run()
        .expect_code(0)
        .expect_silent();
    let deployment = step("echo ready; sleep 1000").start();
    wait_until!(deployment.stdout() == "ready\n");
    run("unlock job", &server).expect_code(0);
    assert_ne!(deployment.wait().code, Some(0));
    assert!(!has_ended(first));
    step("tasklock check job").run().expect_code(79);
}

/// The kernel protects it from signals that it does not handle.
#[test]
fn a_lock_lasts_as_long_as_the_work_of_pid_1() {
    needs!(HiddenProcesses, Namespaces);
    on_both(|url| {
        let steps = format!(
            "{TASKLOCK} acquire job --while $$ --kill-after 100ms || exit; echo ready; exec sleep 1000"
        );
        let container = Cmd::new("sh").args(["-c", &steps]).env("TASKLOCK_URL", url);
        let mut container = container.under(process::pid_one()).start();
        wait_until!(container.stdout() == "ready\n");
        let unlock = ask("unlock job", url).start();
        container.wait_for_stderr("survived SIGKILL");
        let next = Cmd::lock("job", url).arg("true").run();
        next.expect_code(75);
        drop(unlock);
    });
}

#[test]
fn a_process_that_cannot_be_seen_is_refused() {
    needs!(HiddenProcesses, Namespaces);
    let server = Server::start();
    // /proc is that of another pid namespace.
    let refused = ask("acquire job --while 1", &server.url()).under([
        "unshare",
        "--map-root-user",
        "--pid",
        "--fork",
    ]);
    refused
        .run()
        .expect_code(71)
        .expect_in_stderr("--while needs /proc");
    assert!(is_free(&server.url()));
}

#[test]
fn what_cannot_be_held_is_refused_in_one_line() {
    let server = Server::start();
    let other = if nix::unistd::Uid::effective().is_root() {
        "0"
    } else {
        "1"
    };
    for (words, code, text) in [
        (
            "acquire job --while 999999999",
            64,
            "there is no such process",
        ),
        (&*format!("acquire job --while {other}"), 64, "process"),
        ("acquire job --while=-1", 64, "--while"),
        ("acquire job --while", 64, "--while"),
        ("acquire job --while x", 64, "--while"),
        ("acquire job --while 1 --ttl 5m", 64, "--while"),
        ("acquire job --while 1 --token 12345678", 64, "--while"),
        ("acquire job --ttl 5m --max-runtime 1h", 64, "--max-runtime"),
        ("release job", 79, "tasklock acquire job --while $$"),
    ] {
        let refused = ask(words, &server.url()).run();
        refused
            .expect_code(code)
            .expect_exact_stdout("")
            .expect_in_stderr(text);
        assert_eq!(refused.stderr.lines().count(), 1, "{refused}");
    }
    let line = format!("exec {TASKLOCK} acquire job --while $$");
    let replaced = Cmd::new("sh")
        .args(["-c", &line])
        .env("TASKLOCK_URL", server.url());
    replaced
        .run()
        .expect_code(64)
        .expect_in_stderr("remove exec");
    assert!(is_free(&server.url()));
}

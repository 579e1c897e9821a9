//! The processes of a script that has called `tasklock acquire --while`.

use std::time::Duration;

use nix::sys::signal::Signal;

use super::cancellation::{on_both, waiter};
use super::{Bench, NAME, wait_until_heard};
use crate::support::process::{self, alive, freeze, send, thaw};
use crate::support::rights::needs;
use crate::support::{Cmd, Job, Running, TASKLOCK, some_within, wait_for_some};

fn script(bench: &Bench, text: &str) -> Cmd {
    let text = format!("tasklock() {{ {TASKLOCK} \"$@\"; }}\n{text}");
    let shell = Cmd::new("bash").args(["-c", &text]);
    shell
        .env("TASKLOCK_URL", &bench.url)
        .directory(bench.scratch.path())
}

fn holder_of(script: &Running) -> i32 {
    let is_holder = |&pid: &i32| process::title(pid).starts_with("lock-holder");
    wait_for_some!(script.processes().into_iter().find(is_holder))
}

/// Any signal makes the holder look at the script's children, before it takes the next signal.
fn show_children_to_holder(script: &Running) {
    let holder = holder_of(script);
    for _ in 0..3 {
        send(holder, Signal::SIGWINCH);
        wait_until_heard(holder);
    }
}

#[test]
fn a_step_is_stopped_if_a_trap_exits_in_the_middle_of_it() {
    needs!(LinuxHost);
    let bench = Bench::new();
    let text = "tasklock acquire job --while $$ || exit; trap 'exit 1' TERM
        read _ < <(sh -c 'echo $$ > pid; exec sleep 1000')";
    let run = script(&bench, text).start();
    let step = bench.child();
    show_children_to_holder(&run);

    run.signal(Signal::SIGTERM);

    let next = bench.tasklock().args(["--wait", "30s", "true"]);
    next.run().expect_code(0);
    assert!(!alive(step));
}

#[test]
fn a_step_that_the_holder_has_never_seen_keeps_the_lock_but_gets_no_signal() {
    on_both(|bench| {
        let step = "echo $$ > pid; until [ -e end ]; do sleep 0.02; done; echo x > done";
        bench.scratch.write("step", step);
        let text = "tasklock acquire job --while $$ || exit; echo > acquired
            while [ ! -e go ]; do :; done; sh step; :";
        let run = script(bench, text).start();
        bench.scratch.wait_for_line("acquired");
        let holder = holder_of(&run);
        let mut next = waiter(bench);

        freeze(holder);
        bench.scratch.write("go", "");
        let step = bench.child();
        run.signal(Signal::SIGKILL);
        let _killed = run.wait();
        thaw(holder);

        // The holder needs two polls to release the lock by mistake.
        let too_early = some_within(Duration::from_millis(500), || {
            (!next.is_running()).then_some(())
        });
        assert!(too_early.is_none() && alive(step));
        bench.let_end();
        next.wait().expect_code(0);
        assert_eq!(bench.scratch.read("seen"), "x\n");
    });
}

#[test]
fn a_held_lock_is_reported_although_sigchld_is_ignored() {
    let bench = Bench::new();
    let _holder = Job::start(bench.tasklock().arg("--"));

    let acquire =
        Cmd::tasklock().args(["acquire", NAME, "--while", &std::process::id().to_string()]);
    let acquire = acquire.url(&bench.url).ignoring(Signal::SIGCHLD);

    acquire.run().expect_code(75);
}

#[test]
fn a_process_that_reuses_the_id_of_the_script_is_not_watched() {
    needs!(Namespaces, Subreaper);
    let bench = Bench::new();
    let holder = Job::start(bench.tasklock().arg("--"));
    // Start times have a resolution of 10 ms.
    let text = "sleep 1000 & watched=$!
        tasklock acquire job --while $watched --wait 1m 2> log & acquire=$!
        until grep -q waiting log; do sleep 0.02; done
        kill $watched; wait $watched; sleep 0.05
        echo $((watched - 1)) > /proc/sys/kernel/ns_last_pid
        sleep 1000 & echo $(($! - watched)) > reused
        wait $acquire
        tasklock --name job --wait 20s true";
    let run = script(&bench, text).under(process::pid_one()).start();

    assert_eq!(bench.scratch.wait_for_line("reused"), "0");
    holder.succeed();

    run.wait().expect_code(0);
}

/// Without the exit status, the service looks just like a step of a script that was killed.
#[test]
fn a_service_from_the_last_moment_of_a_script_keeps_the_lock_only_for_a_while() {
    needs!(LinuxHost);
    let bench = Bench::new();
    let text = "tasklock acquire job --kill-after 300ms --while $$ || exit; echo > acquired
        while [ ! -e go ]; do :; done
        perl -e 'exit if fork; exec qw(sh -c), q(echo $$ > pid; exec sleep 1000)'; exit 0";
    let run = script(&bench, text)
        .under([&bench.scratch.compile("without"), "pidfd"])
        .start();
    bench.scratch.wait_for_line("acquired");
    let holder = holder_of(&run);

    freeze(holder);
    bench.scratch.write("go", "");
    let _finished = run.wait();
    thaw(holder);

    bench
        .tasklock()
        .args(["--wait", "30s", "true"])
        .run()
        .expect_code(0);
    assert!(alive(bench.child()));
}

/// Such a service no longer shows that it was started with `&`.
#[test]
fn a_service_that_handles_sigint_outlives_its_script() {
    needs!(Subreaper);
    for (prefix, ending) in [("setsid", "kill -KILL $$"), ("", "exit 0")] {
        let mut bench = Bench::new();
        let text = format!(
            "tasklock acquire job --while $$ || exit
            {prefix} perl -e '$SIG{{INT}} = sub {{}}; `echo $$ > pid`; sleep 1000' &
            read _ < gate; {ending}"
        );
        let run = script(&bench, &text).start();
        let service = bench.child();

        show_children_to_holder(&run);
        // The script stays a zombie until the end of the test, so any kernel has its exit status.
        bench.gate.open();

        let next = bench.tasklock().args(["--wait", "30s", "true"]);
        next.run().expect_code(0);
        assert!(alive(service), "{ending}");
    }
}

#[test]
fn release_resumes_a_stopped_holder() {
    let mut bench = Bench::new();
    let text = "tasklock acquire job --while $$ || exit; echo > acquired
        read _ < gate; tasklock release job; exit $?";
    let run = script(&bench, text).start();
    bench.scratch.wait_for_line("acquired");

    freeze(holder_of(&run));
    bench.gate.open();

    run.wait().expect_code(0);
    bench.expect_free();
}

//! Helper processes that die, are stopped or can't be started, and errors in the event loop. The job
//! never runs without its lock, and the run never hangs.

use nix::sys::signal::Signal::{SIGKILL, SIGSTOP, SIGTERM, SIGWINCH};

use super::cancellation::{SCRIPT, on_both};
use super::{Bench, NOTE_SIGNALS};
use crate::run::wait_for_refresh;
use crate::support::process::{self, alive, has_ended, helpers_of, send};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::{Cmd, Job, Running, wait_for_some, wait_until};

/// Waits until the process `run` has a helper whose name is `name`.
fn helper(run: i32, name: &str) -> i32 {
    let has_name = |&pid: &i32| process::name(pid).as_deref() == Some(name);
    wait_for_some!(helpers_of(run).into_iter().find(has_name))
}

#[test]
fn a_guard_that_dies_during_the_wait_is_replaced() {
    on_both(|bench| {
        let holder = Job::start(bench.tasklock().arg("--"));
        let run = bench.tasklock().args(["--ttl", "10m", "--wait", "1m"]);
        let mut run = run.sh("sleep 1000 & echo $! > pid; wait").start();
        run.wait_for_stderr("waiting");

        let guard = helpers_of(run.pid())[0];
        send(guard, SIGKILL);
        wait_until!(has_ended(guard));
        holder.succeed();
        let step = bench.child();
        run.wait_for_stderr("lock-guard has died; a new one has taken its place");
        run.signal(SIGKILL);

        let next = bench.tasklock().args(["--wait", "30s", "--", "true"]);
        next.run().expect_code(0);
        assert!(!alive(step));
    });
}

#[test]
fn a_stopped_helper_does_not_hang_the_run() {
    let mut bench = Bench::new();
    let run = bench
        .tasklock()
        .args(["--output-on-failure", "--record-last-line"]);
    // The output is larger than the pipe, so the command depends on the output reader.
    let script = "echo $$ > pid; read _ < gate; head -c 3000000 /dev/zero >&2; exit 7";
    let run = run.sh(script).start();
    bench.child();

    for helper in helpers_of(run.pid()) {
        send(helper, SIGSTOP);
    }
    bench.gate.open();

    run.wait().expect_code(7);
    bench.expect_free();
}

#[test]
fn an_output_reader_that_dies_during_the_wait_is_done_without() {
    let bench = Bench::new();
    let holder = Job::start(bench.tasklock().arg("--"));
    let run = bench
        .tasklock()
        .args(["--output-on-failure", "--wait", "1m"]);
    let mut run = run.sh("echo unhidden >&2").start();
    run.wait_for_stderr("waiting");

    let reader = helper(run.pid(), "lock-output");
    send(reader, SIGKILL);
    wait_until!(has_ended(reader));
    holder.succeed();

    run.wait().expect_code(0).expect_in_stderr("unhidden");
}

#[test]
fn an_output_reader_that_dies_during_the_job_is_reported() {
    let mut bench = Bench::new();
    let run = bench.tasklock().args(["-q", "--record-last-line"]);
    let mut run = run.sh("echo $$ > pid; read _ < gate; exit 7").start();
    bench.child();

    send(helper(run.pid(), "lock-output"), SIGKILL);
    run.wait_for_stderr("lock-output");
    bench.gate.open();

    run.wait().expect_code(7);
    bench.expect_free();
}

#[test]
fn a_signal_gets_through_although_the_witness_is_dead_or_stopped() {
    for signal in [SIGKILL, SIGSTOP] {
        let bench = Bench::new();
        let mut terminal = bench.tasklock().sh(NOTE_SIGNALS).on_terminal();
        bench.child();

        send(helper(terminal.pid(), "lock-guard"), signal);
        send(terminal.pid(), SIGTERM);

        bench.wait_for_signals(1);
        bench.let_end();
        assert_eq!(terminal.wait().code(), Some(0));
        assert_eq!(bench.got(), ["TERM"]);
    }
}

#[test]
fn with_few_descriptors_the_command_runs_or_the_error_is_explained() {
    needs!(LinuxHost);
    on_both(|bench| {
        let options = [&[][..], &["--record-last-line"]];
        for (limit, options) in (6..26).flat_map(|limit| options.map(|option| (limit, option))) {
            let name = format!("job{limit}-{}", options.len());
            let run = Cmd::lock(&name, &bench.url).args(options);
            let run = run
                .sh("exit 7")
                .under(["prlimit".to_owned(), format!("--nofile={limit}")]);
            let run = run.run();

            let is_explained = run.code.is_some() && run.stderr.contains("oo many open files");
            assert!(run.code == Some(7) || is_explained, "{limit}: {run}");
        }
    });
}

/// poll(2) fails if it is given more descriptors than the limit allows.
#[test]
fn an_error_in_the_event_loop_kills_the_job_unless_it_may_run_without_the_lock() {
    needs!(LinuxHost);
    for on_lost in ["stop", "continue"] {
        on_both(|bench| {
            let run = bench
                .tasklock()
                .args(["-q", "--ttl", "10m", "--on-lost", on_lost]);
            let run = run.sh("setsid sleep 1000 & echo $! > pid; wait").start();
            let daemon = bench.child();

            let limit = ["--nofile=1".to_owned(), format!("--pid={}", run.pid())];
            Cmd::new("prlimit").args(limit).run().expect_code(0);
            run.signal(SIGWINCH);

            let run = run.wait();
            run.expect_code(71)
                .expect_in_stderr("cannot wait for events");
            if on_lost == "stop" {
                let next = bench.tasklock().args(["--wait", "30s", "--", "true"]);
                next.run().expect_code(0);
            }
            assert_eq!(alive(daemon), on_lost == "continue", "{run}");
        });
    }
}

/// Starts a run whose guard hangs after it has created the command's process, until `go` exists.
fn start_with_hanging_guard(bench: &Bench) -> (Running, i32) {
    let run = bench.tasklock().args(["--ttl", "6s", "--foreground"]);
    let run = run
        .sh("echo ran")
        .under([bench.scratch.compile("late")])
        .start();
    bench.scratch.wait_for_line("delayed");

    let is_tasklock = |&pid: &i32| process::name(pid).as_deref() == Some("tasklock");
    let tasklock = run.processes().into_iter().find(is_tasklock).unwrap();
    (run, tasklock)
}

#[test]
fn the_lease_is_renewed_while_the_guard_hangs() {
    needs!(LinuxHost, Subreaper);
    let server = Server::start();
    let bench = Bench::on(server.url());
    let (run, _) = start_with_hanging_guard(&bench);

    wait_for_refresh(&server);
    bench.scratch.write("go", "");

    run.wait().expect_code(0).expect_exact_stdout("ran\n");
}

#[test]
fn a_signal_cancels_a_run_whose_guard_hangs() {
    needs!(LinuxHost, Subreaper);
    on_both(|bench| {
        let (run, tasklock) = start_with_hanging_guard(bench);

        send(tasklock, SIGTERM);
        wait_until!(has_ended(tasklock));
        bench.scratch.write("go", "");

        run.wait().expect_exact_stdout("");
        bench.expect_free();
    });
}

#[test]
fn the_debug_log_follows_a_signal_from_its_arrival_to_the_release() {
    let bench = Bench::new();
    let run = bench.tasklock().arg("-vv").sh(SCRIPT);
    let mut run = run.start();
    let work = bench.child();
    let guard = helpers_of(run.pid())[0];

    run.signal(SIGTERM);
    run.wait_for_stderr(&format!("keeping the lock for pid {work} "));
    bench.let_end();

    run.wait()
        .expect_in_stderr(&format!(" as pid {guard}\n"))
        .expect_in_stderr("received TERM from ")
        .expect_in_stderr("sent TERM to pid ");
}

//! make and npm pass SIGTERM only to a script's shell, so tasklock signals the script's current step.

use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal::SIGTERM;
use rstest::rstest;

use super::fixtures::{let_job_finish, logged_signals};
use crate::support::rights::{needs, needs_tools};
use crate::support::{Host, LockFiles, Scratch};

const MAKEFILE: &str = "
direct:\n\t./script
recursive:\n\t$(MAKE) direct
through-a-shell:\n\tcd . && $(MAKE) direct && touch next-line
";

/// Runs `command` until the script's `step` has started, and cancels it. Expects that the script runs
/// its trap once and undisturbed, and never its next line.
fn expect_clean_cancellation(command: &str, step: &str) {
    let host = Host::new(LockFiles);
    let script = format!(
        "#!/bin/bash
        sleep 1000 & tunnel=$!
        trap 'echo TERM >> signals; sleep 1 && kill $tunnel && touch cleaned; exit 143' TERM
        {step}
        touch next-line"
    );
    host.work.program("script", script);
    host.work
        .write("step", "sleep 0.2; echo $$ > pid; exec sleep 1000");
    host.work.write("Makefile", MAKEFILE);
    host.work
        .write("package.json", r#"{"scripts": {"db/dump": "./script"}}"#);
    let run = host.tasklock(&format!("--name job -- {command}")).start();
    host.work.wait_for_pid("pid");

    run.signal(SIGTERM);

    let finished = run.wait();
    assert_eq!(logged_signals(&host), ["TERM"]);
    assert!(host.work.file("cleaned").exists(), "{finished}");
    assert!(!host.work.file("next-line").exists());
}

#[rstest]
#[ignore = "slow"]
fn a_script_under_make_runs_its_trap(
    #[values("direct", "recursive", "through-a-shell")] target: &str,
    #[values("sh step", "(sh step; touch next-line)", "sh step & wait")] step: &str,
) {
    needs_tools!("make");
    expect_clean_cancellation(&format!("make {target}"), step);
}

#[rstest]
#[ignore = "slow"]
fn a_script_under_npm_runs_its_trap(#[values("sh", "bash")] shell: &str) {
    needs!(LinuxHost);
    needs_tools!("npm", "node");
    let npm = format!("npm --offline --no-update-notifier --script-shell {shell} run db/dump");
    expect_clean_cancellation(&npm, "sh step");
}

/// Like Celery, the program handles SIGTERM by letting its script finish.
#[rstest]
#[ignore = "slow"]
fn the_script_of_another_program_gets_no_signal(#[values("perl worker", "make -s")] command: &str) {
    needs_tools!("make");
    let host = Host::new(LockFiles);
    host.work.write("Makefile", "all:\n\tperl worker\n");
    host.work.write(
        "worker",
        "$SIG{TERM} = sub {}; exec 'sh step && echo finished' unless fork; wait",
    );
    host.work.write(
        "step",
        "echo $$ > pid; until [ -e end ]; do sleep 0.02; done",
    );
    let mut run = host
        .tasklock(&format!("--name job -vv -- {command}"))
        .start();
    host.work.wait_for_pid("pid");

    run.signal(SIGTERM);
    run.wait_for_stderr("sent TERM");
    // Give tasklock time to signal the step by mistake.
    thread::sleep(Duration::from_secs(1));
    let_job_finish(&host);

    run.wait().expect_exact_stdout("finished\n");
}

/// make under another name passes SIGTERM on as these task runners do.
#[rstest]
#[ignore = "slow"]
fn the_other_task_runners_are_known_by_name(#[values("just", "pixi", "micromamba")] name: &str) {
    needs_tools!("make");
    let tools = Scratch::new();
    let runner = tools.program("runner", format!("#!/bin/bash\nexec -a {name} make"));
    expect_clean_cancellation(runner.to_str().unwrap(), "sh step");
}

/// Cancels a script under make, whose `step` runs a worker that handles SIGINT and SIGTERM.
fn expect_one_signal_for_worker(step: &str, input: &str) {
    let host = Host::new(LockFiles);
    host.work.write("Makefile", MAKEFILE);
    let script = format!("#!/bin/bash\ntrap 'kill $!; wait; exit 143' TERM\n{step}");
    host.work.program("script", script);
    host.work.write(
        "worker",
        r#"$| = 1;
        $SIG{INT} = $SIG{TERM} = sub { print "signal\n"; $stop = 1 };
        $SIG{QUIT} = 'DEFAULT' if $ARGV[0] eq 'like-node';
        print "ready\n";
        select undef, undef, undef, 0.05 until $stop;
        sleep 1"#,
    );
    let mut run = host
        .shell(&format!("exec tasklock --name job -- make -s <{input}"))
        .start();
    run.wait_for_stdout("ready");

    run.signal(SIGTERM);

    run.wait().expect_exact_stdout("ready\nsignal\n");
}

#[rstest]
#[ignore = "slow"]
fn a_step_gets_one_signal_in_the_background_and_in_the_foreground(
    #[values("perl worker & wait", "perl worker", "perl worker like-node")] step: &str,
    #[values("/dev/null", "Makefile")] input: &str,
) {
    needs_tools!("make");
    expect_one_signal_for_worker(step, input);
}

#[test]
#[ignore = "slow"]
fn a_background_step_that_resets_its_signals_is_known_by_its_input() {
    needs!(OpenFilesOfOthers);
    needs_tools!("make");
    expect_one_signal_for_worker("perl worker like-node & wait", "Makefile");
}

#[test]
#[ignore = "slow"]
fn a_foreground_step_that_reads_dev_null_gets_its_signal_in_the_end() {
    needs_tools!("make");
    expect_one_signal_for_worker("perl worker </dev/null", "Makefile");
}

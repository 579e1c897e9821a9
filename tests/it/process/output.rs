//! `--output-on-failure`: the output of the command is shown only if it fails.

use std::fs;
use std::time::Duration;

use nix::sys::signal::Signal;

use super::{Bench, NAME};
use crate::support::process::{self, alive};
use crate::support::rights::needs;
use crate::support::{Cmd, Finished, wait_for_some, wait_until};

const OPTION: &str = "--output-on-failure";

/// Standard output and standard error go to the same place, as with cron.
fn under_cron(run: Cmd) -> Cmd {
    run.under(["sh", "-c", "exec \"$@\" 2>&1", "sh"])
}

/// The process that reads the output.
fn reader(processes: Vec<i32>) -> Option<i32> {
    processes
        .into_iter()
        .find(|&pid| process::name(pid).as_deref() == Some("lock-output"))
}

/// The message of `--print-failure` without its time, and what follows.
#[track_caller]
fn mail(run: &Finished) -> (&str, &str) {
    let (message, output) = run
        .stdout
        .split_once('\n')
        .unwrap_or_else(|| panic!("{run}"));
    (message.split(" after ").next().unwrap(), output)
}

#[test]
fn the_output_is_shown_in_order_if_the_command_fails() {
    let bench = Bench::new();
    let script = "echo 1; echo 2 >&2; echo 3;";
    for (words, end, message) in [
        ("", "exit 3", "exit 3"),
        ("-q", "kill -9 $$", "killed by KILL"),
        ("-q --max-runtime 0.5", "exec sleep 1000", "timed out"),
        ("-q --on-lost continue", "exit 3", "exit 3"),
    ] {
        let run = bench.tasklock().arg(OPTION).args(words.split_whitespace());
        let run = under_cron(run.sh(&format!("{script} {end}"))).run();
        let shown = run
            .stdout
            .split_once("tasklock: \"job\" failed: ")
            .unwrap()
            .1;
        assert!(
            shown.starts_with(message) && shown.ends_with("\n1\n2\n3\n"),
            "{run}"
        );
    }
    under_cron(bench.tasklock().arg(OPTION).sh(script))
        .run()
        .expect_exact_stdout("");
    let run = bench.tasklock().args([OPTION, "./missing"]).run();
    run.expect_code(127).expect_in_stderr("missing");
}

#[test]
fn pid_one_shows_it_too() {
    needs!(Namespaces);
    let script = "exec \"$@\" 2>&1";
    let container = process::pid_one().into_iter();
    let container = container.chain(["sh", "-c", script, "sh"].map(str::to_owned));
    let bench = Bench::new();
    let run = bench
        .tasklock()
        .arg(OPTION)
        .sh("echo 1; exit 3")
        .under(container)
        .run();
    run.expect_code(3);
    assert_eq!(mail(&run), ("tasklock: \"job\" failed: exit 3", "1\n"));
}

#[test]
fn a_cancelled_or_lost_run_shows_its_output() {
    for (is_lost, message) in [(false, "killed by TERM"), (true, "lost the lock")] {
        let bench = Bench::new();
        let run = bench
            .tasklock()
            .arg(OPTION)
            .sh("echo begun; echo $$ > pid; exec sleep 1000");
        let run = under_cron(run).start();
        bench.child();
        match is_lost {
            true => drop(Cmd::tasklock().args(["unlock", NAME]).url(&bench.url).run()),
            false => run.signal(Signal::SIGTERM),
        }
        let run = run.wait();
        assert!(
            run.stdout.contains(&format!("failed: {message} after ")),
            "{run}"
        );
        assert!(run.stdout.ends_with("\nbegun\n"), "{run}");
    }
}

#[test]
fn scripts_print_as_under_cron() {
    for (script, printed) in [
        // tee ends after the script.
        (
            "exec > >(sleep 0.1; tee -a log) 2>&1; echo 1; echo 2",
            "1\n2\n",
        ),
        (
            "echo 1; echo 2 > /dev/stderr; echo 3 > /dev/stdout",
            "1\n2\n3\n",
        ),
        (
            "ulimit -f 0; printf '%2000s\\n' 1",
            &format!("{:>2000}\n", 1),
        ),
    ] {
        let bench = Bench::new();
        let run = bench.tasklock().arg(OPTION);
        let run = run.args(["--", "bash", "-c", &format!("{script}; exit 3")]);
        assert_eq!(mail(&under_cron(run).run()).1, printed, "{script}");
    }
}

#[test]
fn what_another_program_or_a_person_reads_is_shown_at_once() {
    let bench = Bench::new();
    let run = bench
        .tasklock()
        .arg(OPTION)
        .sh("echo data; echo progress >&2");
    run.clone()
        .run()
        .expect_exact_stdout("data\n")
        .expect_silent();
    run.on_terminal().wait_for("progress");
}

#[test]
fn only_the_ends_of_a_long_output_are_kept() {
    needs!(LinuxHost);
    let mut bench = Bench::new();
    let script = "seq 2500000; echo $$ > pid; read _ < gate; exit 3"; // 19 MB
    let run = under_cron(bench.tasklock().arg(OPTION).sh(script)).start();
    bench.child();
    let status = format!("/proc/{}/status", reader(run.processes()).unwrap());
    let status = fs::read_to_string(status).unwrap();
    let memory = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"))
        .unwrap();
    let memory: u32 = memory.trim().trim_end_matches(" kB").parse().unwrap();
    assert!(memory < 10_000, "{memory} kB");
    bench.gate.open();
    let run = run.wait();
    let (message, output) = mail(&run);
    assert_eq!(message, "tasklock: \"job\" failed: exit 3");
    assert!(output.starts_with("1\n2\n3\n"), "{message}");
    assert!(output.contains("\ntasklock: 17359 KiB of the output are missing here\n"));
    assert!(output.ends_with("\n2499999\n2500000\n"));
    assert!(output.len() < 1_200_000);
}

#[test]
fn neither_side_waits_for_the_other() {
    needs!(LinuxHost);
    let mut bench = Bench::new();
    let _pipe = bench.scratch.gate("pipe");
    let script = "echo $$ > pid; read _ < gate; seq 100000; echo > printed; exit 3";
    let run = bench.tasklock().arg(OPTION).sh(script);
    let run = run
        .under(["sh", "-c", "exec \"$@\" > pipe 2>&1", "sh"])
        .start();
    bench.child();
    process::freeze(run.pid());
    bench.gate.open();
    bench.scratch.wait_for_line("printed");
    process::thaw(run.pid());
    // Nobody reads what tasklock shows.
    wait_until!({
        Cmd::tasklock()
            .args(["status", NAME])
            .url(&bench.url)
            .run()
            .code
            == Some(0)
    });
    // Until tasklock has read the reply to its release, SIGTERM only hurries that release. The output
    // starts after that reply.
    let first_line = Cmd::new("grep")
        .args(["-qx", "1"])
        .arg(bench.scratch.file("pipe"));
    first_line.run().expect_code(0);
    run.signal(Signal::SIGTERM);
    run.wait().expect_signal(Signal::SIGTERM);
}

/// cron waits until all have closed its pipe.
#[test]
fn a_service_can_print_on_and_cron_does_not_wait_for_it() {
    for end in ["exit 3", "exit 0"] {
        let mut bench = Bench::new();
        let service = "(echo $$ > pid; echo begun; read _ < gate; echo 1 && echo 2 && echo 3 > printed; read _ < gate) &
            until [ -s pid ]; do sleep 0.02; done;";
        let run = bench.tasklock().arg(OPTION).sh(&format!("{service} {end}"));
        let run = run.under(["sh", "-c", "\"$@\" 2>&1 | cat", "sh"]).run();
        assert_eq!(run.stdout.ends_with("\nbegun\n"), end == "exit 3", "{run}");
        bench.expect_free();
        let reader = reader(run.survivors()).unwrap();
        bench.gate.open();
        bench.scratch.wait_for_line("printed");
        assert!(alive(reader));
        bench.gate.open();
        process::wait_for_end(reader);
    }
}

#[test]
fn the_output_is_shown_even_if_tasklock_is_killed() {
    for on_lost in ["stop", "continue"] {
        let mut bench = Bench::new();
        let run = bench.tasklock().args([OPTION, "--on-lost", on_lost]);
        let run = run.sh("echo 1; echo $$ > pid; read _ < gate; echo 2; read _ < gate");
        let run = under_cron(run).start();
        let child = bench.child();
        run.signal(Signal::SIGKILL);
        let run = run.wait();
        run.expect_signal(Signal::SIGKILL);
        let printed = if on_lost == "stop" { "1\n" } else { "1\n2\n" };
        match on_lost {
            "stop" => process::wait_for_end(child),
            _ => (0..2).for_each(|_| bench.gate.open()),
        }
        let shown = wait_for_some!(Some(run.stdout_now()).filter(|text| text.ends_with(printed)));
        assert_eq!(
            shown,
            format!("tasklock: \"job\" failed: tasklock was killed\n{printed}")
        );
    }
}

/// The service prints later than the job, whose own last words say why it failed.
#[test]
fn what_a_service_prints_after_a_failure_is_not_shown() {
    let bench = Bench::new();
    let script = "(sleep 0.3; while echo service; do sleep 0.1; done) & echo 'disk full'; exit 1";
    for words in [&[OPTION][..], &[OPTION, "--record-last-line"]] {
        let run = bench.tasklock().args(words).sh(script);
        let run = run.under(["sh", "-c", "\"$@\" 2>&1 | cat", "sh"]).run();
        assert_eq!(mail(&run).1, "disk full\n", "{run}");
        assert!(run.elapsed < Duration::from_secs(20), "{run}");
        for pid in run.survivors() {
            process::send(pid, Signal::SIGKILL);
        }
    }
    let history = Cmd::tasklock()
        .args(["history", "--json", NAME])
        .url(&bench.url)
        .run();
    assert!(
        history.stdout.contains("\"last_line\":\"disk full\""),
        "{history}"
    );
}

#[test]
fn the_last_line_is_recorded_for_all() {
    let bench = Bench::new();
    let script =
        "exec > >(sleep 0.1; tee -a log) 2>&1; echo 1; echo 'no redis://u:hunter2@h'; exit 3";
    for words in [
        &["--record-last-line"][..],
        &["--record-last-line", OPTION],
        &[OPTION],
    ] {
        let run = bench
            .tasklock()
            .args(words)
            .args(["--", "bash", "-c", script]);
        let run = under_cron(run).run();
        let message = if words.contains(&OPTION) {
            "tasklock: "
        } else {
            "1\n"
        };
        assert!(run.stdout.starts_with(message), "{run}");
        assert!(run.stdout.ends_with("1\nno redis://u:hunter2@h\n"), "{run}");
    }
    let run = bench
        .tasklock()
        .arg("--record-last-line")
        .sh("echo data; echo progress >&2")
        .run();
    assert_eq!((&*run.stdout, &*run.stderr), ("data\n", "progress\n"));
    let history = Cmd::tasklock()
        .args(["history", "--json", NAME])
        .url(&bench.url)
        .run()
        .stdout;
    let lines: Vec<&str> = history.split("\"last_line\":").skip(1).collect();
    let expected = [
        "\"no redis://u:…@h\"",
        "\"no redis://u:…@h\"",
        "null",
        "null",
    ];
    assert_eq!(lines.len(), 4);
    for (line, expected) in lines.iter().zip(expected) {
        assert!(line.starts_with(expected), "{history}");
    }
}

#[test]
fn a_full_disk_does_not_kill_a_command_whose_output_is_watched() {
    needs!(LinuxHost);
    let bench = Bench::new();
    let run = bench.tasklock().arg("--record-last-line");
    let run = run.sh("head -c 3000000 /dev/zero >&2 && exit 7");

    let run = run
        .under(["sh", "-c", "exec \"$@\" 2> /dev/full", "sh"])
        .run();

    run.expect_code(7);
}

/// Node.js makes the pipes that it shares with its children non-blocking.
#[test]
fn a_slow_reader_of_a_non_blocking_pipe_gets_all_of_the_output() {
    let pipeline = "perl -MFcntl -e 'fcntl STDERR, F_SETFL, O_NONBLOCK; exec @ARGV' \"$@\" 2>&1 |
        { until [ -e started ]; do sleep 0.02; done; sleep 0.3; grep -c line; }";

    for option in [OPTION, "--record-last-line"] {
        let bench = Bench::new();
        let run = bench.tasklock().arg(option);
        let run = run.sh(": > started; yes line | head -n 100000; exit 1");

        let run = run.under(["sh", "-c", pipeline, "sh"]).run();

        run.expect_exact_stdout("100000\n");
    }
}

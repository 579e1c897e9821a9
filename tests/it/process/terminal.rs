//! At a terminal: keys, job control, hang-ups.

use std::os::unix::process::ExitStatusExt;
use std::thread;
use std::time::Instant;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::{Bench, NOTE_SIGNALS, mask, set_of, wait_until_heard};
use crate::support::process::{self, alive, group, parent, send, stopped};
use crate::support::pty::Terminal;
use crate::support::rights::needs;
use crate::support::{Job, wait_until};

pub(super) fn bash(bench: &Bench) -> Terminal {
    let mut terminal = Terminal::bash();
    terminal.shell(&format!("cd {}", bench.scratch.path().display()));
    terminal
}

/// Presses ^Z while `sh script` runs, and types `fg`, three times.
#[track_caller]
pub(super) fn suspend_and_resume(terminal: &mut Terminal, processes: [i32; 2]) {
    for _ in 0..3 {
        terminal.type_keys("\x1a");
        assert!(terminal.wait_for_prompt().contains("Stopped"));
        wait_until!(processes.into_iter().all(stopped));
        terminal.type_line("fg");
        terminal.wait_for("sh script"); // bash repeats the command
        wait_until!(!processes.into_iter().any(stopped));
    }
}

/// Lists all descendants of a process, including helper processes.
fn below(pid: i32) -> Vec<i32> {
    let children = process::helpers_of(pid);
    let others = children.iter().flat_map(|&child| below(child));
    others.chain(children.iter().copied()).collect()
}

/// `$?`
#[track_caller]
fn status(terminal: &mut Terminal) -> String {
    terminal.shell("echo $?").trim().to_owned()
}

#[test]
fn every_interrupt_from_the_keyboard_reaches_the_command_once() {
    for (key, name) in [("\x03", "INT"), ("\x1c", "QUIT")] {
        let bench = Bench::new();
        let mut terminal = bench.tasklock().sh(NOTE_SIGNALS).on_terminal();
        bench.child();
        for count in 1..=20 {
            terminal.type_keys(key);
            bench.wait_for_signals(count);
        }
        bench.let_end();
        assert_eq!(terminal.wait().code(), Some(0));
        assert_eq!(bench.got(), [name; 20]);
    }
}

#[test]
fn a_loop_in_a_shell_stops_at_an_interrupt() {
    for shell in ["bash", "sh"] {
        let bench = Bench::new();
        let words = bench.words();
        let script = format!(
            "for i in 1 2 3; do {words} sh -c 'echo round; exec sleep 1000'; echo after; done"
        );
        bench.scratch.write("loop", script);
        let mut terminal = bash(&bench);
        terminal.type_line(&format!("{shell} loop"));
        terminal.wait_for("round");
        terminal.type_keys("\x03");
        let shown = terminal.wait_for_prompt();
        assert_eq!(status(&mut terminal), "130", "{shell}");
        assert!(!shown.contains("after"), "{shell}: {shown}");
        bench.expect_free();
    }
}

#[test]
fn a_loop_goes_on_when_the_command_handles_the_interrupt() {
    let bench = Bench::new();
    let words = bench.words();
    let command = "trap 'exit 0' INT; echo round; while :; do sleep 0.02; done";
    let script = format!("for i in 1 2; do {words} sh -c \"{command}\"; echo after; done");
    bench.scratch.write("loop", script);
    let mut terminal = bash(&bench);
    terminal.type_line("bash loop");
    for _ in 0..2 {
        terminal.wait_for("round");
        terminal.type_keys("\x03");
        terminal.wait_for("after");
    }
    terminal.wait_for_prompt();
    assert_eq!(status(&mut terminal), "0");
}

#[test]
fn a_job_is_suspended_and_resumed_from_the_keyboard() {
    let bench = Bench::new();
    let script = "echo $$ > pid; echo ready; read word; echo \"<$word>\"; exit 9";
    bench.scratch.write("script", script);
    let mut terminal = bash(&bench);
    terminal.type_line(&format!("{} sh script", bench.words()));
    terminal.wait_for("ready");
    let child = bench.child();
    let run = parent(child).unwrap();
    assert_eq!(group(child), group(run));
    suspend_and_resume(&mut terminal, [run, child]);
    terminal.type_line("hello");
    terminal.wait_for("<hello>");
    terminal.wait_for_prompt();
    assert_eq!(status(&mut terminal), "9");
}

/// `fg` resumes the whole group.
#[test]
fn a_command_is_resumed_if_only_tasklock_gets_cont() {
    let bench = Bench::new();
    bench
        .scratch
        .write("script", "echo $$ > pid; exec sleep 1000");
    let mut terminal = bash(&bench);
    terminal.type_line(&format!("{} sh script", bench.words()));
    let child = bench.child();
    let run = parent(child).unwrap();
    terminal.type_keys("\x1a");
    assert!(terminal.wait_for_prompt().contains("Stopped"));
    wait_until!(stopped(run) && stopped(child));
    send(run, Signal::SIGCONT);
    wait_until!(!stopped(run) && !stopped(child));
}

#[test]
fn a_shell_under_the_lock_can_be_suspended_and_resumed() {
    let bench = Bench::new();
    let words = bench.words();
    let mut terminal = bash(&bench);
    let inner = "bash --norc --noprofile --noediting -i";
    terminal.shell(&format!("{words} {inner}"));
    terminal.shell("echo $$ > pid");
    let child = bench.child();
    assert_ne!(child, terminal.pid());
    for _ in 0..3 {
        terminal.type_line("suspend");
        assert!(terminal.wait_for_prompt().contains("Stopped"));
        assert!(stopped(child));
        assert_eq!(terminal.shell("echo $$").trim(), terminal.pid().to_string());
        terminal.type_line("fg");
        terminal.wait_for_prompt();
        assert_eq!(terminal.shell("echo $$").trim(), child.to_string());
    }
    terminal.type_line("exit 9");
    terminal.wait_for_prompt();
    assert_eq!(status(&mut terminal), "9");
    bench.expect_free();
}

#[test]
fn a_run_goes_on_while_someone_pauses_only_its_command() {
    needs!(LinuxHost);
    let bench = Bench::new();
    bench.scratch.write("script", NOTE_SIGNALS);
    let mut terminal = bash(&bench);
    terminal.type_line(&format!("{} sh script", bench.words()));
    let child = bench.child();
    let run = parent(child).unwrap();
    for _ in 0..3 {
        // As cpulimit(1) does.
        send(child, Signal::SIGSTOP);
        wait_until!(stopped(child));
        wait_until_heard(run);
        assert!(!stopped(run));
        send(child, Signal::SIGCONT);
        wait_until!(!stopped(child));
    }
    bench.let_end();
    terminal.wait_for_prompt();
    assert_eq!(status(&mut terminal), "0");
}

/// timeout(1) leaves the group that the terminal signals.
#[test]
fn a_command_in_a_group_of_its_own_can_be_interrupted_but_not_suspended() {
    needs!(LinuxHost);
    let bench = Bench::new();
    let mut terminal = bash(&bench);
    let command = "timeout 1000 sh -c 'echo $$ > pid; exec sleep 1000'";
    terminal.type_line(&format!("{} {command}", bench.words()));
    let child = bench.child();
    let run = parent(parent(child).unwrap()).unwrap();
    assert_ne!(group(child), group(run));
    terminal.type_keys("\x1a");
    wait_until_heard(run);
    assert!(!stopped(run) && !stopped(child));
    terminal.type_keys("\x03");
    terminal.wait_for_prompt();
    process::wait_for_end(child);
    bench.expect_free();
}

/// Otherwise it would run on while nothing refreshes the lock.
#[test]
fn what_a_suspended_command_runs_in_another_group_is_suspended_too() {
    for program in ["timeout 1000", "setsid --wait"] {
        let bench = Bench::new();
        let script = format!("{program} sh -c 'echo $$ > pid; exec sleep 1000'; exit 9");
        bench.scratch.write("script", script);
        let mut terminal = bash(&bench);
        terminal.type_line(&format!("{} sh script", bench.words()));
        let child = bench.child();
        let run = parent(parent(child).unwrap()).unwrap();
        suspend_and_resume(&mut terminal, [run, child]);
        send(child, Signal::SIGKILL);
        terminal.wait_for_prompt();
        assert_eq!(status(&mut terminal), "9");
    }
}

#[test]
fn what_got_tstp_from_tasklock_is_resumed_in_every_group() {
    let bench = Bench::new();
    let script = "timeout 1000 sh -c 'echo $$ > pid; exec sleep 1000'; exit 9";
    bench.scratch.write("script", script);
    let mut terminal = bash(&bench);
    terminal.type_line(&format!("{} sh script", bench.words()));
    let child = bench.child();
    let run = parent(parent(child).unwrap()).unwrap();
    send(run, Signal::SIGTSTP);
    assert!(terminal.wait_for_prompt().contains("Stopped"));
    wait_until!(stopped(child));
    terminal.type_line("fg");
    wait_until!(!stopped(child));
}

/// As under `ssh -t` and `docker run -it`.
#[test]
fn a_run_goes_on_where_no_shell_could_resume_it() {
    let bench = Bench::new();
    let script = "echo up; read line; echo got $line";
    let mut terminal = bench.tasklock().sh(script).on_terminal();
    terminal.wait_for("up");
    terminal.type_keys("\x1a");
    terminal.type_line("more");
    terminal.wait_for("got more");
    assert_eq!(terminal.wait().code(), Some(0));
}

/// The kernel only ignores Ctrl-Z there once the guard has left the session.
#[test]
fn a_run_goes_on_without_a_shell_after_ctrl_z_in_its_first_moment() {
    needs!(LinuxHost);
    let bench = Bench::new();
    let script = "echo $$ > pid; read line; echo got $line";
    let run = bench.tasklock().under([bench.scratch.compile("late")]);
    let mut terminal = run.sh(script).on_terminal();
    bench.scratch.wait_for_line("delayed");

    terminal.type_keys("\x1a");
    let is_pending = |pid| mask(pid, "ShdPnd") & set_of(&[Signal::SIGTSTP]) != 0;
    wait_until!(below(terminal.pid()).into_iter().any(is_pending));
    bench.scratch.write("go", "");

    terminal.type_line("more");
    terminal.wait_for("got more");
}

#[test]
fn what_was_suspended_with_a_command_is_resumed_if_the_command_dies() {
    let bench = Bench::new();
    bench.scratch.write(
        "script",
        "setsid --wait sh -c 'echo $$ > pid; exec sleep 1000'; exit 9",
    );
    let mut terminal = bash(&bench);
    terminal.type_line(&format!("{} sh script", bench.words()));
    let job = bench.child();
    terminal.type_keys("\x1a");
    assert!(terminal.wait_for_prompt().contains("Stopped"));
    wait_until!(stopped(job));
    send(parent(job).unwrap(), Signal::SIGKILL);
    terminal.type_line("fg");
    terminal.wait_for_prompt();
    wait_until!(!stopped(job));
    send(job, Signal::SIGKILL);
}

/// As ls(1) and pv(1) do.
#[test]
fn a_command_that_reacts_to_the_keyboard_with_sigstop_is_suspended() {
    let bench = Bench::new();
    let script = "trap 'kill -STOP $$' TSTP; echo $$ > pid; until [ -e end ]; do :; done; exit 9";
    bench.scratch.write("script", script);
    let mut terminal = bash(&bench);
    terminal.type_line(&format!("{} sh script", bench.words()));
    let child = bench.child();
    let run = parent(child).unwrap();
    suspend_and_resume(&mut terminal, [run, child]);
    bench.let_end();
    terminal.wait_for_prompt();
    assert_eq!(status(&mut terminal), "9");
}

#[test]
fn a_waiting_run_can_be_suspended_and_resumed() {
    let bench = Bench::new();
    let holder = Job::start(bench.tasklock());
    let mut terminal = bash(&bench);
    let words = bench.words();
    terminal.type_line(&format!(
        "{} --wait 10m echo ran",
        words.trim_end_matches(" --")
    ));
    terminal.wait_for("waiting for");
    terminal.type_keys("\x1a");
    assert!(terminal.wait_for_prompt().contains("Stopped"));
    terminal.type_line("fg");
    holder.succeed();
    terminal.wait_for("ran\r\n");
}

#[test]
fn a_hang_up_reaches_the_command_and_the_lock_is_released() {
    let script = "trap 'echo HUP >> got; exit 5' HUP; echo $$ > pid; while :; do sleep 0.02; done";
    let bench = Bench::new();
    let mut terminal = bench.tasklock().sh(script).on_terminal();
    bench.child();
    terminal.hang_up();
    assert_eq!(terminal.wait().code(), Some(5));
    assert_eq!(bench.got()[0], "HUP");
    bench.expect_free();

    // As a job of a shell, which passes the hang-up on to it.
    let bench = Bench::new();
    bench.scratch.write("script", script);
    let mut terminal = bash(&bench);
    terminal.type_line(&format!("{} sh script", bench.words()));
    let child = bench.child();
    let run = parent(child).unwrap();
    terminal.hang_up();
    terminal.wait();
    process::wait_for_end(run);
    assert!(!alive(child));
    assert_eq!(bench.got()[0], "HUP");
    bench.expect_free();
}

#[test]
fn a_signal_from_a_process_reaches_the_command_at_a_terminal_once() {
    let bench = Bench::new();
    let mut terminal = bench.tasklock().sh(NOTE_SIGNALS).on_terminal();
    bench.child();
    for (count, signal) in [Signal::SIGTERM, Signal::SIGINT, Signal::SIGUSR1]
        .into_iter()
        .enumerate()
    {
        send(terminal.pid(), signal);
        bench.wait_for_signals(count + 1);
    }
    bench.let_end();
    assert_eq!(terminal.wait().code(), Some(0));
    assert_eq!(bench.got(), ["TERM", "INT", "USR1"]);
}

/// As agents for CI do.
#[test]
fn a_signal_for_the_whole_group_reaches_the_command_once() {
    let bench = Bench::new();
    let mut terminal = bench.tasklock().sh(NOTE_SIGNALS).on_terminal();
    bench.child();
    // On a busy machine, tasklock reads several at once, in another order.
    send(terminal.pid(), Signal::SIGSTOP);
    for (count, signal) in [Signal::SIGTERM, Signal::SIGINT].into_iter().enumerate() {
        killpg(Pid::from_raw(terminal.pid()), signal).unwrap();
        bench.wait_for_signals(count + 1);
    }
    send(terminal.pid(), Signal::SIGCONT);
    killpg(Pid::from_raw(terminal.pid()), Signal::SIGHUP).unwrap();
    bench.wait_for_signals(3);
    bench.let_end();
    assert_eq!(terminal.wait().code(), Some(0));
    assert_eq!(bench.got(), ["TERM", "INT", "HUP"]);
}

#[test]
fn a_termination_also_reaches_what_the_command_runs_but_no_daemon() {
    let bench = Bench::new();
    let script =
        "setsid sh -c 'echo $$ > daemon; exec sleep 1000' & sleep 1000 & echo $! > pid; wait";
    let mut terminal = bench.tasklock().sh(script).on_terminal();
    let daemon = bench.scratch.wait_for_pid("daemon");
    let grandchild = bench.child();
    send(terminal.pid(), Signal::SIGTERM);
    assert_eq!(terminal.wait().signal(), Some(Signal::SIGTERM as i32));
    process::wait_for_end(grandchild);
    bench.expect_free();
    assert!(alive(daemon));
    send(daemon, Signal::SIGKILL);
}

#[test]
fn a_command_with_redirected_streams_stays_in_the_group_of_the_terminal() {
    let mut bench = Bench::new();
    let words = bench.words();
    let mut terminal = bash(&bench);
    let command = "sh -c 'echo $$ > pid; read _ < gate; exit 4'";
    terminal.type_line(&format!("{words} {command} < /dev/null > /dev/null 2>&1"));
    let child = bench.child();
    let run = parent(child).unwrap();
    assert_eq!(
        group(child),
        Some(run),
        "bash gave the job the group of the run"
    );
    bench.gate.open();
    terminal.wait_for_prompt();
    assert_eq!(status(&mut terminal), "4");
}

#[test]
fn a_job_in_the_background_is_brought_to_the_foreground() {
    let bench = Bench::new();
    let words = bench.words();
    let mut terminal = bash(&bench);
    terminal.shell(&format!(
        "{words} sh -c 'echo $$ > pid; read word; echo \"<$word>\"' &"
    ));
    let child = bench.child();
    let run = parent(child).unwrap();
    // Reading from the background stops the whole job.
    wait_until!(stopped(child) && stopped(run));
    terminal.type_line("fg");
    terminal.wait_for("read word");
    terminal.type_line("hello");
    terminal.wait_for("<hello>");
    terminal.wait_for_prompt();
}

#[test]
fn a_change_of_the_window_reaches_the_command_once() {
    let bench = Bench::new();
    let mut terminal = bench.tasklock().sh(NOTE_SIGNALS).on_terminal();
    bench.child();
    for count in 1..=5_usize {
        terminal.resize(40, 100 + count as u16);
        bench.wait_for_signals(count);
    }
    bench.let_end();
    assert_eq!(terminal.wait().code(), Some(0));
    assert_eq!(bench.got(), ["WINCH"; 5]);
}

#[test]
fn a_stopped_command_leaves_the_terminal_as_it_was() {
    let bench = Bench::new();
    let mut terminal = bash(&bench);
    let before = terminal.shell("stty -g");
    let words = bench
        .words()
        .replace(" --name", " --max-runtime 300ms -k 100ms --name");
    bench.scratch.write(
        "script",
        "stty raw -icrnl; trap '' TERM; echo $$ > pid; sleep 1000",
    );
    terminal.shell(&format!("{words} sh script"));
    assert_eq!(status(&mut terminal), "124");
    assert_eq!(terminal.shell("stty -g"), before);
}

/// Sidekiq, for example, takes SIGTSTP as a request to finish its current tasks.
#[test]
fn a_process_that_handles_ctrl_z_is_stopped_before_tasklock_is() {
    needs!(LinuxHost);
    let bench = Bench::new();
    let worker = "trap : TSTP; echo $$ > pid; while :; do :; done";
    bench.scratch.write("worker", worker);
    bench.scratch.write("script", "sh worker; exit 9");
    let mut terminal = bash(&bench);
    terminal.type_line(&format!("{} sh script", bench.words()));
    let worker = bench.child();
    let run = parent(parent(worker).unwrap()).unwrap();

    for _ in 0..3 {
        terminal.type_keys("\x1a");
        assert!(terminal.wait_for_prompt().contains("Stopped"));
        wait_until!(stopped(worker));

        terminal.type_line("fg");
        wait_until!(!stopped(worker) && process::catches(run, Signal::SIGTSTP));
    }

    send(worker, Signal::SIGKILL);
    terminal.wait_for_prompt();
    assert_eq!(status(&mut terminal), "9");
}

/// As `pkill -P` does.
#[test]
fn a_signal_for_all_children_of_tasklock_reaches_the_command() {
    let bench = Bench::new();
    let mut terminal = bench
        .tasklock()
        .sh("echo $$ > pid; exec sleep 1000")
        .on_terminal();
    bench.child();

    for helper in process::helpers_of(terminal.pid()).into_iter().rev() {
        send(helper, Signal::SIGTERM);
    }

    assert_eq!(terminal.wait().signal(), Some(Signal::SIGTERM as i32));
}

#[test]
fn ctrl_c_cancels_a_run_at_any_moment_of_its_start() {
    const MOMENTS: u32 = 200;

    let bench = Bench::new();
    let start = Instant::now();
    bench.tasklock().args(["--", "true"]).on_terminal().wait();
    let span = start.elapsed();

    for moment in 0..MOMENTS {
        let run = bench.tasklock().args(["--", "sleep", "1000"]);
        let mut terminal = run.on_terminal();
        thread::sleep(span * moment / MOMENTS);
        terminal.type_keys("\x03");

        assert_eq!(terminal.wait().signal(), Some(Signal::SIGINT as i32));
    }
}

#[test]
fn a_step_that_stops_itself_only_after_fg_is_resumed() {
    let bench = Bench::new();
    let step = "trap 'until [ -e go ]; do :; done; kill -STOP $$; exit' TSTP
        echo $$ > pid; while :; do :; done";
    bench.scratch.write("step", step);
    bench.scratch.write("script", "sh step; exit 9");
    let mut terminal = bash(&bench);
    terminal.type_line(&format!("{} sh script", bench.words()));
    bench.child();

    terminal.type_keys("\x1a");
    assert!(terminal.wait_for_prompt().contains("Stopped"));
    bench.scratch.write("go", "");
    terminal.type_line("fg");

    terminal.wait_for_prompt();
    assert_eq!(status(&mut terminal), "9");
}

#[test]
fn a_daemon_is_resumed_even_if_the_run_is_over_by_then() {
    let bench = Bench::new();
    let script = "setsid -f sh -c 'echo $$ > pid; exec sleep 1000'
        sleep 1000 & exit 124";
    bench.scratch.write("script", script);
    let mut terminal = bash(&bench);
    terminal.type_line(&format!("{}kill-after 5s -v sh script", bench.words()));
    let daemon = bench.child();

    // Wait until tasklock knows that the command has exited. Before that, tasklock would assume that
    // the command has ignored Ctrl-Z, and keep running.
    terminal.wait_for("stays locked for up to");

    terminal.type_keys("\x1a");
    assert!(terminal.wait_for_prompt().contains("Stopped"));
    wait_until!(stopped(daemon));
    terminal.type_line("sleep 5; fg");

    terminal.wait_for_prompt();
    wait_until!(!stopped(daemon));
    assert!(alive(daemon));
}

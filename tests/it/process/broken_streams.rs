//! Standard streams that are closed or full, or that have no reader.

use nix::sys::signal::Signal;

use super::{Bench, NAME};
use crate::support::process::wait_for_end;
use crate::support::redis::Server;

/// Starts the program that follows through a shell.
fn through(script: &str) -> [String; 4] {
    ["sh", "-c", script, "sh"].map(str::to_owned)
}

#[test]
fn closed_streams_do_not_change_the_exit_code() {
    for redirection in [
        "<&-",
        ">&-",
        "2>&-",
        "<&- >&- 2>&-",
        #[cfg(target_os = "linux")]
        "2> /dev/full",
        #[cfg(target_os = "linux")]
        "> /dev/full",
    ] {
        let bench = Bench::new();
        let script = format!("exec \"$@\" {redirection}");
        let run = bench.tasklock().arg("-vv").sh("exit 3");
        run.under(through(&script)).run().expect_code(3);
        let run = bench.tasklock().args(["--", "./missing"]);
        run.under(through(&script)).run().expect_code(127);
        bench.expect_free();
    }
}

#[test]
fn a_closed_stream_does_not_become_the_lock_file() {
    // The next file that is opened would become descriptor 0, 1 or 2.
    let bench = Bench::new();
    let lock_file = format!("locks/{NAME}.lock");
    bench.scratch.write(&lock_file, "original\n");

    let run = bench
        .tasklock()
        .sh("echo text && echo text >&2 && cat > input");
    let run = run.under(through("exec \"$@\" <&- >&- 2>&-")).run();

    run.expect_code(0);
    assert_eq!(bench.scratch.read("input"), "");
    assert_eq!(bench.scratch.read(&lock_file), "original\n");
    bench.expect_free();
    bench.tasklock().args(["--", "true"]).run().expect_code(0);
}

#[test]
fn a_run_goes_on_when_its_reader_has_ended() {
    let mut bench = Bench::new();
    let script = "{ \"$@\"; echo $? > code; } 2>&1 | { exec <&-; echo gone > reader; }";
    let run = bench.tasklock().arg("-vv");
    let run = run.sh("echo $$ > pid; read _ < gate; exit 3");
    let run = run.under(through(script)).start();
    bench.scratch.wait_for_line("reader");
    bench.child();
    bench.gate.open();
    assert_eq!(bench.scratch.wait_for_line("code"), "3");
    run.wait();
    bench.expect_free();
}

#[test]
fn a_full_pipe_does_not_delay_a_stop() {
    let bench = Bench::new();
    // As with a pager at its first page, or a terminal after ^S.
    let _pipe = bench.scratch.gate("pipe");
    let run = bench.tasklock().args(["--max-runtime", "1s", "-k", "1s"]);
    let run = run.sh("trap '' TERM; echo $$ > pid; cat /dev/zero >&2; sleep 1000");
    let run = run.under(through("exec \"$@\" 2> pipe")).start();
    let child = bench.child();
    wait_for_end(child);
    run.wait().expect_code(124);
    bench.expect_free();
}

#[test]
fn a_full_pipe_does_not_delay_a_signal() {
    let bench = Bench::new();
    let _pipe = bench.scratch.gate("pipe");
    let run = bench.tasklock().args(["-vv", "--ttl", "1s"]);
    let run = run.sh("echo $$ > pid; cat /dev/zero >&2; sleep 1000");
    let run = run.under(through("exec \"$@\" 2> pipe")).start();
    bench.child();
    run.signal(Signal::SIGTERM);
    run.wait().expect_signal(Signal::SIGTERM);
    bench.expect_free();
}

#[test]
fn a_limit_for_files_does_not_end_a_run() {
    let server = Server::start();
    let bench = Bench::on(server.url());
    let run = bench
        .tasklock()
        .args(["-vv", "--report", "report"])
        .sh("exit 3");
    // The limit also applies to the standard error of the test, which is a file.
    run.under(through("ulimit -f 0; exec \"$@\""))
        .run()
        .expect_code(3);
}

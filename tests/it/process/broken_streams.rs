//! Standard streams that are closed or full, or that have no reader.

use nix::sys::signal::Signal::{SIGPIPE, SIGTERM};

use super::fixtures::calling_script;
use crate::support::process::wait_for_end;
use crate::support::rights::IS_LINUX;
use crate::support::{Host, LockFiles};

#[test]
fn closed_or_full_streams_do_not_change_the_exit_code() {
    let host = Host::new(LockFiles);
    let mut redirections = vec!["<&-", ">&-", "2>&-", "<&- >&- 2>&-"];
    if IS_LINUX {
        redirections.extend(["2> /dev/full", "> /dev/full"]);
    }

    for redirection in redirections {
        let tasklock = format!("exec {redirection} tasklock --name job");

        host.shell(&format!("{tasklock} -vv -- sh -c 'exit 3'"))
            .run()
            .expect_code(3);
        host.shell(&format!("{tasklock} -- ./missing"))
            .run()
            .expect_code(127);
        host.expect_free("job");
    }
}

/// The next file that tasklock opens would get the free descriptor 0, 1 or 2.
#[test]
fn a_closed_stream_does_not_become_the_lock_file() {
    let host = Host::new(LockFiles);
    host.locks.write("job.lock", "original\n");

    let finished = host
        .tasklock("--name job")
        .sh("echo text && echo text >&2 && cat > input")
        .under(calling_script("exec \"$@\" <&- >&- 2>&-"))
        .run();

    finished.expect_code(0);
    assert_eq!(host.work.read("input"), "");
    assert_eq!(host.locks.read("job.lock"), "original\n");
    host.expect_free("job");
    host.tasklock("--name job -- true").run().expect_code(0);
}

#[test]
fn tasklock_survives_logging_to_a_pipe_without_a_reader() {
    let host = Host::new(LockFiles);
    // The command exits only after the reader has closed the pipe, and -vv then logs the release.
    let pipeline = "{ \"$@\"; echo $? > code; } 2>&1 | { exec <&-; echo > closed; }";

    host.tasklock("--name job -vv")
        .sh("until [ -e closed ]; do sleep 0.02; done; exit 3")
        .under(calling_script(pipeline))
        .run();

    assert_eq!(host.work.read("code"), "3\n");
    host.expect_free("job");
}

#[test]
fn the_command_dies_from_sigpipe_when_its_reader_exits() {
    let host = Host::new(LockFiles);
    let script = "set -o pipefail; tasklock --name job -- sh -c yes | head -n 1";

    let finished = host.command("bash").args(["-c", script]).run();

    finished
        .expect_code(128 + SIGPIPE as i32)
        .expect_exact_stdout("y\n");
}

/// `cat` fills a pipe that nobody reads, like a pager at its first page. tasklock's own messages go to
/// that pipe too, and must not keep it from killing the job and exiting with 124 (timed out).
#[test]
#[ignore = "slow"]
fn a_full_pipe_on_stderr_does_not_delay_max_runtime() {
    let host = Host::new(LockFiles);
    let _unread_fifo = host.work.gate("pipe");

    let run = host
        .tasklock("--name job --max-runtime 1s --kill-after 1s")
        .sh("trap '' TERM; echo $$ > pid; cat /dev/zero >&2; sleep 1000")
        .under(calling_script("exec \"$@\" 2> pipe"))
        .start();

    wait_for_end(host.work.wait_for_pid("pid"));
    run.wait().expect_code(124);
    host.expect_free("job");
}

/// `cat` fills a pipe that nobody reads. The debug log (`-vv`) goes to that pipe too, and must not
/// block tasklock.
#[test]
#[ignore = "slow"]
fn a_full_pipe_on_stderr_does_not_delay_a_signal() {
    let host = Host::new(LockFiles);
    let _unread_fifo = host.work.gate("pipe");
    let run = host
        .tasklock("--name job -vv --ttl 1s")
        .sh("echo $$ > pid; cat /dev/zero >&2; sleep 1000")
        .under(calling_script("exec \"$@\" 2> pipe"))
        .start();
    host.work.wait_for_pid("pid");

    run.signal(SIGTERM);

    run.wait().expect_signal(SIGTERM);
    host.expect_free("job");
}

//! The reader of a job's data is stopped before its writer, so that it can't publish half of that data.

use nix::sys::signal::Signal;
use nix::sys::signal::Signal::{SIGHUP, SIGINT, SIGTERM};
use rstest::rstest;

use crate::support::rights::{needs, needs_tools};
use crate::support::{Host, LockFiles, process, wait_until};

/// `./dump` prints one line, and then becomes a program that dies from any signal at once.
fn host_with_dump() -> Host {
    let host = Host::new(LockFiles);
    host.work.program(
        "dump",
        "#!/bin/sh\necho half; echo $$ >pid; exec sleep 600\n",
    );
    host.work
        .program("upload", "#!/bin/sh\ncat >part && mv part published\n");
    host
}

#[rstest]
fn a_stopped_dump_is_not_published(
    #[values(
        "./dump | ./upload",
        "./dump > >(./upload)",
        "true; ./dump > >(./upload); true",
        "timeout 1h ./dump > >(./upload)",
        "./dump > >(tr a-z A-Z | ./upload)",
        "./dump | tee >(./upload) >copy"
    )]
    text: &str,
    #[values(SIGTERM, SIGHUP, SIGINT)] signal: Signal,
) {
    needs!(LinuxHost);
    let host = host_with_dump();
    let run = host.tasklock("--name job -- bash -c").arg(text).start();
    let dump = host.work.wait_for_pid("pid");
    wait_until!(process::name(dump).as_deref() == Some("sleep") && host.work.file("part").exists());
    // bash starts the upload before it executes tee.
    if text.contains("tee") {
        host.work.wait_for_line("copy");
    }

    run.signal(signal);

    let finished = run.wait();
    assert!(finished.survivors().is_empty(), "{finished}");
    assert!(!host.work.file("published").exists(), "{finished}");
}

/// The worker reloads on SIGHUP, and prints a last line after SIGTERM.
#[rstest]
#[case::known_logger("> >(exec tee log)", SIGTERM)]
#[case::known_loggers("> >(cat | tee log)", SIGTERM)]
#[case::both_streams("> >(./stamp) 2>&1", SIGTERM)]
#[case::reload("> >(./stamp)", SIGHUP)]
fn a_program_keeps_the_reader_of_its_log(#[case] redirection: &str, #[case] signal: Signal) {
    needs!(LinuxHost);
    needs_tools!("python3");
    let host = Host::new(LockFiles);
    host.work.program(
        "stamp",
        "#!/bin/sh\nwhile read -r line; do echo $line >>log; done\n",
    );
    // The signal can arrive before the first write has returned, and `print` isn't reentrant.
    let worker = "import os, signal, sys, time
def finish(*_):
    time.sleep(0.2)
    os.write(1, b'cleaned\\n')
    sys.exit(1)
signal.signal(signal.SIGTERM, finish)
signal.signal(signal.SIGHUP, finish)
os.write(1, b'up\\n')
time.sleep(600)";
    host.work.write("worker.py", worker);
    let text = format!("exec python3 worker.py {redirection}");
    let run = host.tasklock("--name job -- bash -c").arg(text).start();
    host.work.wait_for_line("log");

    run.signal(signal);

    wait_until!(host.work.read("log") == "up\ncleaned\n");
    run.wait().expect_code(1);
}

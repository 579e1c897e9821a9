//! A file that cannot be read is neither missing nor empty.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::thread;

use nix::unistd::geteuid;

use super::{
    BOB, DefaultDirectories, as_user, chmod, expect_run_skipped, expect_run_succeeds,
    history_length,
};
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles, Scratch};

const IO_ERROR: &str = "input/output error";

/// An I/O error in one kind of access to one file. `support/faulty.c` lists the kinds. Dropping the
/// fault stops it, and fails the test unless an access has failed.
pub(super) struct IoFault {
    /// The command line that runs a program with this fault.
    pub(super) wrapper: Vec<String>,
    scratch: Scratch,
}

impl IoFault {
    /// Prepares the fault, which has no effect until it is started.
    pub(super) fn new(call: &str, file: &Path) -> IoFault {
        let scratch = Scratch::new();
        let wrapper = vec![
            scratch.compile("faulty"),
            call.to_owned(),
            file.display().to_string(),
            scratch.file("switch").display().to_string(),
        ];
        IoFault { wrapper, scratch }
    }

    pub(super) fn start(&self) {
        // The wrapper may run as another user.
        chmod(self.scratch.write("switch", ""), 0o666);
    }
}

impl Drop for IoFault {
    fn drop(&mut self) {
        let has_fired = !self.scratch.read("switch").is_empty();
        assert!(
            has_fired || thread::panicking(),
            "this fault never fired: {:?}",
            self.wrapper
        );
    }
}

/// The link through which this user asks the holder of `job` to stop.
fn stop_link(host: &Host) -> PathBuf {
    host.locks.file(&format!("job.stop.0.{}", geteuid()))
}

/// Gives `job` a history of 100 runs, in a state file so long that the next write compacts it.
fn write_history_of_100_runs(host: &Host) {
    expect_run_succeeds(host, "job");
    let one_run = host.locks.read("job.tasklock");
    host.locks.write("job.tasklock", one_run.repeat(200));
}

#[test]
#[ignore = "slow"]
fn a_job_keeps_running_while_its_lock_file_cannot_be_examined() {
    needs!(LinuxHost);
    for call in ["stat", "fstat"] {
        let host = Host::new(LockFiles);
        let fault = IoFault::new(call, &host.locks.file("job.lock"));
        let run = host.tasklock("--name job -v");
        let mut job = Job::start(run.under(&fault.wrapper));

        fault.start();
        job.running.wait_for_stderr(IO_ERROR);

        let status = host.tasklock("status job").run();
        status.expect_code(75).expect_in_stdout("job: held by ");
        assert!(!status.stdout.contains("killed"), "{call}: {status}");
        job.succeed();
        expect_run_succeeds(&host, "job");
    }
}

#[test]
#[ignore = "slow"]
fn a_state_file_that_cannot_be_examined_is_an_outage() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let fault = IoFault::new("stat", &host.locks.file("job.tasklock"));
    fault.start();

    let run = host.tasklock("--name job --store-timeout 1s");
    let run = run.sh("echo ran").under(&fault.wrapper).run();

    run.expect_code(69).expect_exact_stdout("");
    run.expect_in_stderr(IO_ERROR);
}

#[test]
fn a_history_that_cannot_be_read_is_not_shown_as_empty() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    write_history_of_100_runs(&host);
    let fault = IoFault::new("read", &host.locks.file("job.tasklock"));
    fault.start();

    for args in ["history job", "status --max-age 1h --min-hosts 1 job"] {
        let shown = host.tasklock(args).under(&fault.wrapper).run();
        shown.expect_code(69).expect_in_stderr(IO_ERROR);
    }
}

/// The state file is so long that the run would compact it. Only reads of the file's start fail, so
/// the run can read the current state from the last line, but compacting would lose the earlier
/// runs. A history shows at most 100 runs.
#[test]
fn a_history_that_cannot_be_read_is_not_overwritten() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    write_history_of_100_runs(&host);
    let fault = IoFault::new("read", &host.locks.file("job.tasklock"));
    fault.start();

    let run = host.tasklock("--name job true");
    run.under(&fault.wrapper).run().expect_code(0);

    assert_eq!(history_length(&host, "job"), 100);
}

#[test]
fn a_stop_request_that_cannot_be_read_is_reported_and_read_again() {
    needs!(LinuxHost);
    for call in ["stat", "readlink"] {
        let host = Host::new(LockFiles);
        let fault = IoFault::new(call, &stop_link(&host));
        let run = host.tasklock("--name job -v");
        let mut job = Job::start(run.under(&fault.wrapper));

        fault.start();
        host.ask_to_stop("job");
        job.running.wait_for_stderr(IO_ERROR);

        drop(fault);
        job.wait().expect_code(79);
    }
}

#[test]
fn a_stop_request_need_not_be_utf8() {
    let host = Host::new(LockFiles);
    let job = Job::start(host.tasklock("--name job"));
    let status = host.tasklock("status --json job").run().json();
    let holder_id = status["holders"][0]["holder"]["id"].as_str().unwrap();

    // A stop request is a symbolic link to the holder's id and the requester's name, here in Latin-1.
    let request = [holder_id.as_bytes(), b" ren\xe9@adm"].concat();
    symlink(OsStr::from_bytes(&request), stop_link(&host)).unwrap();

    job.wait().expect_code(79).expect_in_stderr("@adm");
}

/// Otherwise this run would use another directory than the user's other runs, and not exclude them.
#[test]
#[ignore = "slow"]
fn a_default_directory_that_cannot_be_examined_is_not_replaced_by_another() {
    needs!(LinuxHost, Root);
    let uid = 1_100_000_000 + std::process::id();
    let own = ["/run/lock", "/tmp"].map(|parent| PathBuf::from(format!("{parent}/tasklock-{uid}")));
    let _cleanup = DefaultDirectories(own);
    let host = Host::with_url("local:");

    for directory in ["/run/lock".to_owned(), format!("/run/tasklock-{uid}")] {
        let fault = IoFault::new("stat", Path::new(&directory));
        fault.start();

        // Inject the fault as the same user, because root in a container can't inspect other users'
        // processes.
        chmod(fault.scratch.path(), 0o755);
        let wrapper = as_user(uid).into_iter().chain(fault.wrapper.clone());

        let run = host.tasklock("--name job --store-timeout 1s");
        let run = run.sh("echo ran").under(wrapper).run();

        run.expect_code(69).expect_exact_stdout("");
        run.expect_in_stderr(&format!("{directory}: {IO_ERROR}"));
    }
}

#[test]
fn a_lock_that_this_user_may_not_read_is_not_taken_for_free() {
    needs!(LinuxHost, Root);
    let host = Host::new(LockFiles);
    let job = Job::start(host.tasklock("--name job"));
    // The lock's files stay private, because they have the mode of the directory at their creation.
    chmod(host.locks.path(), 0o755);
    let foreign = host.locks.write("apache.lock", "");
    chmod(foreign, 0o600);
    let as_other_user = |args| host.tasklock(args).under(as_user(BOB)).run();

    let status = as_other_user("status *");
    status.expect_code(77).expect_in_stderr("job.tasklock");

    // The private lock files of other programs are none of our business.
    let list = as_other_user("list");
    list.expect_code(0).expect_in_stderr("job.tasklock");
    assert!(!list.stderr.contains("apache"), "{list}");

    expect_run_skipped(&host, "job", "is held by");
    job.succeed();
}

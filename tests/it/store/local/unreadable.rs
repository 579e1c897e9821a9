//! A file that cannot be read is neither missing nor empty.

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use nix::unistd::geteuid;
use serde_json::Value;

use super::{OwnDirectories, as_user, expect_free, expect_held, subcommand, url};
use crate::support::rights::needs;
use crate::support::{Cmd, Job, Scratch};

const IO_ERROR: &str = "input/output error";

/// An I/O error in one kind of access to one file. `support/faulty.c` lists the kinds.
struct Fault {
    /// The command line that runs a program with this fault.
    wrapper: Vec<String>,
    scratch: Scratch,
}

impl Fault {
    /// Prepares the fault, which has no effect until it is started.
    fn new(call: &str, file: &Path) -> Fault {
        let scratch = Scratch::new();
        let wrapper = vec![
            scratch.compile("faulty"),
            call.to_owned(),
            file.display().to_string(),
            scratch.file("switch").display().to_string(),
        ];
        Fault { wrapper, scratch }
    }

    fn start(&self) {
        self.scratch.write("switch", "");
    }

    fn stop(&self) {
        fs::remove_file(self.scratch.file("switch")).unwrap();
    }
}

/// The link through which this user asks the holder of `job` to stop.
fn stop_link(locks: &Scratch) -> PathBuf {
    locks.file(&format!("job.stop.0.{}", geteuid()))
}

fn recorded_runs(locks: &Scratch) -> usize {
    let history = subcommand(locks, "history --json job").run();
    let history: Value = serde_json::from_str(&history.stdout).unwrap();
    history["runs"].as_array().unwrap().len()
}

/// Gives `job` a history of 100 runs, in a state file so long that the next write compacts it.
fn fill_history(locks: &Scratch) {
    expect_free(locks, "job");
    let one_run = locks.read("job.tasklock");
    locks.write("job.tasklock", one_run.repeat(200));
}

#[test]
fn a_job_keeps_running_while_its_lock_file_cannot_be_examined() {
    needs!(LinuxHost);
    for call in ["stat", "fstat"] {
        let locks = Scratch::new();
        let fault = Fault::new(call, &locks.file("job.lock"));
        let run = Cmd::lock("job", &url(&locks)).arg("-v");
        let mut job = Job::start(run.under(&fault.wrapper));

        fault.start();
        job.running.wait_for_stderr(IO_ERROR);

        let status = subcommand(&locks, "status job").run();
        assert!(!status.stdout.contains("killed"), "{call}: {status}");
        job.succeed();
        expect_free(&locks, "job");
    }
}

#[test]
fn a_state_file_that_cannot_be_examined_is_an_outage() {
    needs!(LinuxHost);
    let locks = Scratch::new();
    let fault = Fault::new("stat", &locks.file("job.tasklock"));
    fault.start();

    let run = Cmd::lock("job", &url(&locks)).args(["--store-timeout", "1s"]);
    let run = run.sh("echo ran").under(&fault.wrapper).run();

    run.expect_code(69).expect_exact_stdout("");
    run.expect_in_stderr(IO_ERROR);
}

#[test]
fn a_history_that_cannot_be_read_is_not_shown_as_empty() {
    needs!(LinuxHost);
    let locks = Scratch::new();
    fill_history(&locks);
    let fault = Fault::new("read", &locks.file("job.tasklock"));
    fault.start();

    for args in ["history job", "status --max-age 1h --min-hosts 1 job"] {
        let shown = subcommand(&locks, args).under(&fault.wrapper).run();
        shown.expect_code(69).expect_in_stderr(IO_ERROR);
    }
}

#[test]
fn a_history_that_cannot_be_read_is_not_overwritten() {
    needs!(LinuxHost);
    let locks = Scratch::new();
    fill_history(&locks);
    let fault = Fault::new("read", &locks.file("job.tasklock"));
    fault.start();

    let run = Cmd::lock("job", &url(&locks)).arg("true");
    run.under(&fault.wrapper).run().expect_code(0);

    assert_eq!(recorded_runs(&locks), 100);
}

#[test]
fn a_stop_request_that_cannot_be_read_is_reported_and_read_again() {
    needs!(LinuxHost);
    for call in ["stat", "readlink"] {
        let locks = Scratch::new();
        let fault = Fault::new(call, &stop_link(&locks));
        let run = Cmd::lock("job", &url(&locks)).arg("-v");
        let mut job = Job::start(run.under(&fault.wrapper));

        fault.start();
        let unlock = subcommand(&locks, "unlock --no-wait job").run();
        unlock.expect_code(0);
        job.running.wait_for_stderr(IO_ERROR);

        fault.stop();
        job.wait().expect_code(79);
    }
}

#[test]
fn a_stop_request_need_not_be_utf8() {
    let locks = Scratch::new();
    let job = Job::start(Cmd::lock("job", &url(&locks)));
    let status = subcommand(&locks, "status --json job").run();
    let status: Value = serde_json::from_str(&status.stdout).unwrap();
    let holder_id = status["holders"][0]["holder"]["id"].as_str().unwrap();

    let request = [holder_id.as_bytes(), b" ren\xe9@adm"].concat();
    symlink(OsStr::from_bytes(&request), stop_link(&locks)).unwrap();

    job.wait().expect_code(79).expect_in_stderr("@adm");
}

/// Otherwise this run would use another directory than the user's other runs, and not exclude them.
#[test]
fn a_default_directory_that_cannot_be_examined_is_not_replaced_by_another() {
    needs!(LinuxHost, Root);
    let uid = 1_100_000_000 + std::process::id();
    let own = ["/run/lock", "/tmp"].map(|parent| PathBuf::from(format!("{parent}/tasklock-{uid}")));
    let _own = OwnDirectories(own);

    for directory in ["/run/lock".to_owned(), format!("/run/tasklock-{uid}")] {
        let fault = Fault::new("stat", Path::new(&directory));
        fault.start();

        // Inject the fault as the same user, because root in a container can't inspect other users'
        // processes.
        fs::set_permissions(fault.scratch.path(), Permissions::from_mode(0o755)).unwrap();
        let wrapper = as_user(uid).into_iter().chain(fault.wrapper.clone());

        let run = Cmd::lock("job", "local:").args(["--store-timeout", "1s"]);
        let run = run.sh("echo ran").under(wrapper).run();

        run.expect_code(69).expect_exact_stdout("");
        run.expect_in_stderr(&format!("{directory}: {IO_ERROR}"));
    }
}

#[test]
fn a_lock_that_this_user_may_not_read_is_not_taken_for_free() {
    needs!(LinuxHost, Root);
    let locks = Scratch::new();
    let job = Job::start(Cmd::lock("job", &url(&locks)));
    // The lock's files stay private, because they have the mode of the directory at their creation.
    fs::set_permissions(locks.path(), Permissions::from_mode(0o755)).unwrap();
    let foreign = locks.write("apache.lock", "");
    fs::set_permissions(foreign, Permissions::from_mode(0o600)).unwrap();
    let as_nobody = |args| subcommand(&locks, args).under(as_user(65534)).run();

    let status = as_nobody("status *");
    status.expect_code(77).expect_in_stderr("job.tasklock");

    // The private lock files of other programs are none of our business.
    let list = as_nobody("list");
    list.expect_code(0).expect_in_stderr("job.tasklock");
    assert!(!list.stderr.contains("apache"), "{list}");

    expect_held(&locks, "job", "is held by");
    job.succeed();
}

#[test]
fn a_dry_run_fails_if_its_user_may_not_stop_the_holder() {
    needs!(LinuxHost, Root);
    let locks = Scratch::new();
    fs::set_permissions(locks.path(), Permissions::from_mode(0o1777)).unwrap();
    let job = Job::start(Cmd::lock("job", &url(&locks)));

    let options = ["--dry-run", "--wait", "1m", "--replace", "running", "true"];
    let dry_run = Cmd::lock("job", &url(&locks)).args(options);

    let dry_run = dry_run.under(as_user(65534)).run();
    dry_run.expect_code(77).expect_in_stderr("cannot stop");
    job.succeed();
}

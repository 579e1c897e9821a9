//! Which writes are synced, so that they survive a reboot or a power cut.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use rstest::rstest;
use tempfile::TempDir;

use crate::support::rights::{leave_out, needs, needs_tools};
use crate::support::{Cmd, Host, wait_until};

/// A host with its lock files in the build directory, because /tmp may be in memory.
struct DiskHost {
    host: Host,
    locks: TempDir,
    /// The URL names a link in here, because the build directory's path may contain a space.
    _links: TempDir,
}

impl DiskHost {
    fn new() -> Option<DiskHost> {
        let locks = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let links = TempDir::new().unwrap();
        let link = links.path().join("locks");
        symlink(locks.path(), &link).unwrap();

        let host = Host::with_url(&format!("local:{}", link.display()));
        let file_system = host
            .command("stat")
            .args(["-fc", "%T"])
            .arg(locks.path())
            .run();
        if file_system.stdout == "tmpfs\n" {
            leave_out("a disk");
            return None;
        }
        Some(DiskHost {
            host,
            locks,
            _links: links,
        })
    }

    fn state_path(&self) -> PathBuf {
        self.locks.path().join("job.tasklock")
    }

    fn make_compaction_due(&self) {
        self.host.tasklock("--name job true").run().expect_code(0);
        let one_run = fs::read(self.state_path()).unwrap();
        fs::write(self.state_path(), one_run.repeat(200)).unwrap();
    }
}

/// Has strace(1) write the calls that `filter` selects to the file `trace`.
fn traced(host: &Host, args: &str, filter: &str) -> Cmd {
    host.tasklock(args)
        .under(["strace", "-fy", "-o", "trace", "-e", filter])
}

#[rstest]
#[case("--name job --once-per 1h true", true)]
#[case("--name job --once-since 01:00 true", true)]
#[case("--name job --once-key v1 true", true)]
#[case("--name job --sequence 7 false", true)]
#[case("pause job 1h", true)]
#[case("--name job --once-per 1h false", false)]
#[case("--name job --schedule 1h --min-hold 1m true", false)]
#[ignore = "slow"]
fn only_the_records_that_prevent_work_are_synced(#[case] args: &str, #[case] is_synced: bool) {
    needs_tools!("strace");
    let Some(disk) = DiskHost::new() else { return };

    traced(&disk.host, args, "fdatasync").run();

    let trace = disk.host.work.read("trace");
    assert_eq!(
        trace.matches("job.tasklock>").count(),
        usize::from(is_synced),
        "{trace}"
    );
}

#[test]
#[ignore = "slow"]
fn a_compacted_line_is_synced_before_the_file_is_truncated() {
    needs_tools!("strace");
    let Some(disk) = DiskHost::new() else { return };
    disk.make_compaction_due();

    traced(
        &disk.host,
        "--name job true",
        "pwrite64,fdatasync,ftruncate",
    )
    .run()
    .expect_code(0);

    let trace = disk.host.work.read("trace");
    let lines = trace.lines().filter(|line| line.contains("job.tasklock>"));
    let calls = Vec::from_iter(lines.filter_map(|line| line.split_once('(')?.0.rsplit(' ').next()));
    assert_eq!(calls[..3], ["pwrite64", "fdatasync", "ftruncate"]);
}

#[rstest]
#[ignore = "slow"]
fn a_slow_or_failed_sync_fails_no_run(#[values("error=EIO", "delay_exit=7s")] fault: &str) {
    needs_tools!("strace");
    let Some(disk) = DiskHost::new() else { return };
    disk.make_compaction_due();
    let host = &disk.host;

    let filter = format!("inject=fdatasync:{fault}");
    let first = traced(host, "--name job --once-key v1 true", &filter).start();
    wait_until!(host.work.read("trace").contains("fdatasync("));
    let second = host
        .tasklock("--name job --once-key v1 --wait 4s true")
        .run();

    second.expect_code(75).expect_in_stderr("is done");
    first.wait().expect_code(0).expect_not_printed("tasklock:");
}

/// systemd's `SystemCallFilter=~@privileged` kills a process that calls fchown(2).
#[test]
#[ignore = "slow"]
fn a_run_in_its_own_directory_in_memory_neither_syncs_nor_changes_a_group() {
    needs!(FileSystemTypes);
    needs_tools!("strace");
    let locks = TempDir::new_in("/dev/shm").unwrap();
    let host = Host::with_url(&format!("local:{}", locks.path().display()));

    traced(
        &host,
        "--name job --once-key v1 true",
        "fchown,fsync,fdatasync",
    )
    .run()
    .expect_code(0);

    let trace = host.work.read("trace");
    assert!(
        !trace.contains("fchown(") && !trace.contains("sync("),
        "{trace}"
    );
}

#[test]
fn the_check_says_if_a_reboot_erases_the_schedules() {
    needs!(FileSystemTypes);
    let Some(disk) = DiskHost::new() else { return };
    let memory = TempDir::new_in("/dev/shm").unwrap();
    let check = || disk.host.tasklock("status --late");

    let in_memory = check()
        .url(&format!("local:{}", memory.path().display()))
        .run();

    in_memory
        .expect_code(1)
        .expect_in_stdout(
            "no job with --cron or --schedule has run yet, or the store has lost its data",
        )
        .expect_in_stdout("kept in memory");
    check().run().expect_code(1).expect_not_printed("memory");
}

//! Lock files. `store::contract` tests the promises that they share with Redis.

use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use crate::support::{Host, LockFiles, Scratch};

mod crashes;
mod crowd;
mod directory;
mod flock;
mod full_disk;
mod hardened_service;
mod lost_files;
#[cfg(target_os = "linux")] // inotify
mod opened_files;
#[cfg(target_os = "linux")] // strace
mod power_cut;
mod queue;
mod release;
mod sequence_backup;
mod state_file;
mod stop;
mod unreadable;
mod users;

const ROOT: u32 = 0;
const ANN: u32 = 65533;
const BOB: u32 = 65534;

/// Runs `true` under the lock. Unlike `Host::expect_free`, this writes to the lock's files.
#[track_caller]
fn expect_run_succeeds(host: &Host, name: &str) {
    let run = host.tasklock("--name").arg(name).sh("true").run();
    run.expect_code(0).expect_silent();
}

#[track_caller]
fn expect_run_skipped(host: &Host, name: &str, message: &str) {
    let run = host.tasklock("--name").arg(name).sh("true").run();
    run.expect_code(75).expect_in_stderr(message);
}

fn chmod(path: impl AsRef<Path>, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn host_with_lock_directory(owner: u32, mode: u32) -> Host {
    let host = Host::new(LockFiles);
    chown(host.locks.path(), Some(owner), Some(owner)).unwrap();
    chmod(host.locks.path(), mode);
    host
}

fn set_age_in_days(path: &Path, days: u64) {
    let time = SystemTime::now() - Duration::from_hours(24 * days);
    File::open(path).unwrap().set_modified(time).unwrap();
}

fn is_locked(host: &Host, file: &str) -> bool {
    let file = File::open(host.locks.file(file)).unwrap();
    file.try_lock_shared().is_err()
}

fn count_waiters(host: &Host) -> u64 {
    let status = host.tasklock("status --json job").run().json();
    status["waiting"].as_u64().unwrap()
}

fn history_length(host: &Host, name: &str) -> usize {
    let history = host.tasklock("history --json").arg(name).run().json();
    history["runs"].as_array().unwrap().len()
}

/// A command line that runs a program as this user.
fn as_user(uid: u32) -> [String; 4] {
    // support/sandbox.rs explains why `nobody` gets another group.
    let gid = if uid == BOB { 65530 } else { uid };
    [
        "setpriv".to_owned(),
        format!("--reuid={uid}"),
        format!("--regid={gid}"),
        "--clear-groups".to_owned(),
    ]
}

/// The candidates for a user's default lock directory, which are deleted when this is dropped.
struct DefaultDirectories([PathBuf; 2]);

impl Drop for DefaultDirectories {
    fn drop(&mut self) {
        for path in &self.0 {
            let _ = fs::remove_dir_all(path);
        }
    }
}

/// A small file system on a host's lock directory, which is unmounted when dropped.
struct SmallDisk<'a>(&'a Scratch);

impl SmallDisk<'_> {
    /// Mounts 64 KiB (16 pages), and records a success of the lock `once` with `--once-key v1` on it.
    fn mount(host: &Host) -> SmallDisk<'_> {
        SmallDisk::mount_with_size(host, "64k")
    }

    fn mount_with_size<'a>(host: &'a Host, size: &str) -> SmallDisk<'a> {
        let mount =
            host.command("mount")
                .args(["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"]);
        mount.arg(host.locks.path()).run().expect_code(0);
        let disk = SmallDisk(&host.locks);

        host.tasklock("--name once --once-key v1 true")
            .run()
            .expect_code(0);
        disk
    }

    fn fill(&self) {
        let file = File::options()
            .create(true)
            .append(true)
            .open(self.0.file("filler"));
        file.unwrap().write_all(&vec![0; 65 * 1024]).unwrap_err();
    }
}

impl Drop for SmallDisk<'_> {
    fn drop(&mut self) {
        let _ = Command::new("umount")
            .arg("--lazy")
            .arg(self.0.path())
            .status();
    }
}

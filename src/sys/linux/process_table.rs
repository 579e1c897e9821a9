//! Reads information about other processes from /proc.
//!
//! We can't find a job's descendants if /proc is missing, denied or hides them, or under gVisor releases from 2022.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use nix::libc;
use rustix::fs::{AtFlags, CWD, FileType, StatxFlags, makedev, statx};

use crate::sys::process_table::{PipeId, State};
use crate::sys::{Pid, SignalSet};

/// The target of the /proc/PID/ns/pid symlink for a process in the host's PID namespace. The kernel
/// always gives that namespace the same inode number, `PROC_PID_INIT_INO`.
const HOST_PID_NAMESPACE: &str = "pid:[4026531836]";

/// Whether /proc is mounted and belongs to our PID namespace. We can't use another namespace's
/// /proc, because the same PIDs refer to different processes there.
pub fn is_available() -> bool {
    let own = fs::read_link("/proc/self");
    own.is_ok_and(|own| own == Path::new(&Pid::current().to_string()))
}

/// Whether [`children`] works for `pid`. It doesn't without /proc, or if a sandbox denies reading it.
pub fn can_list_children(pid: Pid) -> bool {
    is_available()
        && !is_denied(&format!("/proc/{pid}/task"))
        && !is_denied(&format!("/proc/{pid}/task/{pid}/children"))
}

/// Landlock and AppArmor answer with EACCES. `hidepid` uses other errors, and only hides the processes
/// of other users.
fn is_denied(path: &str) -> bool {
    File::open(path).is_err_and(|error| error.raw_os_error() == Some(libc::EACCES))
}

/// Whether we're running in a container, meaning any PID namespace other than the host's.
pub fn is_in_container() -> bool {
    let namespace = fs::read_link("/proc/self/ns/pid");
    namespace.is_ok_and(|namespace| namespace != Path::new(HOST_PID_NAMESPACE))
}

/// Returns a text that is the same for all processes of this host or container until it restarts, and
/// differs from that of any other host, even if the host names are equal.
pub fn id() -> Option<String> {
    let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let namespace = fs::read_link("/proc/self/ns/pid").ok()?;
    Some(format!("{boot_id}{}", namespace.display())).filter(|_| !boot_id.trim().is_empty())
}

pub fn state(pid: Pid) -> State {
    let Some(status) = Status::read(pid) else {
        return if pid.exists() {
            State::Hidden
        } else {
            State::Gone
        };
    };

    match status.field("State").and_then(|state| state.chars().next()) {
        Some('T') => State::Stopped,
        // If the main thread exits before the other threads, /proc reports a zombie even though the
        // process is still running. So we also check that no other threads are left.
        Some('Z' | 'X') if status.thread_count() <= 1 => State::Zombie,
        _ => State::Running,
    }
}

/// Returns when a process started, in clock ticks since boot.
pub fn start_time(pid: Pid) -> Option<u64> {
    const START_TIME: usize = 22;
    stat_field(&read_text(pid, "stat")?, START_TIME)?
        .parse()
        .ok()
}

/// Returns the raw wait status of a process that has exited but hasn't been reaped.
pub(super) fn status_of_zombie(pid: Pid) -> Option<i32> {
    const STATE: usize = 3;
    const EXIT_CODE: usize = 52;

    let stat = read_text(pid, "stat")?;
    if stat_field(&stat, STATE)? != "Z" {
        return None;
    }
    stat_field(&stat, EXIT_CODE)?.parse().ok()
}

/// Returns a field of /proc/PID/stat, numbered as in proc(5). The second field is the process's name
/// in parentheses, which may itself contain spaces and parentheses.
fn stat_field(stat: &str, number: usize) -> Option<&str> {
    let (_, from_third_field) = stat.rsplit_once(')')?;
    from_third_field.split_whitespace().nth(number - 3)
}

pub(super) fn thread_count(pid: Pid) -> Option<u32> {
    Some(Status::read(pid)?.thread_count())
}

/// Returns the signals that a process ignores, or an empty set if we can't see the process in
/// /proc.
pub fn ignored_signals(pid: Pid) -> SignalSet {
    signals_in_status(pid, "SigIgn")
}

/// Like [`ignored_signals`], but for the signals that have a handler.
pub fn caught_signals(pid: Pid) -> SignalSet {
    signals_in_status(pid, "SigCgt")
}

fn signals_in_status(pid: Pid, field: &str) -> SignalSet {
    let status = Status::read(pid);
    let bits = status.and_then(|status| u64::from_str_radix(status.field(field)?, 16).ok());
    SignalSet::from_bits(bits.unwrap_or(0))
}

/// Returns the parent of `pid`, or `None` if the lookup fails or the parent is outside our
/// container.
pub fn parent(pid: Pid) -> Option<Pid> {
    parse_pid(Status::read(pid)?.field("PPid")?)
}

/// Returns the children of `pid`, oldest first. The list isn't an atomic snapshot: it can miss a
/// child that is still being forked, and if a child exits during the call, one of its siblings can
/// be skipped.
pub fn children(pid: Pid) -> Vec<Pid> {
    if !is_available() {
        return Vec::new();
    }

    // Kernels built without CONFIG_PROC_CHILDREN don't have the `children` files, so fall back to
    // checking the parent of every process.
    if !Path::new("/proc/thread-self/children").exists() {
        return all().filter(|&other| parent(other) == Some(pid)).collect();
    }

    let mut children = Vec::new();
    for thread in entries(&format!("/proc/{pid}/task")) {
        let list = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        children.extend(list.split_whitespace().filter_map(parse_pid));
    }
    children
}

/// Returns the processes whose parent is outside our container: PID 1, and anything started by
/// `docker exec`.
pub fn with_outside_parent() -> Vec<Pid> {
    let statuses = all().filter_map(|pid| Some((pid, Status::read(pid)?)));
    statuses
        .filter(|(_, status)| status.field("PPid") == Some("0"))
        .map(|(pid, _)| pid)
        .collect()
}

/// Returns the name (`comm`) of a process. The kernel truncates the name to 15 bytes, possibly in
/// the middle of a UTF-8 character.
pub fn name(pid: Pid) -> Option<String> {
    let name = read_text(pid, "comm")?;
    Some(name.trim_end_matches('\n').to_owned())
}

/// Returns the title that one of our helper processes has set.
pub fn title(pid: Pid) -> Option<String> {
    Some(arguments(pid).first()?.to_string_lossy().into_owned())
}

/// Returns the arguments of a process, including `argv[0]`. The list is empty if we can't see the
/// process in /proc.
pub fn arguments(pid: Pid) -> Vec<OsString> {
    zero_terminated_strings(pid, "cmdline")
}

/// Returns the value that the environment variable `name` had when the process started.
pub fn environment_variable(pid: Pid, name: &str) -> Option<OsString> {
    let assignments = zero_terminated_strings(pid, "environ");
    assignments.iter().find_map(|assignment| {
        let rest = assignment.as_bytes().strip_prefix(name.as_bytes())?;
        Some(OsStr::from_bytes(rest.strip_prefix(b"=")?).to_owned())
    })
}

/// Returns the path and metadata of a process's executable. This works even if the file was deleted
/// or replaced after the process started.
pub fn executable(pid: Pid) -> Option<(PathBuf, fs::Metadata)> {
    let link = format!("/proc/{pid}/exe");
    let path = fs::read_link(&link).ok()?;
    let path = path.as_os_str().as_bytes();
    let path = path.strip_suffix(b" (deleted)").unwrap_or(path);
    Some((OsStr::from_bytes(path).into(), fs::metadata(&link).ok()?))
}

/// Returns the user ID that a process runs as.
pub fn owner(pid: Pid) -> Option<u32> {
    Some(fs::metadata(format!("/proc/{pid}")).ok()?.uid())
}

/// Returns the contents of /proc/PID/cgroup. Treat the text as opaque: it's only meant for checking
/// whether two processes are in the same cgroups.
pub fn cgroups(pid: Pid) -> Option<String> {
    read_text(pid, "cgroup")
}

/// Returns a path through which we can open the file that process `pid` has open as `fd`.
pub fn descriptor_path(pid: Pid, fd: u8) -> Option<PathBuf> {
    Some(format!("/proc/{pid}/fd/{fd}").into())
}

/// Whether the standard input of `pid` is /dev/null.
pub fn reads_null(pid: Pid) -> bool {
    fs::read_link(format!("/proc/{pid}/fd/0")).is_ok_and(|target| target == Path::new("/dev/null"))
}

/// Identifies the pipe that process `pid` has open as `fd`. Returns `None` if `fd` isn't a pipe.
pub fn pipe(pid: Pid, fd: u8) -> Option<PipeId> {
    let path = descriptor_path(pid, fd)?;

    // The descriptor may be a log on a file server that hangs. stat(2) would wait for that server,
    // and the job would outlive its lease meanwhile, so use only what the kernel has cached.
    let wanted = StatxFlags::TYPE | StatxFlags::INO;
    if let Ok(file) = statx(CWD, &path, AtFlags::STATX_DONT_SYNC, wanted) {
        let id = PipeId(
            makedev(file.stx_dev_major, file.stx_dev_minor),
            file.stx_ino,
        );
        return FileType::from_raw_mode(file.stx_mode.into())
            .is_fifo()
            .then_some(id);
    }

    // Old kernels and some sandboxes lack statx(2). There, a named pipe can only be recognized with
    // stat(2), so we have to take the risk.
    let file = fs::metadata(path).ok()?;
    let id = PipeId(file.dev(), file.ino());
    file.file_type().is_fifo().then_some(id)
}

/// The contents of /proc/PID/status.
struct Status(String);

impl Status {
    fn read(pid: Pid) -> Option<Status> {
        read_text(pid, "status").map(Status)
    }

    fn field(&self, name: &str) -> Option<&str> {
        let mut lines = self.0.lines();
        lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(":\t"))
    }

    fn thread_count(&self) -> u32 {
        let count = self.field("Threads").and_then(|count| count.parse().ok());
        count.unwrap_or(1)
    }
}

fn all() -> impl Iterator<Item = Pid> {
    entries("/proc").filter_map(|entry| parse_pid(entry.file_name().to_str()?))
}

fn entries(directory: &str) -> impl Iterator<Item = fs::DirEntry> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten()
}

fn zero_terminated_strings(pid: Pid, file: &str) -> Vec<OsString> {
    let bytes = read(pid, file).unwrap_or_default();
    let strings = bytes.split_inclusive(|&byte| byte == 0);
    strings
        .map(|string| OsStr::from_bytes(string.strip_suffix(&[0]).unwrap_or(string)).to_owned())
        .collect()
}

/// Reads /proc/PID/`file` as text. Names and paths in /proc can contain arbitrary bytes, so we
/// replace invalid UTF-8 instead of failing.
fn read_text(pid: Pid, file: &str) -> Option<String> {
    Some(String::from_utf8_lossy(&read(pid, file)?).into_owned())
}

fn read(pid: Pid, file: &str) -> Option<Vec<u8>> {
    if !is_available() {
        return None;
    }
    fs::read(format!("/proc/{pid}/{file}")).ok()
}

fn parse_pid(text: &str) -> Option<Pid> {
    Pid::new(text.parse::<i32>().ok()?)
}

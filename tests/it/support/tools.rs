//! Decides which programs a test can run, so that it behaves the same with many tools installed as with few.
//!
//! The tests replace their `PATH` with one that has only the [`BASE_SYSTEM`]. A [`Cmd`] also finds the
//! [`OPTIONAL`] tools that its test has named in `needs_tools!`. Any other optional tool is a trap, which fails
//! the test even if the test ignores the tool's result.

use std::cell::OnceCell;
use std::ffi::{OsStr, OsString};
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::{env, thread};

use nix::unistd::{AccessFlags, access};
use rstest::rstest;

use super::program::SHARED_PROGRAMS;
use super::rights::{IS_LINUX, needs, needs_tools};
use super::{Cmd, Host, LockFiles, Scratch};

/// Programs from a minimal Debian 13, and from the packages that `tests/run` always installs.
const BASE_SYSTEM: &str = "
    [ ar as awk base64 basename bash cat cc chgrp chmod chown chroot chrt cksum cmp comm cp cut dash date dd df
    diff dirname du echo env expr fallocate false find findmnt flock fold getconf getent grep gzip head hostname
    id install ionice ip ld ln locale logger ls md5sum mkdir mkfifo mknod mktemp mount mv nice nohup nproc
    nsenter od paste perl pivot_root printenv printf prlimit pwd readlink realpath redis-cli renice rm rmdir
    run-parts runuser script sed seq setpriv setsid sh sha1sum sha256sum shuf sleep sort stat stdbuf stty su
    sync tac tail tar taskset tee test timeout touch tr true truncate tty umount uname uniq unshare wc whoami
    xargs yes zcat";

/// What `tests/run --all` installs. A tool is a program on the `PATH`, or the absolute path of a file.
const OPTIONAL: &[&str] = &[
    "/usr/sbin/cron",
    "/usr/share/bash-completion/bash_completion",
    "chronic",
    "curl",
    "doas",
    "fish",
    "groff",
    "initdb",
    "jq",
    "make",
    "mandoc",
    "node",
    "npm",
    "openssl",
    "postgres",
    "promtool",
    "ps",
    "psql",
    "python3",
    "shasum",
    "sqlite3",
    "strace",
    "sudo",
    "systemd-analyze",
    "zsh",
];

/// Keeps the original `PATH`, also for a test that runs again in a process of its own.
const MACHINE_PATH: &str = "TESTS_MACHINE_PATH";

static BASE_DIRECTORY: LazyLock<PathBuf> = LazyLock::new(|| SHARED_PROGRAMS.file("base-system"));

static TRAP: LazyLock<PathBuf> = LazyLock::new(|| {
    let script = "#!/bin/sh\necho \"${0##*/}\" >>\"${0%/*}/.undeclared\"\nexit 127\n";
    SHARED_PROGRAMS.program("undeclared-tool", script)
});

thread_local! {
    /// Has a link for each optional tool, either to that tool or to the trap. Each test has its own thread.
    static TEST_DIRECTORY: OnceCell<Scratch> = const { OnceCell::new() };
}

#[ctor::ctor(unsafe)]
fn restrict_path() {
    let will_restart_in_sandbox = IS_LINUX && env::var_os("TESTS_SANDBOX").is_none();
    if will_restart_in_sandbox {
        return;
    }

    fs::create_dir(&*BASE_DIRECTORY).unwrap();
    fs::set_permissions(&*BASE_DIRECTORY, Permissions::from_mode(0o755)).unwrap();
    for name in BASE_SYSTEM.split_whitespace() {
        if let Some(program) = locate(name) {
            symlink(program, BASE_DIRECTORY.join(name)).unwrap();
        }
    }

    let mut path = vec![BASE_DIRECTORY.clone()];
    if !IS_LINUX {
        // macOS has a different base system, so only the traps apply there.
        path.extend(env::split_paths(&machine_path()));
    }

    // SAFETY: no other thread is running yet.
    #[allow(unsafe_code, reason = "every way to start a program has to see it")]
    unsafe {
        env::set_var(MACHINE_PATH, machine_path());
        env::set_var("PATH", env::join_paths(path).unwrap());
    }
}

/// The `PATH` with which the tests were started. A test that mounts over /tmp needs it, because that mount hides
/// the directories on the tests' own `PATH`.
pub(crate) fn machine_path() -> OsString {
    let path = env::var_os(MACHINE_PATH).or_else(|| env::var_os("PATH"));
    path.unwrap_or_default()
}

/// Finds a program on the machine's `PATH`.
pub(crate) fn installed(name: &str) -> Option<PathBuf> {
    env::split_paths(&machine_path())
        .map(|directory| directory.join(name))
        .find(|file| file.is_file() && access(file, AccessFlags::X_OK).is_ok())
}

/// Finds `redis-cli`, or Valkey's name for the same program.
pub(crate) fn redis_cli() -> Option<PathBuf> {
    installed("redis-cli").or_else(|| installed("valkey-cli"))
}

fn locate(tool: &str) -> Option<PathBuf> {
    if tool.starts_with('/') {
        return Some(PathBuf::from(tool)).filter(|file| file.exists());
    }

    // Prefer the distribution's program, because other users may not reach one in a home directory.
    let packaged = Path::new("/usr/bin").join(tool);
    if IS_LINUX && packaged.exists() {
        return Some(packaged);
    }

    if tool == "redis-cli" {
        return redis_cli();
    }

    let program = in_debian_postgresql(tool).or_else(|| installed(tool))?;
    if tool != "python3" {
        return Some(program);
    }

    // The shim of a version manager such as pyenv only works with the machine's `PATH`.
    let mut python = Command::new(program);
    python.args(["-c", "import sys; print(sys.executable, end='')"]);
    let output = python.env("PATH", machine_path()).output().ok()?;
    Some(PathBuf::from(String::from_utf8(output.stdout).ok()?)).filter(|file| file.exists())
}

/// Debian keeps PostgreSQL's server programs off the `PATH`, in one directory for each version.
fn in_debian_postgresql(tool: &str) -> Option<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    versions
        .map(|version| version.path().join("bin").join(tool))
        .filter(|program| program.exists())
        .max()
}

fn test_directory() -> PathBuf {
    let create = || {
        // A test's programs may run as other users.
        let directory = Scratch::new();
        let record = directory.write(".undeclared", "");
        fs::set_permissions(directory.path(), Permissions::from_mode(0o755)).unwrap();
        fs::set_permissions(record, Permissions::from_mode(0o666)).unwrap();

        for tool in OPTIONAL {
            symlink(&*TRAP, directory.file(file_name(tool))).unwrap();
        }
        directory
    };
    TEST_DIRECTORY.with(|directory| directory.get_or_init(create).path().to_owned())
}

fn file_name(tool: &str) -> &str {
    tool.rsplit('/').next().unwrap()
}

/// Lets the current test use `tool`. Returns `false` if the machine lacks that tool.
pub(super) fn declare(tool: &str) -> bool {
    if BASE_SYSTEM.split_whitespace().any(|name| name == tool) {
        return BASE_DIRECTORY.join(tool).exists();
    }
    assert!(
        OPTIONAL.contains(&tool),
        "add {tool} to tests/run, and to OPTIONAL in {}",
        file!()
    );

    let Some(file) = locate(tool) else {
        return false;
    };
    let link = test_directory().join(file_name(tool));
    fs::remove_file(&link).unwrap();
    symlink(file, link).unwrap();
    true
}

/// The path of an optional tool that the current test has declared, for use without a [`Cmd`].
#[track_caller]
pub(crate) fn declared(tool: &str) -> PathBuf {
    let file = fs::read_link(test_directory().join(file_name(tool))).unwrap();
    assert!(file != *TRAP, "this test uses {tool} without needs_tools!");
    file
}

/// Adds the current test's optional tools to `path`, if that `PATH` includes the base system.
pub(super) fn add_to_path(path: &OsStr) -> OsString {
    let mut directories = Vec::from_iter(env::split_paths(path));
    if let Some(index) = directories
        .iter()
        .position(|entry| *entry == *BASE_DIRECTORY)
    {
        directories.insert(index, test_directory());
    }
    env::join_paths(directories).unwrap()
}

/// Fails if `script` has the absolute path of an undeclared tool, which no `PATH` can intercept.
#[track_caller]
pub(crate) fn expect_declared_in(script: &str) {
    for tool in OPTIONAL {
        if tool.starts_with('/') && script.contains(tool) {
            declared(tool);
        }
    }
}

/// Fails if a program of the current test has run into a trap.
pub(super) fn expect_no_undeclared_use() {
    let record = TEST_DIRECTORY.with(|directory| Some(directory.get()?.read(".undeclared")));
    if let Some(tool) = record.unwrap_or_default().lines().next()
        && !thread::panicking()
    {
        panic!("this test uses {tool} without needs_tools!");
    }
}

#[rstest]
#[case::result_ignored("jq --version || true")]
#[case::through_tasklock("tasklock --name job python3 --version")]
#[case::during_a_wait("curl --version; sleep 600")]
#[case::absolute_path("test -x /usr/sbin/cron")]
#[should_panic(expected = "without needs_tools!")]
fn an_undeclared_tool_fails_the_test(#[case] script: &str) {
    Host::new(LockFiles).shell(script).run();
}

#[test]
fn a_declared_tool_works_only_for_its_own_test() {
    needs_tools!("shasum");
    let use_tool = || assert_eq!(Cmd::new("shasum").run().code, Some(0));

    use_tool();

    assert!(thread::spawn(use_tool).join().is_err());
}

#[test]
fn the_other_programs_of_the_machine_are_hidden() {
    needs!(LinuxHost);
    assert!(installed("tsort").is_some());

    Cmd::new("tsort").run().expect_code(127);
    assert!(Command::new("tsort").output().is_err());
}

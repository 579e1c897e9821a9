//! How tasklock finds and executes the command, and what it says if it can't.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;

use rstest::rstest;

use super::fixtures::{AS_NOBODY, open_to_all_users};
use crate::support::rights::needs;
use crate::support::{Host, LockFiles, Redis, Scratch};

#[test]
fn a_command_that_is_not_found_exits_with_127_and_a_hint() {
    let host = Host::new(LockFiles);
    host.work.write("script", "#!/bin/sh\n");
    host.work
        .program("no-interpreter", "#!/no/such/interpreter\n");
    host.work.program("windows", "#!/bin/sh\r\necho ran\r\n");

    for (command, message) in [
        ("./missing", "cannot run ./missing"),
        ("no-such-program-in-path", "cannot run no-such-program"),
        (
            "./no-interpreter",
            "the interpreter in its first line does not exist",
        ),
        (
            "./windows",
            "it has Windows line endings: convert it with dos2unix",
        ),
        ("", "cannot run \"\""),
        ("minutes", "write a duration as one word: 10m"),
        (
            "./script --all",
            "without the quotes, \"./script\" is the command",
        ),
        ("db -psecret", "cannot run \"db …\": no such file"),
        ("/bin/true\r", "cannot run /bin/true\\r"),
        ("run”", "the word has ” (U+201D) instead of \""),
        ("echo a | tr a b", "it needs a shell: use -c '…'"),
        ("cd", "cannot run cd: it needs a shell: use -c 'cd …'"),
        (
            "PASSWORD=a/b",
            "run PASSWORD=…: to set an environment variable, put env in front of it: env PASSWORD=…",
        ),
    ] {
        let finished = host.tasklock("--name job --").arg(command).run();

        finished.expect_error(127, message);
        host.expect_free("job");
    }
}

#[test]
fn a_command_that_cannot_be_executed_exits_with_126() {
    let host = Host::new(LockFiles);
    host.work.write("not-executable", "#!/bin/sh\n");
    fs::create_dir(host.work.file("directory")).unwrap();

    for (command, message) in [
        (".", "cannot run .: it needs a shell: use -c '. …'"),
        ("./directory", "cannot run ./directory"),
        ("./not-executable", "cannot run ./not-executable"),
        ("./not-executable/file", "cannot run ./not-executable/file"),
    ] {
        let finished = host.tasklock("--name job --").arg(command).run();

        finished.expect_error(126, message);
        host.expect_free("job");
    }
}

#[test]
fn without_path_the_default_directories_are_searched() {
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock("--name job -- nosuch")
        .under(["env", "-u", "PATH"])
        .run();

    finished.expect_error(127, "not found in PATH (/bin:/usr/bin)");
}

/// macOS and Fedora have programs with these names, which succeed without any effect on the caller. In
/// `tasklock --name job -- cd /app && ./job`, the job would then run without its lock.
#[rstest]
fn a_shell_builtin_is_refused_even_if_a_program_has_its_name(
    #[values("cd", "ulimit", "umask")] builtin: &str,
) {
    let host = Host::new(LockFiles);
    host.work.program(builtin, "#!/bin/sh\n");
    let tasklock = host.tasklock("--name job --").env("PATH", host.work.path());

    let by_name = tasklock.clone().arg(builtin).run();
    let by_path = tasklock.arg(format!("./{builtin}")).run();

    by_name.expect_error(127, &format!("it needs a shell: use -c '{builtin} …'"));
    by_path.expect_code(0);
}

#[rstest]
fn a_script_without_a_shebang_is_run_by_the_shell(#[values("./script", "script")] command: &str) {
    let host = Host::new(LockFiles);
    host.work.program("script", "echo \"$# $1\"; exit 5\n");
    let path = format!("{}:/usr/bin:/bin", host.work.path().display());

    let finished = host
        .tasklock("--name job --")
        .args([command, "a b"])
        .env("PATH", path)
        .run();

    finished.expect_code(5).expect_exact_stdout("1 a b\n");
    host.expect_free("job");
}

/// tasklock follows bash here. Other shells treat every file that the kernel rejects as a script.
#[test]
fn a_binary_file_is_not_run_as_a_script() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let gzip = b"\x1f\x8b\x08\0\0\0\0\0\0\x03\x03\0\0\0\0\0\0\0\0\0";
    let mut other_architecture = fs::read("/bin/true").unwrap();
    other_architecture[18] = 0xff; // This is e_machine in the ELF header.

    for (content, code) in [
        (&b"\x7fELF\0\0\x01\x02\0garbage\0\0\n"[..], 126),
        (&other_architecture, 126),
        (&other_architecture[..100], 126),
        (gzip, 126),
        // These two are scripts, because their first line has no NUL byte.
        (b"", 0),
        (b"exit 5\n\0\0\0 a payload", 5),
    ] {
        host.work.program("file", content);

        let finished = host.tasklock("--name job -- ./file").run();

        finished.expect_code(code);
        if code == 126 {
            finished.expect_in_stderr("neither a script nor a program for this machine");
        }
        host.expect_free("job");
    }
}

#[test]
fn a_directory_in_path_that_cannot_be_read_is_skipped() {
    needs!(LinuxHost, Root);
    let host = Host::new(Redis);
    open_to_all_users(&host);
    let only_for_root = Scratch::new();
    let path = format!("{}:/usr/bin:/bin", only_for_root.path().display());
    let tasklock = host
        .tasklock("--name job --")
        .env("PATH", path)
        .under(AS_NOBODY);

    tasklock.clone().arg("true").run().expect_code(0);
    tasklock.arg("no-such-program").run().expect_code(127);
}

#[test]
fn arguments_reach_the_command_unchanged() {
    let host = Host::new(LockFiles);
    let args = [
        "",
        " a  b ",
        "two\nlines",
        "*",
        "$HOME",
        "--name",
        "--",
        "-n",
    ];
    let not_utf8 = OsStr::from_bytes(b"not \xff\xfe UTF-8");
    host.work.write("script", "printf '<%s>' \"$@\" > received");

    host.tasklock("--name job -- sh script")
        .args(args)
        .arg(not_utf8)
        .run()
        .expect_code(0);

    assert_eq!(
        fs::read(host.work.file("received")).unwrap(),
        b"<>< a  b ><two\nlines><*><$HOME><--name><--><-n><not \xff\xfe UTF-8>"
    );
}

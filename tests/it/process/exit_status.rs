//! The exit status of a run is that of its command.

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;

use crate::support::rights::{IS_LINUX, needs};
use nix::sys::signal::Signal;

use super::other_users::AS_NOBODY;
use super::{Bench, NAME};
use crate::support::redis::Server;

#[test]
fn a_run_exits_with_the_code_of_its_command() {
    let bench = Bench::new();
    for code in [0, 1, 2, 42, 64, 75, 79, 124, 125, 126, 127, 128, 143, 255] {
        let finished = bench.tasklock().sh(&format!("exit {code}")).run();
        finished.expect_code(code).expect_silent();
    }
    bench.expect_free();
}

#[test]
fn a_run_dies_of_the_signal_that_its_command_died_of() {
    let bench = Bench::new();
    let mut numbers = vec![1, 2, 3, 6, 9, 11, 13, 14, 15];
    if IS_LINUX {
        numbers.extend([40, 64]); // real-time signals
    }
    for number in numbers {
        let finished = bench
            .tasklock()
            .sh(&format!("ulimit -c 0; kill -{number} $$"))
            .run();
        assert_eq!(finished.signal, Some(number), "{finished}");
        finished.expect_silent();
        bench.expect_free();
    }
}

#[test]
fn tasklock_dumps_no_core_when_its_command_does() {
    // The wait status says whether a process dumped core, wherever the machine puts the file.
    let bench = Bench::new();
    let script = "ulimit -c unlimited 2> /dev/null; \"$@\"; exit 0";
    let words = ["bash", "-c", script, "bash"];
    let run = bench.tasklock().sh("ulimit -c 0; kill -QUIT $$");
    let finished = run.under(words).run();
    // The shell would add "(core dumped)".
    finished.expect_code(0).expect_in_stderr("Quit");
    assert!(!finished.stderr.contains("core"), "{finished}");
}

#[test]
fn a_command_that_cannot_be_executed_is_126_and_one_that_is_not_found_127() {
    let bench = Bench::new();
    let plain = bench.scratch.write("plain", "#!/bin/sh\n");
    fs::set_permissions(plain, Permissions::from_mode(0o644)).unwrap();
    bench.scratch.program("orphan", b"#!/no/such/interpreter\n");
    bench
        .scratch
        .program("windows", b"#!/bin/sh\r\necho ran\r\n");
    for (command, code, fragment) in [
        ("./missing", 127, "cannot run ./missing"),
        ("no-such-program-in-path", 127, "cannot run no-such-program"),
        (
            "./orphan",
            127,
            "the interpreter in its first line does not exist",
        ),
        (
            "./windows",
            127,
            "it has Windows line endings: convert it with dos2unix",
        ),
        ("", 127, "cannot run \"\""),
        ("minutes", 127, "write a duration as one word: 10m"),
        (
            "./plain --all",
            127,
            "without the quotes, \"./plain\" is the command",
        ),
        ("run”", 127, "the word has ” (U+201D) instead of \""),
        ("echo a | tr a b", 127, "it needs a shell: use -c '…'"),
        ("cd", 127, "cannot run cd: it needs a shell: use -c 'cd …'"),
        (".", 126, "cannot run .: it needs a shell: use -c '. …'"),
        (
            "PASSWORD=a/b",
            127,
            "run PASSWORD=…: to set an environment variable, put env in front of it: env PASSWORD=…",
        ),
        ("./plain", 126, "cannot run ./plain"),
        ("./locks", 126, "cannot run ./locks"),
        ("./plain/below", 126, "cannot run ./plain/below"),
    ] {
        let finished = bench.tasklock().args(["--", command]).run();
        finished.expect_code(code).expect_in_stderr(fragment);
        assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
        bench.expect_free();
    }
    let without_path = bench
        .tasklock()
        .args(["--", "nosuch"])
        .under(["env", "-u", "PATH"])
        .run();
    without_path
        .expect_code(127)
        .expect_in_stderr("not found in PATH (/bin:/usr/bin)");
}

/// macOS and Fedora have programs with these names, which succeed without any effect on the caller. In
/// `tasklock --name job -- cd /app && ./job`, the job would then run without its lock.
#[test]
fn a_shell_builtin_is_refused_even_if_a_program_has_its_name() {
    let bench = Bench::new();
    for name in ["cd", "ulimit", "umask"] {
        bench.scratch.program(name, b"#!/bin/sh\n");
        let run = |command: &str| {
            let run = bench.tasklock().args(["--", command]);
            run.env("PATH", bench.scratch.path()).run()
        };

        run(name)
            .expect_code(127)
            .expect_in_stderr(&format!("it needs a shell: use -c '{name} …'"));
        run(&format!("./{name}")).expect_code(0);
    }
}

#[test]
fn a_script_without_a_first_line_is_run_by_the_shell() {
    let bench = Bench::new();
    bench.scratch.program("script", b"echo \"$# $1\"; exit 5\n");
    for command in ["./script", "script"] {
        let path = format!("{}:/usr/bin:/bin", bench.scratch.path().display());
        let run = bench
            .tasklock()
            .args(["--", command, "a b"])
            .env("PATH", path);
        run.run().expect_code(5).expect_exact_stdout("1 a b\n");
    }
    bench.expect_free();
}

/// As in bash. Other shells run any file that is no program as a script.
#[test]
fn a_binary_file_is_not_run_as_a_script() {
    needs!(LinuxHost);
    let bench = Bench::new();
    let gzip = b"\x1f\x8b\x08\0\0\0\0\0\0\x03\x03\0\0\0\0\0\0\0\0\0";
    let mut other_machine = fs::read("/bin/true").unwrap();
    other_machine[18] = 0xff; // e_machine
    for (content, code) in [
        (&b"\x7fELF\0\0\x01\x02\0garbage\0\0\n"[..], 126),
        (&other_machine, 126),
        (&other_machine[..100], 126),
        (gzip, 126),
        (b"", 0),
        (b"exit 5\n\0\0\0 a payload", 5),
    ] {
        bench.scratch.program("file", content);
        let finished = bench.tasklock().args(["--", "./file"]).run();
        finished.expect_code(code);
        if code == 126 {
            finished.expect_in_stderr("neither a script nor a program for this machine");
        }
        bench.expect_free();
    }
}

#[test]
fn a_directory_in_path_that_cannot_be_read_is_skipped() {
    needs!(LinuxHost, Root); // It takes a directory of another user.
    let server = Server::start();
    let bench = Bench::on(server.url());
    let secret = bench.scratch.file("secret");
    fs::create_dir(&secret).unwrap();
    fs::set_permissions(&secret, Permissions::from_mode(0o700)).unwrap();
    fs::set_permissions(bench.scratch.path(), Permissions::from_mode(0o755)).unwrap();
    for (command, code) in [("no-such-program", 127), ("true", 0)] {
        let run = bench.tasklock().args(["--", command]).under(AS_NOBODY);
        run.env("PATH", format!("{}:/usr/bin:/bin", secret.display()))
            .run()
            .expect_code(code);
    }
}

#[test]
fn arguments_reach_the_command_unchanged() {
    let bench = Bench::new();
    let strange = OsStr::from_bytes(b"not \xff\xfe UTF-8");
    let words = [
        "",
        " a  b ",
        "two\nlines",
        "*",
        "$HOME",
        "--name",
        "--",
        "-n",
    ];
    let script = r#"for word do printf '<%s>' "$word"; done | od -An -v -tx1 | tr -d ' \n'"#;
    let run = bench
        .tasklock()
        .args(["--", "sh", "-c", script, "sh"])
        .args(words)
        .arg(strange);
    let mut expected = Vec::new();
    for word in words
        .iter()
        .map(|word| word.as_bytes())
        .chain([strange.as_bytes()])
    {
        expected.extend([b"<", word, b">"].concat());
    }
    let hex: String = expected.iter().map(|byte| format!("{byte:02x}")).collect();
    run.run().expect_code(0).expect_exact_stdout(&hex);
}

#[test]
fn the_command_inherits_the_standard_streams() {
    let bench = Bench::new();
    let text = "one\ntwo\n".repeat(50_000);
    let run = bench.tasklock().args(["--", "cat"]).input(&text).run();
    run.expect_code(0)
        .expect_exact_stdout(&text)
        .expect_silent();
    let run = bench.tasklock().sh("echo out; echo err >&2").run();
    run.expect_code(0).expect_exact_stdout("out\n");
    assert_eq!(run.stderr, "err\n");
    let run = bench.tasklock().sh("yes").under([
        "bash",
        "-c",
        "\"$@\" | head -n 1; echo \"${PIPESTATUS[0]}\"",
        "bash",
    ]);
    let pipe = 128 + Signal::SIGPIPE as i32;
    run.run()
        .expect_code(0)
        .expect_exact_stdout(&format!("y\n{pipe}\n"));
}

#[test]
fn other_exit_codes_can_count_as_a_success() {
    let bench = Bench::new();
    let run = |words: &[&str], config: &str| {
        let config = bench
            .scratch
            .write("config", format!("[lock.{NAME}]\n{config}"));
        let run = bench
            .tasklock()
            .args(words)
            .args(["--config".into(), config]);
        run.sh("exit 24").run().code.unwrap()
    };
    for words in ["1,24", "1, 24", "24"] {
        assert_eq!(run(&["--success-codes", words], ""), 0, "{words}");
        assert_eq!(
            run(&[], &format!("success-codes = \"{words}\"")),
            0,
            "{words}"
        );
        assert_eq!(
            run(&[], &format!("success-codes = [{words}]")),
            0,
            "{words}"
        );
    }
    assert_eq!(run(&["--success-codes=24", "--success-codes=1"], ""), 0);
    assert_eq!(run(&["--success-codes=1"], "success-codes = 24"), 24);
    assert_eq!(run(&[], "success-codes = []"), 24);
    for wrong in ["", "1,", "256", "-1", "one"] {
        assert_eq!(
            run(&[&format!("--success-codes={wrong}")], ""),
            64,
            "{wrong}"
        );
    }
}

//! `--report`: the outcome of a run as one line of JSON.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};

use nix::sys::signal::Signal;
use nix::unistd::geteuid;
use rstest::rstest;
use serde_json::Value;

use super::{expect_no_lock_files, expect_skipped};
use crate::support::rights::{IS_LINUX, needs};
use crate::support::{Host, Job, LockFiles, NO_SERVER, Redis, Store, process, wait_until};

const FIELDS: [&str; 13] = [
    "cause",
    "child_exit",
    "child_signal",
    "fence",
    "held_ms",
    "holder",
    "name",
    "outcome",
    "slot",
    "started_at",
    "store",
    "success",
    "waited_ms",
];

/// Parses a report, which has to be a single line with all fields.
#[track_caller]
fn expect_report(text: &str) -> Value {
    assert!(
        text.ends_with('\n') && text.lines().count() == 1,
        "{text:?}"
    );
    let report: Value = serde_json::from_str(text).unwrap();

    assert_eq!(Vec::from_iter(report.as_object().unwrap().keys()), FIELDS);
    let started_at = report["started_at"].as_str().unwrap();
    assert!(
        started_at.starts_with("20") && started_at.ends_with('Z'),
        "{report}"
    );
    report
}

#[test]
fn an_exit_code_of_the_command_can_be_told_from_the_same_code_of_tasklock() {
    let host = Host::new(LockFiles);

    // tasklock itself exits with 79 if it loses the lock.
    let run = host
        .tasklock("--name job --report report")
        .sh("echo $TASKLOCK_FENCE; exit 79")
        .run();

    run.expect_code(79).expect_silent();
    let report = expect_report(&host.work.read("report"));
    assert_eq!(report["name"], "job");
    assert_eq!(report["outcome"], "ran");
    assert_eq!(report["child_exit"], 79);
    assert_eq!(report["child_signal"], Value::Null);
    assert_eq!(report["fence"], run.stdout.trim().parse::<u64>().unwrap());
    assert_eq!(report["slot"], Value::Null);
    assert_eq!(report["store"], host.url);
}

#[test]
fn a_killed_command_is_reported_with_its_signal() {
    let host = Host::new(LockFiles);

    let run = host
        .tasklock("--name job --report report")
        .sh("kill -9 $$")
        .run();

    run.expect_signal(Signal::SIGKILL);
    let report = expect_report(&host.work.read("report"));
    assert_eq!(report["child_signal"], 9);
}

#[test]
#[ignore = "slow"]
fn a_timeout_is_reported_with_the_signal_and_the_duration() {
    let host = Host::new(LockFiles);

    let run = host
        .tasklock("--name job --report report --max-runtime 0.2 sleep 1000")
        .run();

    run.expect_code(124);
    let report = expect_report(&host.work.read("report"));
    assert_eq!(report["outcome"], "timeout");
    assert_eq!(report["child_signal"], Signal::SIGTERM as i32);
    assert!(report["held_ms"].as_u64().unwrap() >= 200);
}

/// `-E` sets the exit code of a skipped run. The report names the store without the URL's password.
#[test]
#[ignore = "slow"]
fn an_unreachable_store_is_the_outcome_or_the_cause_of_a_skip() {
    let host = Host::with_url(NO_SERVER);
    let run = |args| {
        host.tasklock(&format!(
            "--name job --report report --store-timeout 0.2 {args}"
        ))
        .run()
    };

    run("true").expect_code(69);
    let report = expect_report(&host.work.read("report"));
    assert_eq!(report["outcome"], "unavailable");
    assert_eq!(report["store"], "redis://127.0.0.1:1");

    run("--on-unavailable skip -E 9 true").expect_code(9);
    let report = expect_report(&host.work.read("report"));
    assert_eq!(report["outcome"], "skipped");
    assert_eq!(report["cause"], "unavailable");
}

#[test]
fn a_skip_is_reported_with_the_holder() {
    let host = Host::new(LockFiles);
    let _holder = Job::start(host.tasklock("--name job --holder pod-7"));

    expect_skipped(host.tasklock("--name job --report report"));

    let report = expect_report(&host.work.read("report"));
    assert_eq!(report["outcome"], "skipped");
    assert_eq!(report["cause"], "held");
    assert_eq!(report["fence"], Value::Null);
    assert_eq!(report["holder"]["who"], "pod-7");
}

#[rstest]
fn a_job_that_is_done_is_reported_with_the_run_that_did_it(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    for args in [
        "--name nightly --once-since 00:00 --holder root@web3 true",
        "--name keyed --once-key a --holder root@web3 true",
        // A later success without the key must not get the credit.
        "--name keyed --holder root@web4 true",
    ] {
        host.tasklock(args).run().expect_code(0);
    }

    for job in [
        "--name nightly --once-since 00:00",
        "--name keyed --once-key a",
    ] {
        let skipped = host
            .tasklock(&format!("{job} --report /dev/stdout true"))
            .run();

        skipped
            .expect_code(75)
            .expect_in_stderr("is done: root@web3 did it at ");
        let done_by = &skipped.json()["done_by"];
        assert_eq!(done_by["holder"]["who"], "root@web3");
        assert!(done_by["started_at"].is_string());
    }
}

#[test]
fn a_signal_before_the_lock_is_acquired_is_reported_as_an_interruption() {
    needs!(LinuxHost);
    let host = Host::new(Redis);
    host.redis().freeze();
    let run = host.tasklock("--name job --report report true").start();
    wait_until!(process::catches(run.pid(), Signal::SIGTERM));

    run.signal(Signal::SIGTERM);

    run.wait().expect_signal(Signal::SIGTERM);
    let report = expect_report(&host.work.read("report"));
    assert_eq!(report["outcome"], "interrupted");
}

#[rstest]
#[case::missing_directory("/no/such/report", "no such file or directory")]
#[case::directory("/", "is a directory")]
#[case::closed_descriptor("/dev/fd/77", "bad file descriptor")]
fn an_unwritable_path_is_an_error_before_the_lock_is_acquired(
    #[case] path: &str,
    #[case] reason: &str,
) {
    let host = Host::new(LockFiles);

    let run = host
        .tasklock(&format!("--name job --report {path} echo ran"))
        .run();

    run.expect_error(78, &format!("--report: cannot write {path}: {reason}"));
    expect_no_lock_files(&host);
}

/// In `--report $EMPTY ./job`, the job takes the report's place. No file here is executable, because
/// the permission bits don't decide.
#[rstest]
fn a_program_is_never_overwritten(
    #[values(&b"#!/bin/sh\n"[..], b"\x7fELF\x02", b"\xcf\xfa\xed\xfe\x0c", b"\xca\xfe\xba\xbe\0")]
    content: &[u8],
) {
    let host = Host::new(LockFiles);
    let job = host.work.write("job", content);
    symlink("job", host.work.file("link")).unwrap();

    for (args, code, message) in [
        ("job echo ran", 78, "cannot write job: it is a program"),
        ("link echo ran", 78, "it is a program"),
        ("job --dry-run echo ran", 78, "it is a program"),
        ("job", 64, "missing COMMAND"),
    ] {
        let run = host.tasklock(&format!("--name job --report {args}")).run();

        run.expect_error(code, message);
        assert_eq!(fs::read(&job).unwrap(), content);
    }
    expect_no_lock_files(&host);
}

#[rstest]
#[case::executable("# yesterday", 0o755)]
#[case::short("#", 0o644)]
#[case::unreadable("yesterday", 0o200)]
fn any_other_file_is_overwritten(#[case] content: &str, #[case] mode: u32) {
    let host = Host::new(LockFiles);
    let report = host.work.write("report", content);
    fs::set_permissions(&report, Permissions::from_mode(mode)).unwrap();
    let mut run = host.tasklock("--name job --report report true");
    if IS_LINUX && geteuid().is_root() {
        run = run.under(["setpriv", "--bounding-set=-dac_override,-dac_read_search"]);
    }

    run.run().expect_code(0).expect_silent();

    fs::set_permissions(&report, Permissions::from_mode(0o600)).unwrap();
    assert_eq!(expect_report(&host.work.read("report"))["success"], true);
}

/// Otherwise a script would read the outcome of the previous run.
#[rstest]
#[case::invalid_value("--ttl x --report report true", 64)]
#[case::conflict("--on-unavailable run --slots 2 --report report true", 64)]
#[case::unknown_option("--report report --unknown true", 64)]
#[case::missing_configuration("--config /nonexistent --report report true", 78)]
#[case::missing_command("--report report /no/such", 127)]
fn a_mistake_replaces_the_previous_report(#[case] args: &str, #[case] code: i32) {
    let host = Host::new(LockFiles);
    host.tasklock("--name job --report report true")
        .run()
        .expect_code(0);

    host.tasklock(&format!("--name job {args}"))
        .run()
        .expect_code(code);

    let report = expect_report(&host.work.read("report"));
    assert_eq!(report["name"], "job");
    assert_eq!(report["outcome"], "failed");
}

#[test]
fn a_url_that_was_given_as_the_name_is_masked() {
    let host = Host::new(LockFiles);

    host.tasklock("--report report --name redis://u:secret@h true")
        .run()
        .expect_code(64);

    let report = expect_report(&host.work.read("report"));
    assert_eq!(report["name"], "redis://…");
}

#[rstest]
#[case::invalid_option_value("--ttl x", b"", 64)]
#[case::unknown_option("--outpt-on-failure", b"", 64)]
#[case::replace_without_wait("--replace running", b"", 64)]
#[case::wrong_store("--require-redis", b"", 78)]
#[case::invalid_setting("", b"ttl = \"x\"", 78)]
#[case::unknown_setting("", b"unknown-key = 1", 78)]
#[case::syntax_error("", b"holder = no quotes", 78)]
#[case::not_utf8("", b"# Latin-1: caf\xe9", 78)]
fn a_mistake_replaces_a_report_that_the_configuration_file_names(
    #[case] options: &str,
    #[case] setting: &[u8],
    #[case] code: i32,
) {
    let host = Host::new(LockFiles);
    host.work.write(
        "config.toml",
        [b"[lock.job]\nreport = \"report\"\n", setting].concat(),
    );
    host.work.write("report", "yesterday's success\n");

    let run = host
        .tasklock(&format!("{options} --config config.toml --name job true"))
        .run();

    run.expect_code(code);
    let report = expect_report(&host.work.read("report"));
    assert_eq!(report["name"], "job");
    assert_eq!(report["outcome"], "failed");
}

#[test]
fn the_previous_report_stays_while_the_command_is_running() {
    let host = Host::new(LockFiles);
    host.tasklock("--name job --report report")
        .sh("exit 3")
        .run()
        .expect_code(3);

    let second = host
        .tasklock("--name job --report report -- cat report")
        .run();

    assert_eq!(expect_report(&second.stdout)["child_exit"], 3);
    assert_eq!(expect_report(&host.work.read("report"))["child_exit"], 0);
}

#[test]
fn a_report_can_go_to_a_fifo() {
    let host = Host::new(LockFiles);
    host.shell("mkfifo fifo").run().expect_code(0);
    let reader = host.shell("cat fifo").start();

    let run = host.tasklock("--name job --report fifo").sh("exit 6").run();

    run.expect_code(6).expect_silent();
    assert_eq!(expect_report(&reader.wait().stdout)["child_exit"], 6);
}

#[test]
fn a_report_on_standard_error_follows_the_output_of_the_command() {
    let host = Host::new(LockFiles);
    let mut paths = vec!["/dev/stderr", "/dev/fd/2"];
    if IS_LINUX {
        paths.push("/proc/self/fd/2");
    }

    for path in paths {
        let run = host
            .tasklock("--name job --report")
            .arg(path)
            .sh("echo before >&2")
            .run();

        expect_report(run.stderr.strip_prefix("before\n").unwrap());
    }
}

/// With `>` instead of `>>`, tasklock has to share the shell's file offset, or text would be overwritten.
#[test]
fn a_report_on_redirected_standard_output_keeps_its_place_among_other_output() {
    let host = Host::new(LockFiles);
    let script = "(echo a; tasklock --name job --report /dev/stdout echo b && echo c) >output";

    host.shell(script).run().expect_code(0);

    let output = host.work.read("output");
    let rest = output.strip_prefix("a\nb\n").expect(&output);
    expect_report(rest.strip_suffix("c\n").expect(&output));
}

#[rstest]
#[case::deleted("rm build/report", None)]
#[case::replaced("mv build/report old; seq 1000 >build/report", None)]
#[case::new_directory("rm -r build; mkdir build", None)]
#[case::new_working_directory("cd ..; rm -r project; mkdir -p project/build", None)]
#[case::no_directory("rm -r build", Some("cannot write the outcome"))]
#[case::program(
    "rm build/report; echo '#!/bin/sh' >build/report",
    Some("it is a program")
)]
#[case::link(
    "touch other; ln -sf ../other build/report",
    Some("no longer a regular file")
)]
#[case::fifo(
    "rm build/report; mkfifo build/report",
    Some("no longer a regular file")
)]
fn the_report_goes_to_its_path_after_the_job_has_cleaned_up(
    #[case] script: &str,
    #[case] error: Option<&str>,
) {
    let host = Host::new(LockFiles);
    fs::create_dir_all(host.work.file("project/build")).unwrap();

    let run = host
        .tasklock("--name job --report build/report")
        .directory(&host.work.file("project"))
        .sh(script)
        .run();

    run.expect_code(0);
    if let Some(error) = error {
        run.expect_in_stderr(error);
    } else {
        let report = expect_report(&host.work.read("project/build/report"));
        assert_eq!(report["success"], true);
    }
}

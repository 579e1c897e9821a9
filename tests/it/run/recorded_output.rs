//! What `--record-output` keeps of a job's output: the error, but no secret.

use rstest::rstest;

use crate::support::rights::{leave_out, needs};
use crate::support::{Finished, Host, LockFiles, Redis, Store};

/// Runs a failing `command` with both streams in one file, as cron does, and then `tasklock logs`.
fn logs_after_recording(host: &Host, command: &str) -> Finished {
    let script = format!("! tasklock --name job --record-output {command} >output 2>&1");
    host.shell(&script).run().expect_code(0);
    host.tasklock("logs job").run()
}

fn last_line_in_history(host: &Host) -> String {
    let history = host.tasklock("history job --json").run().json();
    history["runs"][0]["last_line"].as_str().unwrap().to_owned()
}

#[test]
fn an_error_is_kept_if_buffered_output_follows_it() {
    let host = Host::new(LockFiles);

    let logs = logs_after_recording(
        &host,
        "-- sh -c 'echo ERROR: database is gone; seq 9000; exit 1'",
    );

    // The log keeps the beginning, leaves out the middle, and keeps thousands of lines at the end.
    logs.expect_in_stdout("\nERROR: database is gone\n…\n");
    logs.expect_in_stdout("\n7000\n");
    assert!(logs.stdout.ends_with("\n9000\n"), "{logs}");
}

/// The log follows a header that ends in "==", and "…" marks what was left out.
#[test]
fn a_long_line_keeps_both_ends_and_its_neighbours() {
    let host = Host::new(LockFiles);
    let body = "x".repeat(100_000);
    host.work.write(
        "text",
        format!("uploading\nrejected: {body}: too large\ngiving up\n"),
    );

    let logs = logs_after_recording(&host, "-- sh -c 'cat text; exit 1'");

    logs.expect_in_stdout("==\nuploading\nrejected: xx");
    logs.expect_in_stdout("xx…xx");
    logs.expect_in_stdout("xx: too large\ngiving up\n");
}

/// The `-c` text may contain a password. The run's own stderr is unchanged, but the recorded copy,
/// which other hosts can read, must not have it.
#[rstest]
#[case::one_line("db -phunter2 )")]
#[case::second_line("true\ndb -phunter2 )")]
#[case::backticks("false `db -phunter2 )`")]
fn the_text_that_bash_repeats_after_a_syntax_error_is_masked(#[case] text: &str) {
    let host = Host::new(LockFiles);
    let job = host.tasklock("--name job --record-output -c").arg(text);

    job.env("SHELL", "/bin/bash")
        .run()
        .expect_in_stderr("hunter2");

    let logs = host.tasklock("logs job").run();
    logs.expect_in_stdout("syntax error")
        .expect_not_printed("hunter2");
    assert!(last_line_in_history(&host).contains("syntax error"));
}

/// `set -x` prints each line of the `-c` text, whose arguments may be secret.
#[test]
fn a_line_that_any_shell_repeats_is_masked_but_not_the_name_of_a_program() {
    let host = Host::new(LockFiles);
    let job = host.tasklock("--name job --record-output -c");
    let job = job.arg("set -x\ntrue -phunter2\n./missing.sh");

    job.env("SHELL", "/bin/sh")
        .run()
        .expect_in_stderr("hunter2");

    let logs = host.tasklock("logs job").run();
    logs.expect_in_stdout("+ …\n+ ./missing.sh\n");
}

#[rstest]
#[case::missing("--record-output ./missing", "was not found")]
#[case::not_recording("./text", "is not executable")]
#[case::quoted_arguments("--record-last-line 'db -phunter2'", "was not found")]
fn the_history_says_why_a_command_was_not_started(
    #[values(LockFiles, Redis)] store: Store,
    #[case] args: &str,
    #[case] reason: &str,
) {
    let host = Host::new(store);
    host.work.write("text", "");

    host.shell(&format!("tasklock --name job {args}")).run();

    host.tasklock("history job").run().expect_in_stdout(reason);
    assert!(!last_line_in_history(&host).contains("hunter2"));
}

/// `--record-output` replaces the job's streams with its own, which another user has to be able to
/// reopen. In the output of `tasklock logs`, "==" ends the header.
#[test]
fn a_job_that_drops_root_can_open_its_standard_streams() {
    needs!(Root, LinuxHost);
    let host = Host::new(LockFiles);
    let drop_root = "setpriv --reuid=65534 --regid=65530 --clear-groups";
    let script = "echo one >/dev/stdout; echo two >/dev/stderr; exit 1";

    let logs = logs_after_recording(&host, &format!("-- {drop_root} sh -c '{script}'"));

    logs.expect_in_stdout("==\none\ntwo\n");
}

/// The output of a failed job is saved beside the lock files, in a file whose name ends in `-failed`.
#[test]
#[ignore = "slow"]
fn saved_output_leaves_half_of_a_small_disk_to_the_locks() {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);

    // Sixteen failed jobs print 24 KB each, on a disk of 256 KB.
    let script = r#"
        mount -t tmpfs -o size=256k tmpfs "$LOCKS" || exit
        for number in $(seq 16); do
            tasklock --name "job-$number" --record-output -- sh -c 'seq 5000; exit 1' >output 2>&1
        done
        cat "$LOCKS"/*-failed | wc -c"#;
    let jobs = host.shell(script).env("LOCKS", host.locks.path());

    let finished = jobs.under(["unshare", "--mount"]).run();

    let saved_bytes: usize = finished.stdout.trim().parse().unwrap();
    assert!((16_000..128 * 1024).contains(&saved_bytes), "{finished}");
}

#[test]
fn a_message_that_the_text_of_c_prints_stays_readable() {
    let host = Host::new(LockFiles);

    let logs = logs_after_recording(&host, r#"-c 'echo "failed (disk is full)"; exit 1'"#);

    logs.expect_in_stdout("failed (disk is full)");
}

/// bash's "Killed" message quotes the command. Only the recorded copy is masked, not the run's
/// stderr.
#[rstest]
#[case::assignment("PASSWORD=hunter2  ./dump db >out && gzip out")]
#[case::in_a_loop("for db in a; do ./dump -p'a&hunter2' $db 1>out; done")]
#[case::in_a_pipeline("true -phunter2 | ./dump -phunter2")]
#[case::in_a_long_pipeline("true | true -phunter2 | ./dump")]
#[case::in_a_function("f() { ./dump -phunter2; }; f; exit 1")]
#[case::on_several_lines("for db in a; do true -phunter2; done | ./dump")]
fn the_command_that_bash_repeats_after_it_was_killed_is_masked(#[case] text: &str) {
    let host = Host::new(LockFiles);
    host.work.program("dump", "#!/bin/sh\nkill -KILL $$");
    let job = host.tasklock("--name job --record-output -c").arg(text);

    job.env("SHELL", "/bin/bash")
        .run()
        .expect_in_stderr("hunter2");

    let logs = host.tasklock("logs job").run();
    logs.expect_in_stdout("Killed")
        .expect_not_printed("hunter2");
    assert!(!last_line_in_history(&host).contains("hunter2"));
}

#[rstest]
fn a_translated_bash_does_not_reveal_the_command(
    #[values("ca", "fi", "fr", "hu", "pt_BR", "ru", "zh_CN")] language: &str,
    #[values("true -phunter2 | ./dump -phunter2", "./dump -phunter2 (")] text: &str,
) {
    let host = Host::new(LockFiles);
    host.work.program("dump", "#!/bin/sh\nkill -KILL $$");
    let hook = host.own_hook("printenv TASKLOCK_OUTPUT >sent");

    let run = host
        .tasklock("--name job --record-output")
        .args(["--notify", &hook, "-c", text])
        .env("SHELL", "/bin/bash")
        .env("LC_ALL", "C.UTF-8")
        .env("LANGUAGE", language)
        .run();

    if run.stderr.contains(": line ") {
        return leave_out("bash's translations");
    }
    run.expect_in_stderr("hunter2");
    let logs = host.tasklock("logs job").run();
    for saved in [
        &logs.stdout,
        &host.work.read("sent"),
        &last_line_in_history(&host),
    ] {
        assert!(!saved.is_empty() && !saved.contains("hunter2"), "{saved}");
    }
}

#[test]
fn the_webhook_of_another_lock_is_masked() {
    let host = Host::new(LockFiles);
    host.work.write(
        "config.toml",
        "[lock.other]\nnotify = 'http://127.0.0.1:1/hooks/hunter2'",
    );
    let job = host.tasklock("--name job --config config.toml --record-output");

    job.sh("cat config.toml >&2; exit 1")
        .run()
        .expect_in_stderr("hunter2");

    let logs = host.tasklock("logs job").run();
    logs.expect_in_stdout("notify = '…'");
}

#[rstest]
#[case::password("PGPASSWORD", "hunter2", "+ : … end")]
#[case::token("GITHUB_TOKEN", "ghp_hunter2", "+ : … end")]
#[case::key("aws_secret_access_key", "hunter2/x", "+ : … end")]
#[case::pwd("MYSQL_PWD", "hunter2", "+ : … end")]
#[case::quote("REDISCLI_AUTH", "it's hunter2", "+ : '…' end")]
#[case::several_lines("SSH_KEY", "hunter2 one\nhunter2 two", "+ : '…\n…' end")]
#[case::too_short("USE_TOKEN", "true", "+ : true end")]
#[case::ordinary_name("MONKEY", "production", "+ : production end")]
fn the_value_of_a_secret_environment_variable_is_masked(
    #[case] name: &str,
    #[case] value: &str,
    #[case] recorded: &str,
) {
    let host = Host::new(LockFiles);
    let job = host
        .tasklock("--name job --record-output --notify")
        .arg("printenv TASKLOCK_OUTPUT >sent");
    let script = format!("pwd >&2; set -x; : \"${name}\" end; {{ exit 1; }} 2>/dev/null");

    let run = job
        .args(["bash", "-c", &script])
        .env(name, value)
        .env("PWD", host.work.path())
        .run();

    assert!(!run.stderr.contains('…'), "{run}");
    let logs = host.tasklock("logs job").run();
    logs.expect_in_stdout(recorded)
        .expect_in_stdout(host.work.path().to_str().unwrap());
    assert!(host.work.read("sent").contains(recorded));
    assert!(!last_line_in_history(&host).contains("hunter2"));
}

#[derive(Clone, Copy)]
enum Origin {
    Environment,
    CommandLine,
}

/// The job prints the value without its name. It uses bash, because dash would drop the variable.
#[rstest]
#[case("db.pass", "…")]
#[case("api.key", "…")]
#[case("DB.PWD", "…")]
#[case("secret.key.base", "…")]
#[case("secret-key-base", "…")]
#[case("db.bypass", "hunter2")]
#[case("key.file", "hunter2")]
fn a_dot_or_a_hyphen_in_the_name_of_a_variable_counts_as_an_underscore(
    #[case] name: &str,
    #[case] recorded: &str,
    #[values(Origin::Environment, Origin::CommandLine)] origin: Origin,
) {
    let host = Host::new(LockFiles);
    let job = host.tasklock("--name job --record-output --");
    let job = match origin {
        Origin::Environment => job.env(name, "hunter2"),
        Origin::CommandLine => job.args(["env", &format!("{name}=hunter2")]),
    };

    let script = format!("printenv {name} >&2; exit 1");
    job.args(["bash", "-c", &script]).run().expect_code(1);

    let logs = host.tasklock("logs job").run();
    logs.expect_in_stdout(&format!("\n{recorded}\n"));
}

#[test]
fn an_assignment_with_a_dot_that_lacks_its_env_is_not_saved_as_the_program() {
    let host = Host::new(LockFiles);

    let run = host.tasklock("--name job -- db.pass=hunter2 true").run();

    run.expect_error(127, "put env in front of it: env db.pass=…");
    let history = host.tasklock("history --json job").run();
    history
        .expect_in_stdout("db.pass=…")
        .expect_not_printed("hunter2");
}

#[test]
fn a_dot_in_the_name_of_a_url_parameter_counts_as_an_underscore() {
    let host = Host::new(LockFiles);
    let reason = "see https://db.test/?api.key=hunter2&page.size=20";

    let pause = host.tasklock("pause job 1h --reason").arg(reason).run();

    pause.expect_code(0).expect_not_printed("hunter2");
    let status = host.tasklock("status job").run();
    status.expect_in_stdout("/?api.key=…&page.size=20");
}

#[rstest]
#[case::plain("PGPASSWORD=hunter2 ./job")]
#[case::exported("cd . && export PGPASSWORD=hunter2; ./job")]
#[case::quoted(r#"PGPASSWORD='a hunter2;'"\$\x"\ y ./job"#)]
#[case::stray_space("PGPASSWORD= hunter2 ./job")]
#[case::from_a_variable("PGPASSWORD=$DB_PW ./job")]
#[case::from_a_variable_in_braces(r#"PGPASSWORD="${DB_PW:?is missing}" ./job"#)]
fn a_secret_that_the_text_of_c_assigns_is_masked(#[case] text: &str) {
    let host = Host::new(LockFiles);
    host.work.program(
        "job",
        "#!/bin/sh\nprintf 'login %s refused\\n' \"$PGPASSWORD\" >&2; exit 1",
    );

    let run = host
        .tasklock("--name job --record-output -c")
        .arg(text)
        .env("DB_PW", "hunter2")
        .run();

    run.expect_in_stderr("hunter2");
    for subcommand in ["logs job", "history job", "history --json job"] {
        let shown = host.tasklock(subcommand).run();
        shown.expect_in_stdout(" …").expect_not_printed("hunter2");
    }
}

/// No shell reads these arguments, so a value doesn't end at a space or at `&`.
#[rstest]
#[case::assignment(&["PGPASSWORD=k9(X &hunter2"], "PGPASSWORD=…")]
#[case::stray_space(&["PGPASSWORD=", "hunter2"], "PGPASSWORD= …")]
#[case::secret_option(&["--encryption-key=hunter2"], "--encryption-key=…")]
#[case::inside_an_option(&["--env=PGPASSWORD=k9(hunter2"], "--env=PGPASSWORD=…")]
#[case::ordinary_option(&["--sort=created_at"], "--sort=created_at")]
fn a_secret_in_an_argument_is_masked_whole(#[case] args: &[&str], #[case] recorded: &str) {
    let host = Host::new(LockFiles);
    let job = host.tasklock("--name job --record-output");

    let job = job.sh("echo \"args: $*\" >&2; exit 1").arg("sh");
    job.args(args).run().expect_code(1);

    let logs = host.tasklock("logs job").run();
    logs.expect_in_stdout(&format!("args: {recorded}\n"));
}

#[test]
fn masking_a_value_does_not_keep_a_password_in_a_url_from_being_recognized() {
    let host = Host::new(LockFiles);
    let job = host
        .tasklock("--name job --record-output")
        .env("DB_PASSWORD", "password");

    job.sh("echo 'https://h/?password=hunter2' >&2; exit 1")
        .run();

    host.tasklock("logs job")
        .run()
        .expect_in_stdout("https://h/?…=…");
}

/// The job crashes while its last lines are still in tasklock's pipe, because the log is slow. Its worker
/// survives SIGTERM and keeps the lock, so the hook is told before the run is over.
#[test]
#[ignore = "slow"]
fn an_early_report_of_a_crash_has_the_output_that_was_still_on_its_way() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let mut log = host.work.gate("log");
    host.work.write(
        "worker",
        "trap 'echo >signalled' TERM; touch ready; while :; do sleep 0.02; done",
    );
    // The numbers overflow one Linux pipe, but fit into two.
    host.work.write(
        "job",
        "sh worker 2>/dev/null & until [ -e ready ]; do sleep 0.02; done
        seq 16000; sleep 0.2; echo disk full; kill -KILL $$",
    );
    let script = "tasklock --name job --kill-after 3s --record-output \
        --notify 'printenv TASKLOCK_OUTPUT | tail -n 1 >last' sh job 2>&1 | { read _ <log; cat >/dev/null; }";
    let _run = host.shell(script).start();

    host.work.wait_for_line("signalled");
    log.open();

    assert_eq!(host.work.wait_for_line("last"), "disk full");
}

#[rstest]
#[case::byte_order_mark("\u{feff}hunter2x")]
#[case::zero_width_space("hunter2\u{200b}xyz")]
#[case::no_break_space("hunter2\u{a0}xyz")]
#[case::colour_code("hunter2\u{1b}[0mxyz")]
#[case::carriage_return("xyz\rhunter2x")]
fn a_secret_with_an_invisible_character_is_masked(#[case] secret: &str) {
    let host = Host::new(LockFiles);

    host.tasklock("--name job --record-output --record-last-line")
        .sh("printf 'tried %s once\\n' \"$DB_PASSWORD\" >&2; exit 1")
        .env("DB_PASSWORD", secret)
        .run()
        .expect_code(1);

    let logs = host.tasklock("logs job").run();
    logs.expect_in_stdout("… once")
        .expect_not_printed("hunter2");
    assert!(last_line_in_history(&host).contains("… once"));
}

#[test]
fn a_repeated_command_with_an_invisible_character_is_masked() {
    let host = Host::new(LockFiles);

    host.tasklock("--name job --record-output")
        .sh("echo \"Beendet      $0\" >&2; exit 1")
        .arg("./dump -phunter2\u{200b}xyz db")
        .run()
        .expect_code(1);

    let logs = host.tasklock("logs job").run();
    logs.expect_in_stdout("Beendet")
        .expect_not_printed("hunter2");
}

#[test]
fn invisible_characters_do_not_make_a_short_value_a_secret() {
    let host = Host::new(LockFiles);

    host.tasklock("--name job --record-output")
        .sh("echo 12 tests OK >&2; exit 1")
        .env("LABEL_PASS", "\u{1b}[32mOK\u{1b}[0m")
        .run()
        .expect_code(1);

    let logs = host.tasklock("logs job").run();
    logs.expect_in_stdout("12 tests OK");
}

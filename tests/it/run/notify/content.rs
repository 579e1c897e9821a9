//! What a notification says about the job, and what it keeps secret.

use rstest::rstest;
use serde_json::{Value, json};

use super::{expect_one_notification, leave_crashed_run, with_notify, with_notify_all};
use crate::support::chat::Chat;
use crate::support::redis::Server;
use crate::support::{Host, LockFiles, Redis, Store};

/// Arguments may be secret. With `--notify-all`, the success after a failure is reported too.
#[test]
fn a_message_names_the_program_without_its_arguments() {
    let host = Host::new(LockFiles);

    with_notify_all(&host, "--name shared false s3cret").run();
    let failure = expect_one_notification(&host, ", command: false");
    with_notify_all(&host, "--name shared true").run();
    let recovery = expect_one_notification(&host, ", command: true");

    assert!(!failure.to_string().contains("s3cret"), "{failure}");
    assert_eq!(recovery["event"], "recovered");
}

/// The next run reports a crash. The crashed run's program was /bin/sh, whereas this run's is `true`.
#[test]
fn a_crash_is_reported_with_the_program_that_crashed() {
    let host = Host::new(LockFiles);
    leave_crashed_run(&host, "shared");

    with_notify(&host, "--name shared true")
        .run()
        .expect_code(0);

    expect_one_notification(&host, ", command: /bin/sh; the next run started");
}

/// Output may be confidential, so only `--record-output` lets it reach a chat.
#[rstest]
#[case::recorded_failure("--record-output", 3, true)]
#[case::not_recorded("--output-on-failure --record-last-line", 3, false)]
#[case::recovery("--record-output", 0, false)]
fn a_url_gets_only_the_recorded_output_of_a_failure(
    #[case] options: &str,
    #[case] code: i32,
    #[case] has_output: bool,
) {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[]);

    // After this failure, a success is a recovery.
    host.tasklock("--name job false").run();

    let run = host.tasklock(&format!("--name job {options} --notify-all {}", chat.url()));
    run.sh(&format!("echo disk full >&2; exit {code}"))
        .run()
        .expect_code(code);

    let text = chat.only_message().text();
    assert_eq!(text.ends_with("\ndisk full\n```"), has_output, "{text}");
    assert_eq!(text.contains("tasklock logs job"), has_output, "{text}");
}

/// A hook may forward its JSON input or `TASKLOCK_MESSAGE` to a chat, so neither has the job's
/// output.
#[test]
fn a_command_hook_gets_the_output_only_in_tasklock_output() {
    let host = Host::new(LockFiles);
    let hook = "printenv TASKLOCK_OUTPUT >output; { cat; printenv TASKLOCK_MESSAGE; } >forwarded";

    let run = host
        .tasklock("--name job --record-output --notify")
        .arg(hook);
    run.sh(r"printf 'dumping\0\ndisk full\n' >&2; exit 3")
        .run()
        .expect_code(3);

    let output = host.work.read("output");
    assert!(
        output.starts_with("dumping") && output.ends_with("\ndisk full\n"),
        "{output:?}"
    );
    let forwarded = host.work.read("forwarded");
    assert!(
        forwarded.contains("exit 3") && !forwarded.contains("disk full"),
        "{forwarded}"
    );
}

#[rstest]
fn a_message_fits_into_a_chat_and_pings_nobody(#[values("x", "@<", "語")] filler: &str) {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[]);
    let line = format!("<!channel> @everyone {}", filler.repeat(500));
    host.work
        .write("log", format!("{line}\n").repeat(50) + "disk full\n");

    let run = host.tasklock("--name <!channel>@everyone --record-output");
    let run = run.args([
        "--reason",
        &line,
        "--holder",
        &line,
        "--notify",
        &chat.url(),
    ]);
    run.sh("cat log >&2; exit 3").run().expect_code(3);

    let text = chat.only_message().text();

    // Chat services accept as few as 2,000 characters. A zero-width space defuses each mention.
    assert!(text.len() < 1900, "{} bytes", text.len());
    assert!(
        text.starts_with("\"<\u{200b}!channel>@\u{200b}everyone\""),
        "{text}"
    );
    assert!(!text.contains("<!") && !text.contains("@e"), "{text}");
    assert!(text.ends_with("\ndisk full\n```"), "{text}");
}

#[test]
fn the_output_cannot_close_its_code_block() {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[]);
    host.work.write("log", "```\n__init__.py\n`````\n");

    let run = host
        .tasklock("--name job --reason ``` --record-output --notify")
        .arg(chat.url());
    run.sh("cat log >&2; exit 3").run();

    let text = chat.only_message().text();
    let [_, output, ""] = Vec::from_iter(text.split("```"))[..] else {
        panic!("expected one code block at the end: {text}");
    };
    assert_eq!(
        output.replace('\u{200b}', ""),
        "\n```\n__init__.py\n`````\n"
    );
}

/// A chat would change a name with Markdown in it, so the reader has to fill that name in.
#[rstest]
#[case("nightly_backup", false)]
#[case("backup@here", false)]
#[case("-a b", false)]
#[case("-a <!channel>", true)]
#[case("__init__", true)]
#[case("&#39;", true)]
#[case("it's", true)]
#[case("```@all", true)]
fn the_suggested_command_works_when_it_is_pasted(
    #[case] name: &str,
    #[case] has_placeholder: bool,
) {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[]);
    let run = host
        .tasklock("--record-output --notify")
        .args([chat.url(), format!("--name={name}")]);
    run.sh("echo disk full >&2; exit 3").run();

    let text = chat.only_message().text();

    let (_, rest) = text.split_once("run:").unwrap();
    let (suggestion, _) = rest.split_once("):\n").unwrap();
    assert_eq!(
        suggestion == " tasklock logs NAME",
        has_placeholder,
        "{text}"
    );
    assert!(
        !["@here", "@all", "<!"]
            .iter()
            .any(|mention| text.contains(mention)),
        "{text}"
    );
    host.shell(&suggestion.replace("NAME", "-- \"$NAME\""))
        .env("NAME", name)
        .run()
        .expect_in_stdout("disk full");
}

#[test]
fn a_topic_is_only_masked_as_part_of_its_url() {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[]);
    let url = format!("{}/backups?tpl=yes&m={{{{.text}}}}", chat.origin);
    let paths = "/var/backups/db.sql /backups/db.sql /backups";
    host.work.write(
        "log",
        format!("{paths}\n{url}\nurl: /backups?tpl\n{}/backups", chat.origin),
    );

    let run = host
        .tasklock("--name job --record-output --notify")
        .arg(url);
    run.sh("cat log >&2; exit 3").run();

    let logs = host.tasklock("logs job").run();
    logs.expect_in_stdout(&format!("{paths}\n…\nurl: …tpl\nhttp://…\n"));
}

/// The webhook's path is /services/s3cret, which has to be masked even without the rest of the URL.
#[rstest]
#[case::lock_files(LockFiles)]
#[ignore = "slow"]
#[case::redis(Redis)]
fn the_url_is_masked_if_the_job_prints_it(#[case] store: Store) {
    let host = Host::new(store);
    let chat = Chat::http(&[]);
    let url = chat.url() + "?token=s3cret&thread=s3cret";

    let run = host
        .tasklock("--name job --record-output")
        .env("TASKLOCK_NOTIFY", url);
    run.sh("echo POST /services/s3cret >&2; echo hook: $TASKLOCK_NOTIFY >&2; exit 3")
        .run();

    let text = chat.only_message().text();
    assert!(
        text.contains("hook: ") && !text.contains("s3cret"),
        "{text}"
    );
    for args in ["logs job", "history --json job"] {
        host.tasklock(args)
            .run()
            .expect_in_stdout("hook: ")
            .expect_not_printed("s3cret");
    }
}

#[test]
fn the_input_of_a_hook_is_the_report_followed_by_three_more_fields() {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job --report report --notify")
        .arg("cat >input");

    run.sh("exit 3").run().expect_code(3).expect_silent();

    let report_fields = host.work.read("report").replace("}\n", ",");
    let input = host.work.read("input");
    let rest = input.strip_prefix(&report_fields).expect(&input);
    let added: Value = serde_json::from_str(&format!("{{{rest}")).unwrap();
    let text = added["text"].as_str().unwrap();
    assert_eq!(
        added,
        json!({"event": "failed", "retry": null, "text": text})
    );
}

#[rstest]
fn a_hook_gets_the_name_and_the_message_verbatim_after_the_release(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let name = "$(touch injected) %s";
    let hook = r#"cat >input
        echo "$TASKLOCK_NAME|$TASKLOCK_MESSAGE" >variables
        tasklock status -- "$TASKLOCK_NAME" >status"#;
    let run = host
        .tasklock("--reason nightly")
        .args(["--name", name, "--notify", hook]);

    run.sh("exit 3").run().expect_code(3).expect_silent();

    let input: Value = serde_json::from_str(&host.work.read("input")).unwrap();
    let text = input["text"].as_str().unwrap();
    let start = format!("\"{name}\" on {} failed", tasklock::sys::host::name());
    assert!(text.starts_with(&start), "{text}");
    assert!(text.ends_with(", reason: nightly"), "{text}");
    assert_eq!(host.work.read("variables"), format!("{name}|{text}\n"));
    assert!(host.work.read("status").contains(": free"));
    assert!(!host.work.file("injected").exists());
}

#[test]
fn the_hook_receives_no_secret() {
    let host = Host::new(LockFiles);
    let server = Server::with().password("s3cret-password").start();
    let url = format!("redis://:s3cret-password@{}", server.address());

    let run = host
        .tasklock("--name job --record-last-line --reason https://ci:s3cret@host/?key=s3cret")
        .env("TASKLOCK_TOKEN", "s3cret-token-of-an-outer-run")
        .env(
            "TASKLOCK_NOTIFY",
            "{ cat; env; } >received # s3cret-webhook",
        )
        .env("WEBHOOK", "inherited");

    // The store's URL comes from an option or from the environment.
    for run in [run.clone().url(&url), run.env("TASKLOCK_URL", &url)] {
        let script = "echo $TASKLOCK_TOKEN >token; echo s3cret >&2; exit 1";
        run.sh(script).run().expect_code(1);

        let received = host.work.read("received");
        assert!(received.contains("WEBHOOK=inherited"), "{received}");
        assert!(!received.contains("s3cret"), "{received}");
        assert!(!received.contains(host.work.read("token").trim()));
    }
}

#[test]
fn the_program_of_c_is_only_named_if_no_other_can_have_failed() {
    let host = Host::new(LockFiles);
    host.work.program("poll", "#!/bin/sh\nexit 3");

    for (text, is_named) in [
        ("./poll", true),
        ("cd . && LEVEL=1 ./poll --all >>log 2>&1;", true),
        ("sleep 0; ./poll", false),
        ("sleep 0 && ./poll", false),
        ("sleep 0\n./poll", false),
        ("echo | ./poll", false),
    ] {
        with_notify(&host, "--name job -c")
            .arg(text)
            .run()
            .expect_code(3);

        let message = expect_one_notification(&host, "failed: exit 3")["text"].to_string();
        assert_eq!(message.contains("command: "), is_named, "{message}");
    }
}

#[test]
fn a_message_does_not_suggest_logs_if_the_output_could_not_be_saved() {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[]);
    let obstacle = host.locks.file("job.tasklock-failed");

    let run = host.tasklock(&format!(
        "--name job --record-output --notify {}",
        chat.url()
    ));
    run.env("OBSTACLE", obstacle)
        .sh(r#"mkdir "$OBSTACLE"; echo disk full >&2; exit 3"#)
        .run()
        .expect_code(3);

    let text = chat.only_message().text();
    assert!(
        text.ends_with("\nLast output:\n```\ndisk full\n```"),
        "{text}"
    );
}

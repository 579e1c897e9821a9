//! What a hook learns about the job: its program, and its recorded output.

use rstest::rstest;

use crate::support::chat::Chat;
use crate::support::{Host, LockFiles, Redis, Store};

#[test]
fn a_message_names_the_program_without_its_arguments() {
    let host = Host::new(LockFiles);

    host.notifying_all("--name shared false s3cret").run();
    let failure = host.expect_sent(", command: false");
    host.notifying_all("--name shared true").run();
    let recovery = host.expect_sent(", command: true");

    assert!(!failure.to_string().contains("s3cret"), "{failure}");
    assert_eq!(recovery["event"], "recovered");
}

#[test]
fn a_crash_is_reported_with_the_program_that_crashed() {
    let host = Host::new(LockFiles);
    host.crash("shared", "");

    host.notifying("--name shared true").run().expect_code(0);

    host.expect_sent("had crashed, command: /bin/sh");
}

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
    host.tasklock("--name job false").run();

    let run = host.tasklock(&format!("--name job {options} --notify-all {}", chat.url()));
    run.sh(&format!("echo disk full >&2; exit {code}"))
        .run()
        .expect_code(code);

    let text = chat.only_message().text();
    assert_eq!(text.ends_with("\ndisk full"), has_output, "{text}");
    assert_eq!(text.contains("tasklock logs job"), has_output, "{text}");
}

#[test]
fn a_command_gets_the_output_only_in_its_own_variable() {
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
    assert!(text.len() < 1900, "{} bytes", text.len());
    assert!(
        text.starts_with("\"<\u{200b}!channel>@\u{200b}everyone\""),
        "{text}"
    );
    assert!(!text.contains("<!") && !text.contains("@e"), "{text}");
    assert!(text.ends_with("\ndisk full"), "{text}");
}

#[rstest]
fn the_url_is_masked_if_the_job_prints_it(#[values(LockFiles, Redis)] store: Store) {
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

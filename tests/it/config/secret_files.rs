//! A secret that is given in place of its file's path.

use rstest::rstest;

use crate::support::tls::Certificates;
use crate::support::{Cmd, Host, LockFiles};

/// A part of each secret below.
const FRAGMENT: &str = "kT9vQ2";
const HINT: &str = "this option takes a file's path";

/// A command with settings under which the file of `option` has to be read.
fn needing_file(host: &Host, certificates: &Certificates, args: &str, option: &str) -> Cmd {
    let tasklock = host
        .tasklock(args)
        .env("TASKLOCK_URL", "rediss://127.0.0.1:1");
    if option == "--tls-key" {
        return tasklock.env("TASKLOCK_TLS_CERT", certificates.ca());
    }
    tasklock
}

#[rstest]
#[case::base64("MIGHkT9vQ2xLm7Zp/kT9vQ2+w==".to_owned())]
#[case::leading_slash("/kT9vQ2xLm7Zp/kT9vQ2".to_owned())]
#[case::too_long_for_a_file_name(FRAGMENT.repeat(60))]
#[case::too_long_for_a_path("kT9vQ2/".repeat(600))]
fn a_secret_in_place_of_its_file_is_refused_without_being_shown(
    #[case] secret: String,
    #[values("--password-file", "--tls-key", "--url-file")] option: &str,
) {
    let host = Host::new(LockFiles);
    let certificates = Certificates::new();

    for args in [
        "--name job -vv --report /dev/stdout -c true",
        "config",
        "doctor",
    ] {
        let run = needing_file(&host, &certificates, args, option)
            .args([option, &secret])
            .run();

        run.expect_not_printed(FRAGMENT);
        assert_ne!(run.code, Some(0), "{run}");
        assert!(
            run.stderr.contains(HINT) || run.stdout.contains(HINT),
            "{run}"
        );
    }
}

#[rstest]
fn a_mistyped_path_is_shown_as_far_as_it_exists(
    #[values("--password-file", "--tls-key", "--url-file")] option: &str,
) {
    let host = Host::new(LockFiles);
    let directory = host.locks.path().display();

    let run = needing_file(&host, &Certificates::new(), "--name job -c true", option)
        .arg(option)
        .arg(host.locks.file(FRAGMENT))
        .run();

    let code = if option == "--tls-key" { 64 } else { 78 };
    run.expect_error(code, &format!("{option}: no such file: {directory}/…"))
        .expect_not_printed(HINT);
}

/// Lock files need no key, so the run doesn't notice that the file is missing.
#[rstest]
#[case::key("kT9vQ2/kT9vQ2+w==", "--tls-key FILE\" ends", "/…")]
#[case::file("key.pem", "/key.pem\" ends", "/key.pem")]
fn an_unused_key_is_repeated_only_if_it_is_a_file(
    #[case] value: &str,
    #[case] suggested: &str,
    #[case] configured: &str,
) {
    let host = Host::new(LockFiles);
    host.work.write("key.pem", "");
    let job = host.tasklock(&format!(
        "--name job --once-key k --wait 10ms --tls-key {value} true"
    ));
    host.tasklock("pause job 1h").run().expect_code(0);

    let skipped = job.run();
    let config = host.tasklock(&format!("config --tls-key {value}")).run();

    skipped.expect_code(75).expect_in_stderr(suggested);
    config
        .expect_in_stdout(configured)
        .expect_not_printed(FRAGMENT);
}

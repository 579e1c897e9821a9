//! Settings that come through a pipe, as in `--config <(…)`, which can be read only once.

use super::write_private;
use crate::support::redis::Server;
use crate::support::tls::Certificates;
use crate::support::{Cmd, Job, Scratch, TASKLOCK};

/// A script without `TASKLOCK_URL`, which would override the settings in the pipe.
fn bash(script: &str) -> Cmd {
    let script = script.replace("tasklock", TASKLOCK);
    Cmd::new("bash").args(["-c", &script])
}

/// A pipe can be read only once, so its settings would be lost if the search for a URL read it
/// again.
#[test]
fn a_configuration_without_a_url_applies() {
    for script in [
        "tasklock config job --config <(echo 'ttl = \"4m\"')",
        "echo 'ttl = \"4m\"' | tasklock config job --config /dev/stdin",
    ] {
        bash(script)
            .run()
            .expect_code(0)
            .expect_in_stdout("ttl = \"4m\"");
    }
}

/// A pipe can be read only once, so the URL has to be remembered. This `kill-after` exceeds the
/// TTL, which only lock files allow, so a subcommand that had lost the `local:` URL could refuse
/// it.
#[test]
fn subcommands_that_check_the_settings_again_see_the_same_url() {
    let locks = Scratch::new();
    let config = write_private(&locks.file("config.toml"), "kill-after = \"5m\"\n");

    for subcommand in ["config job", "doctor", "acquire job --while $$"] {
        let script = format!("tasklock {subcommand} --url-file <(echo local:$LOCKS); exit");
        let run = bash(&script).env("LOCKS", locks.path());
        run.env("TASKLOCK_CONFIG", &config).run().expect_code(0);
    }
}

/// A pipe can be read only once, so both options have to share what was read. The server requires a
/// client certificate.
#[test]
fn one_pipe_can_hold_the_certificate_and_its_key() {
    let certificates = Certificates::new();
    let server = Server::with().tls(&certificates, "yes").start();
    let script =
        "cat $CERT $KEY | tasklock --tls-cert /dev/stdin --tls-key /dev/stdin --name job true";
    bash(script)
        .env("CERT", &certificates.client().cert)
        .env("KEY", &certificates.client().key)
        .env("TASKLOCK_TLS_CA", certificates.ca())
        .env("TASKLOCK_URL", server.tls_url())
        .run()
        .expect_code(0);
}

/// The outer tasklock has drained the pipe, so it passes the URL and the key prefix on in the
/// environment. `check` succeeds only if it finds the same lock.
#[test]
fn the_command_inherits_the_store_settings() {
    let server = Server::start();
    let script = r#"tasklock --config <(printf 'url = "%s"\nkey-prefix = "staging:"\n' "$URL") \
        --name job -- tasklock check"#;

    let run = bash(script).env("URL", server.url()).run();
    run.expect_code(0).expect_silent();
}

/// Store settings from a pipe are normally passed on in the command's environment, because a nested
/// tasklock can't read the pipe again.
#[test]
fn the_command_does_not_inherit_a_password() {
    let server = Server::with().password("hunter2").start();
    let url = server.url().replace("//", "//:hunter2@");
    let script = r#"url=$URL; unset URL; tasklock --config <(echo "url = '$url'") --name job env"#;

    let run = bash(script).env("URL", url).run();

    run.expect_code(0)
        .expect_in_stdout("TASKLOCK_NAME=job")
        .expect_not_printed("hunter2");
}

/// If Redis rejects the password, tasklock reads its settings again. The pipe is empty by then, so
/// tasklock has to remember which URL file it named.
#[test]
fn a_refused_login_reloads_the_files_and_keeps_what_the_pipe_said() {
    let server = Server::with().password("first").start();
    let directory = Scratch::new();
    let url = |password: &str| server.url().replace("//", &format!("//:{password}@"));
    let url_file = write_private(&directory.file("url"), url("first"));

    // Job appends its command, which bash passes on as "$0" "$@".
    let script = r#"exec tasklock --config <(echo "url-file = '$FILE'") --name job "$0" "$@""#;
    let job = Job::start(bash(script).env("FILE", &url_file));

    // Rotate the password, so that the release has to log in with the new one.
    write_private(&url_file, url("second"));
    server.command(&["CONFIG", "SET", "requirepass", "second"]);
    server.command(&["CLIENT", "KILL", "TYPE", "normal"]);

    job.succeed().expect_silent();
}

//! `--password-file`. `run/credential_rotation.rs` covers a password that changes.

use rstest::rstest;

use super::{ConfigFiles, set_mode, write_private};
use crate::support::cluster::Cluster;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::{Cmd, Host, LockFiles, Scratch, TASKLOCK};

const PASSWORD: &str = " p@ss/w%41rd:#'x ";
/// A part of the password that survives any quoting.
const FRAGMENT: &str = "41rd";

fn server() -> Server {
    let server = Server::start();
    server.command(&[
        "ACL",
        "SETUSER",
        "jobs",
        "on",
        &format!(">{PASSWORD}"),
        "~*",
        "&*",
        "+@all",
    ]);
    server.command(&["CONFIG", "SET", "requirepass", PASSWORD]);
    server
}

/// A home directory with the password files `right` and `wrong`, and with this configuration file.
fn files(config: &str) -> ConfigFiles {
    let files = ConfigFiles::with_user_file(config);
    for directory in [
        files.home.path().to_owned(),
        files.home.file(".config/tasklock"),
    ] {
        write_private(&directory.join("right"), format!("{PASSWORD}\n"));
        write_private(&directory.join("wrong"), "wrong\n");
    }
    files
}

/// Ends the command with a nested run in another directory.
fn with_nested_run(run: Cmd) -> Cmd {
    run.sh(&format!("cd / && '{TASKLOCK}' --name inner env"))
}

#[rstest]
#[case::no_line_ending("", 0)]
#[case::unix("\n", 0)]
#[case::windows("\r\n", 0)]
#[case::only_one_line_ending_is_dropped("\n\n", 77)]
#[case::no_space_is_dropped(" \n", 77)]
fn the_password_is_taken_literally(#[case] ending: &str, #[case] code: i32) {
    let server = server();
    let files = files("");
    write_private(&files.home.file("secret"), format!("{PASSWORD}{ending}"));

    let run = files
        .tasklock("--name job --password-file secret")
        .url(&server.url())
        .arg("true")
        .run();

    run.expect_code(code).expect_not_printed(FRAGMENT);
    assert_eq!(
        run.stderr.contains("the password is from "),
        code != 0,
        "{run}"
    );
}

#[test]
fn the_file_completes_any_url_without_a_password() {
    let server = server();
    let address = server.address();

    for url in [
        format!("redis://jobs@{address}/1"),
        format!("redis://jobs:@{address}"),
        format!("redis://:@{address}"),
        server.unix_url(),
    ] {
        let run = files("")
            .tasklock("--name job --password-file right")
            .url(&url)
            .arg("true")
            .run();
        run.expect_code(0).expect_silent();
    }
}

#[test]
#[ignore = "slow"]
fn every_node_of_a_cluster_gets_the_password() {
    let cluster = Cluster::with(|node| node.password("secret").config("masterauth", "secret"));
    let host = Host::with_url(&cluster.url());
    write_private(&host.work.file("secret"), "secret\n");

    host.tasklock("--name job true").run().expect_code(77);
    for name in ["a", "b", "c", "d"] {
        host.tasklock(&format!("--password-file secret --name {name} true"))
            .run()
            .expect_code(0);
    }
    let list = host.tasklock("list --json --password-file secret").run();
    assert_eq!(list.expect_code(0).stdout.lines().count(), 4);
}

#[rstest]
#[case::missing("missing", "no such file: ")]
#[case::empty("empty", "empty is empty")]
#[case::only_a_line_ending("newline", "newline is empty")]
#[case::directory(".config", "cannot read ")]
#[case::binary("binary", "is not valid UTF-8")]
fn an_unusable_file_runs_nothing_unless_it_does_not_apply(
    #[case] name: &str,
    #[case] message: &str,
) {
    let server = Server::with().password("secret").start();
    let files = files("");
    for (name, content) in [
        ("empty", &b""[..]),
        ("newline", b"\n"),
        ("binary", b"\xff41rd"),
    ] {
        files.home.write(name, content);
    }
    let run = |url: &str| {
        let tasklock = files.tasklock(&format!("--name job --password-file {name}"));
        tasklock.url(url).sh("touch ran").run()
    };

    run(&format!("redis://{}", server.address()))
        .expect_error(78, message)
        .expect_in_stderr("--password-file: ")
        .expect_not_printed(FRAGMENT);
    assert!(!files.home.file("ran").exists());

    for url in [
        files.local_url(),
        format!("redis://:secret@{}", server.address()),
    ] {
        run(&url).expect_code(0).expect_silent();
    }
}

/// Each source has a higher precedence than those before it.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
enum Source {
    Top,
    Section,
    Variable,
    Flag,
}

#[rstest]
fn a_url_hides_the_password_files_of_lower_precedence(
    #[values(Source::Top, Source::Section, Source::Variable, Source::Flag)] url_source: Source,
    #[values(Source::Top, Source::Section, Source::Variable, Source::Flag)] file_source: Source,
) {
    let server = server();
    let settings = [
        ("url", server.url(), url_source),
        ("password-file", "right".to_owned(), file_source),
    ];
    let from = |wanted| {
        settings
            .iter()
            .filter(move |(_, _, source)| *source == wanted)
    };
    let lines = |source| {
        String::from_iter(from(source).map(|(key, value, _)| format!("{key} = '{value}'\n")))
    };
    let section = lines(Source::Section);
    let files = files(&format!(
        "{}[lock.job]\n{section}[lock.inner]\n{section}",
        lines(Source::Top)
    ));

    let mut run = files.tasklock("--name job");
    for (key, value, _) in from(Source::Variable) {
        run = run.env(
            &format!("TASKLOCK_{}", key.to_uppercase().replace('-', "_")),
            value,
        );
    }
    for (key, value, _) in from(Source::Flag) {
        run = run.arg(format!("--{key}={value}"));
    }
    let run = with_nested_run(run).run();

    run.expect_not_printed(FRAGMENT);
    if file_source >= url_source {
        run.expect_code(0).expect_in_stdout("TASKLOCK_NAME=inner");
    } else {
        run.expect_error(77, "/right because it has a higher precedence");
    }
}

#[test]
fn a_nested_run_gets_no_password_that_the_outer_run_has_kept_from_the_server() {
    let open = Server::start();
    let protected = Server::with().password("secret").start();
    open.command(&["CONFIG", "RESETSTAT"]);

    for url in [
        open.url(),
        format!("redis://:secret@{}", protected.address()),
    ] {
        let files = files("");
        let run = files
            .tasklock("--name job")
            .url(&url)
            .env("TASKLOCK_PASSWORD_FILE", "wrong");

        with_nested_run(run)
            .run()
            .expect_code(0)
            .expect_not_printed("PASSWORD_FILE");
    }
    assert!(!open.info("commandstats").contains_key("cmdstat_auth"));
}

#[test]
fn a_rejected_login_says_which_password_was_sent() {
    let open = Server::start();
    let protected = server();
    let run = |url: &str| {
        files("")
            .tasklock("--name job --password-file right")
            .url(url)
            .arg("true")
            .run()
    };

    run(&open.url()).expect_error(77, "(remove password-file)");
    run(&format!("redis://:old@{}", protected.address()))
        .expect_error(77, "the password in the URL overrides ");
}

#[test]
fn the_file_may_be_a_pipe() {
    let server = server();
    let script = format!("cat right | '{TASKLOCK}' --name job --password-file /dev/stdin true");
    let files = files("");

    let run = Cmd::new("sh")
        .args(["-c", &script])
        .directory(files.home.path());

    run.env("TASKLOCK_URL", server.url())
        .run()
        .expect_code(0)
        .expect_silent();
}

#[test]
fn the_password_appears_in_no_output() {
    let server = server();
    let files = files(&format!(
        "url = '{}'\npassword-file = 'right'\nnotify = 'env >hook; cat >>hook'",
        server.url()
    ));

    let job = "cat right >&2; set -x; : \"$(cat right)\"; exit 3";
    files
        .tasklock("--name job --record-output")
        .sh(job)
        .run()
        .expect_code(3);

    for args in [
        "config",
        "config --json",
        "doctor",
        "logs job",
        "history job",
        "-vv --name other env",
    ] {
        files.tasklock(args).run().expect_not_printed(FRAGMENT);
    }
    files.tasklock("logs job").run().expect_in_stdout("…");
    let hook = files.home.read("hook");
    assert!(
        hook.contains("TASKLOCK_OUTPUT=…") && !hook.contains(FRAGMENT),
        "{hook}"
    );
}

#[test]
fn a_world_readable_file_is_mentioned_but_never_refused() {
    let server = Server::with().password("secret").start();
    let public = Scratch::world_readable();
    let file = public.write("password", "secret");
    let files = files(&format!(
        "url = 'redis://{}'\npassword-file = {file:?}",
        server.address()
    ));
    let mention = "other users can read the password in";

    files
        .tasklock("--name job true")
        .run()
        .expect_code(0)
        .expect_silent();
    files
        .tasklock("config")
        .run()
        .expect_code(0)
        .expect_in_stdout(mention);
    let code = files
        .tasklock("doctor")
        .run()
        .expect_in_stdout(mention)
        .code;

    set_mode(&file, 0o600);
    files.tasklock("config").run().expect_not_printed(mention);
    assert_eq!(
        files
            .tasklock("doctor")
            .run()
            .expect_not_printed(mention)
            .code,
        code
    );
}

/// Otherwise, such a user could have any file of the job's user sent to a server of their own.
#[test]
fn a_file_that_other_users_can_change_cannot_name_a_password_file() {
    needs!(LinuxHost);
    let server = server();
    let files = files(&format!(
        "url = '{}'\npassword-file = 'right'",
        server.url()
    ));
    set_mode(&files.user_file(), 0o666);

    let run = files.tasklock("--name job true").run();

    run.expect_code(77)
        .expect_in_stderr("password-file is ignored, because other users can write to");
}

#[rstest]
#[case::plain("kT41rd")]
#[case::base64("kT41rd/41rd==")]
#[case::leading_slash("/kT41rd")]
#[case::like_a_url("kT41rd://x")]
#[case::too_long_for_a_file_name(&"kT41rd".repeat(50))]
fn a_password_in_place_of_its_file_appears_in_no_output(#[case] password: &str) {
    let server = server();
    let (url, address) = (server.url(), server.address());
    let files = files(&format!("url = '{url}'\nnotify = 'cat >>hook'"));

    for (args, code) in [
        ("--name job true", 78),
        ("doctor", 78),
        (&format!("--url {url} --name job true"), 77),
        (&format!("--url redis://:old@{address} --name job true"), 77),
        (
            &format!("config --url local: --password-file {password}"),
            0,
        ),
        (
            &format!("config --json --url local: --password-file {password}"),
            0,
        ),
    ] {
        let run = files.tasklock(args).env("TASKLOCK_PASSWORD_FILE", password);
        run.run().expect_code(code).expect_not_printed(FRAGMENT);
    }

    let hook = files.home.read("hook");
    assert!(
        hook.contains("TASKLOCK_PASSWORD_FILE: ") && !hook.contains(FRAGMENT),
        "{hook}"
    );
}

#[test]
fn the_part_of_the_path_that_exists_is_shown() {
    let files = files("url = 'redis://127.0.0.1:1'");
    let config = |path| files.tasklock("config --password-file").arg(path).run();

    config(".config/tasklock/right").expect_in_stdout("/.config/tasklock/right\"");
    config(".config/tasklock/rihgt").expect_error(78, "/.config/tasklock/…");
    config(".config/takslock/right").expect_error(78, "/.config/…");
}

#[rstest]
#[case::configured_url("")]
#[case::url("--url URL")]
#[case::url_file("--url-file url")]
#[case::config("--config other.toml")]
#[case::key_prefix("--key-prefix other:")]
fn a_suggested_command_logs_in_to_the_store_of_the_run(#[case] options: &str) {
    let server = server();
    let files = files(&format!("url = '{}'", server.url()));
    let other_url = format!("redis://{}/1", server.address());
    files.home.write("url", &other_url);
    files
        .home
        .write("other.toml", format!("url = '{other_url}'"));
    let run = |args: &str| {
        files
            .tasklock(&args.replace("--url URL", &format!("--url {other_url}")))
            .run()
    };
    let options = format!("--password-file right {options}");
    run(&format!("pause job 1h {options}")).expect_code(0);
    let job = format!("--name job --once-key k --wait 10ms {options} true");

    let skipped = run(&job);
    let (_, suggestion) = skipped.stderr.split_once("\"tasklock ").unwrap();
    let (suggestion, _) = suggestion.split_once("\" ends the pause").unwrap();
    run(suggestion).expect_code(0);

    run(&job).expect_code(0);
}

#[rstest]
#[case::in_the_environment("", "resume job\" ends")]
#[case::descriptor("--password-file /dev/stdin", "job --password-file FILE\" ends")]
#[case::password("--password-file kT41rd", "job --password-file FILE\" ends")]
fn a_suggested_command_repeats_only_a_path_that_it_needs_and_can_use(
    #[case] option: &str,
    #[case] ending: &str,
) {
    let host = Host::new(LockFiles);
    let job = host
        .tasklock(&format!(
            "--name job --once-key k --wait 10ms {option} true"
        ))
        .env("TASKLOCK_PASSWORD_FILE", "right");
    host.tasklock("pause job 1h").run().expect_code(0);

    job.run().expect_code(75).expect_in_stderr(ending);
}

#[rstest]
#[case::blank_first_line("\n41rd\n", ", and has a line break")]
#[case::blank_last_line("41rd\r\n\r\n", ", and has a line break")]
#[case::leading_space(" 41rd\n", ", and has a space at its start or end")]
#[case::trailing_tab("41rd\t\n", ", and has a space at its start or end")]
#[case::merely_wrong("old 41rd\r\n", "")]
fn a_rejected_login_names_a_stray_character(#[case] content: &str, #[case] remark: &str) {
    let server = server();
    let files = files(&format!("url = '{}'", server.url()));
    write_private(&files.home.file("secret"), content);

    let run = files
        .tasklock("--name job --password-file secret true")
        .run();

    run.expect_error(77, &format!("/secret{remark})"))
        .expect_not_printed(FRAGMENT);
}

//! A path that starts with `~/` in a place where no shell expands it.

use std::fs;

use rstest::rstest;

use crate::support::tls::Certificates;
use crate::support::{Host, LockFiles};

const ADVICE: &str = "~ is not expanded";

#[rstest]
#[case("--config=~/file", 78)]
#[case("--report=~/file", 78)]
#[case("--url rediss://127.0.0.1:1 --tls-ca=~/file", 64)]
#[case("--url local:~/locks", 64)]
#[case("--url unix://~/redis.sock", 64)]
#[case("~/program", 127)]
fn the_error_about_a_path_names_its_tilde(#[case] args: &str, #[case] code: i32) {
    let host = Host::new(LockFiles);
    let run = |args: &str| host.tasklock(&format!("--name job {args} echo ran")).run();

    run(args).expect_error(code, ADVICE).expect_exact_stdout("");
    run(&args.replace('~', "backup~"))
        .expect_code(code)
        .expect_not_printed(ADVICE);
}

#[rstest]
fn the_rest_of_a_secret_s_path_stays_hidden(
    #[values("password-file", "tls-key", "url-file")] key: &str,
) {
    let host = Host::new(LockFiles);
    let certificates = Certificates::new();
    let store = match key {
        "url-file" => String::new(),
        "tls-key" => format!(
            "url = 'rediss://127.0.0.1:1'\ntls-cert = {:?}",
            certificates.ca()
        ),
        _ => "url = 'redis://127.0.0.1:1'".to_owned(),
    };
    host.work.write("store.toml", &store);
    host.work
        .write("all.toml", format!("{store}\n{key} = '~/hunter2'"));
    let variable = format!("TASKLOCK_{}", key.to_uppercase().replace('-', "_"));

    for command in [
        format!("tasklock --config store.toml --{key}='~/hunter2'"),
        format!("{variable}='~/hunter2' tasklock --config store.toml"),
        "tasklock --config all.toml".to_owned(),
    ] {
        host.shell(&format!(
            "unset TASKLOCK_URL; {command} --name job echo ran"
        ))
        .run()
        .expect_in_stderr(ADVICE)
        .expect_not_printed("hunter2")
        .expect_exact_stdout("");
    }
}

#[test]
fn a_directory_that_is_really_named_tilde_is_used() {
    let host = Host::new(LockFiles);
    fs::create_dir(host.work.file("~")).unwrap();
    host.work.write("~/config.toml", "");

    let existing = host
        .tasklock("--name job --config=~/config.toml true")
        .run();
    let missing = host.tasklock("--name job --config=~/other.toml true").run();

    existing.expect_code(0).expect_silent();
    missing.expect_code(78).expect_not_printed(ADVICE);
}

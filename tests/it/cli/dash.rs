//! The warning about `&>`, which dash reads as "run in the background".

use std::os::unix::fs::symlink;
use std::path::Path;

use rstest::rstest;

use crate::support::rights::{needs, needs_tools};
use crate::support::{Cmd, Host, Job, LockFiles, NO_SERVER, Redis, Store};

const DASH: &str = "/bin/dash";

const WARNING: &str = ", &> starts a command in the background, where the lock doesn't cover it: write \
                       >FILE 2>&1 or >>FILE 2>&1 instead\n";

/// `tasklock --name job OPTIONS -c TEXT`, with dash as the user's shell.
fn in_dash(host: &Host, options: &str, text: &str) -> Cmd {
    host.tasklock(&format!("--name job {options} -c"))
        .arg(text)
        .env("SHELL", DASH)
}

#[rstest]
fn the_job_runs_as_before_with_one_warning_that_shows_none_of_its_text(
    #[values("", "-q", "-q --output-on-failure")] options: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let text = ": hunter2 &>/dev/null; : &>>log; touch ran";

    let run = in_dash(&host, options, text).run();

    run.expect_code(0);
    assert_eq!(run.stderr, format!("tasklock: in {DASH}{WARNING}"));
    assert!(host.work.file("ran").exists());
}

#[test]
fn the_warning_has_an_event_code_and_changes_no_exit_code() {
    let host = Host::new(LockFiles);

    let run = in_dash(&host, "-q --log-format json", ": &>log; exit 3").run();

    let [event] = run.expect_code(3).log_events().try_into().unwrap();
    assert_eq!(event["event"], "background_command");
}

#[test]
fn a_skipped_run_prints_nothing_new_but_its_dry_run_warns() {
    let host = Host::new(LockFiles);
    let run = |options| in_dash(&host, options, "touch ran &>/dev/null").run();

    run("-q --dry-run").expect_code(0).expect_in_stderr(WARNING);
    let holder = Job::start(host.tasklock("--name job"));
    run("-q").expect_code(75).expect_silent();
    run("-q --dry-run")
        .expect_code(75)
        .expect_in_stderr(WARNING);

    holder.succeed();
    assert!(!host.work.file("ran").exists());
}

#[test]
fn a_run_warns_only_if_it_starts_the_command_during_an_outage() {
    let host = Host::with_url(NO_SERVER);
    let run = |choice| {
        let options = format!("--store-timeout 100ms --on-unavailable {choice}");
        in_dash(&host, &options, ": &>/dev/null").run()
    };

    run("fail").expect_code(69).expect_not_printed("&>");
    run("run").expect_code(0).expect_in_stderr(WARNING);
}

#[rstest]
#[case("true&>log", true)]
#[case("true &>> log", true)]
#[case("true && true &>log", true)]
#[case("(true)&>log", true)]
#[case("echo \"it's\" '\"' \\\" &>log", true)]
#[case("echo '\\' &>log", true)]
#[case("echo $# a#b &>log", true)]
#[case("# it's a comment\ntrue &>log", true)]
#[case(
    "echo \"$(echo \"it's\" ')')\" \"`echo a`\" \"$((1 + (2)))\" &>log",
    true
)]
#[case("true &>log <<END\nEND", true)]
#[case("true >log 2>&1", false)]
#[case("true 2>&1 >log", false)]
#[case("true & >log", false)]
#[case("true &''>log || true", false)]
#[case("true &&>log", false)]
#[case("echo '&>' \"&>\" \"\\\"&>\" \\&>log", false)]
#[case("true # &>log", false)]
#[case("true;# &>log\ntrue", false)]
#[case("bash -c 'true &>log'", false)]
#[case("echo \"$(bash -c \"true &>log\")\"", false)]
#[case("echo \"`bash -c \"true &>log\"`\"", false)]
#[case("bash <<END\ntrue &>log\nEND", false)]
#[case("cat <<-END &>log\nEND", false)]
fn only_an_operator_outside_quotes_and_comments_counts(#[case] text: &str, #[case] warns: bool) {
    let host = Host::new(LockFiles);

    let run = in_dash(&host, "", text).run();

    run.expect_code(0);
    assert_eq!(run.stderr.contains(WARNING), warns, "{run}");
}

/// `./sh` is a link to dash, and `./dash` is a link to bash.
#[rstest]
#[case("./sh -c TEXT", true)]
#[case("./sh -ec TEXT name", true)]
#[case("./sh -ceu TEXT", true)]
#[case("./sh -c true TEXT", false)]
#[case("./sh -e script TEXT", false)]
#[case("./sh -e -c TEXT", false)]
#[case("./sh script -c TEXT", false)]
#[case("./sh --c TEXT", false)]
#[case("env ./sh -c TEXT", false)]
#[case("./dash -c TEXT", false)]
#[case("echo -c TEXT", false)]
#[case("./missing -c TEXT", false)]
fn only_dash_with_c_as_its_first_argument_counts(#[case] command: &str, #[case] warns: bool) {
    let host = Host::new(LockFiles);
    symlink(DASH, host.work.file("sh")).unwrap();
    symlink("/bin/bash", host.work.file("dash")).unwrap();
    host.work.write("script", "");
    let argv = command.split(' ').map(|arg| arg.replace("TEXT", ": &>log"));

    let run = host.tasklock("--name job --").args(argv).run();

    let warning = format!("tasklock: in ./sh{WARNING}");
    assert_eq!(run.stderr.contains("&>"), warns, "{run}");
    assert_eq!(run.stderr == warning, warns, "{run}");
}

#[test]
fn a_shell_on_the_path_is_named_by_where_it_was_found() {
    let host = Host::new(LockFiles);
    let shell = host.work.file("shell");
    symlink(DASH, &shell).unwrap();

    let run = host.tasklock("--name job -- shell -c").arg(": &>log");

    run.env("PATH", host.work.path())
        .run()
        .expect_warning(&format!("tasklock: in {}{WARNING}", shell.display()));
}

#[test]
fn the_default_shell_is_judged_by_what_it_links_to() {
    let host = Host::new(LockFiles);
    let is_dash = Path::new("/bin/sh")
        .canonicalize()
        .unwrap()
        .ends_with("dash");

    let run = host.tasklock("--name job -c").arg(": &>log").run();

    let warning = format!("tasklock: in /bin/sh{WARNING}");
    assert_eq!(run.stderr == warning, is_dash, "{run}");
}

/// The trace leaves out tasklock's children, one of which executes the shell.
#[rstest]
#[case(": >log", false)]
#[case(": &>log", true)]
#[ignore = "slow"]
fn only_a_text_with_the_operator_makes_tasklock_look_at_the_shell(
    #[case] text: &str,
    #[case] looks: bool,
) {
    needs!(LinuxHost);
    needs_tools!("strace");
    let host = Host::new(LockFiles);

    let run = in_dash(&host, "", text).under(["strace", "-o", "trace", "-e", "trace=%file"]);

    run.run().expect_code(0);
    assert_eq!(host.work.read("trace").contains(DASH), looks);
}

//! Shell text that would leave its work in the background, with `&` or with dash's `&>`.

use std::os::unix::fs::symlink;
use std::path::Path;

use rstest::rstest;

use crate::support::rights::{needs, needs_tools};
use crate::support::{Cmd, Host, LockFiles, process};

const DASH: &str = "/bin/dash";

const REDIRECTION: &str = "write >FILE 2>&1 or >>FILE 2>&1 instead";
const AMPERSAND: &str = r#"("COMMAND & pid=$!; ...; wait $pid"), stop a helper server at the end"#;

/// `tasklock --name job OPTIONS -c TEXT`, with dash as the user's shell.
fn in_dash(host: &Host, options: &str, text: &str) -> Cmd {
    host.tasklock(&format!("--name job {options} -c"))
        .arg(text)
        .env("SHELL", DASH)
}

#[rstest]
#[case("touch ran hunter2 &", AMPERSAND)]
#[case("touch ran hunter2 &>/dev/null", REDIRECTION)]
fn a_refusal_runs_nothing_and_tells_the_hook_without_showing_the_text(
    #[case] text: &str,
    #[case] advice: &str,
) {
    let host = Host::new(LockFiles);
    let hook = host.own_hook("printenv TASKLOCK_MESSAGE >>sent");

    for options in ["-q --dry-run", "-q"] {
        let run = in_dash(&host, options, text)
            .env("TASKLOCK_NOTIFY", &hook)
            .run();
        run.expect_error(64, advice).expect_not_printed("hunter2");
    }

    let sent = host.work.read("sent");
    assert_eq!(sent.matches(advice).count(), 1, "{sent}");
    assert!(!sent.contains("hunter2") && !host.work.file("ran").exists());
}

#[rstest]
fn the_advice_for_a_helper_server_stops_it_and_keeps_the_jobs_exit_code(
    #[values("/bin/sh", "bash")] shell: &str,
    #[values(0, 3)] code: i32,
) {
    let host = Host::new(LockFiles);
    let refusal = in_dash(&host, "", "server & job").run().stderr;
    let (_, advice) = refusal.split_once("at the end (").unwrap();
    let (advice, _) = advice.split_once(')').unwrap();
    let text = advice
        .replace("SERVER", "sleep 600")
        .replace("...", &format!("echo $! >pid; sh -c 'exit {code}'"));

    let run = in_dash(&host, "", &text).env("SHELL", shell).run();

    run.expect_code(code);
    process::wait_for_end(host.work.wait_for_pid("pid"));
}

const ABANDONING: [&str; 14] = [
    "job &",
    "job&",
    "job & disown",
    "(job &)",
    "cd /srv && nohup job >/dev/null 2>&1 &",
    "job >log 2>&1&",
    "job & other",
    "curl http://app/cron?a=1&b=2",
    "curl http://app/cron?a=1&wait=2",
    "./wait-for-db --wait &",
    "${HOME}/job >log-$(date +%F) 2>`echo err` &",
    "echo $((1 << 2)) \"it's\" &",
    "# it's a comment\njob &\n",
    "job & cat <<END\nEND",
];

const CARED_FOR_OR_UNCLEAR: [&str; 30] = [
    "a & b & wait",
    "a & b; kill %1",
    "a & b; pkill a",
    "trap 'kill 0' EXIT; a & b",
    "/usr/bin/setsid a &",
    "a & echo $! >pid",
    "a & echo ${!} >pid",
    "a && b",
    "a >&2 2>&1 <&- >&-",
    "a &>log",
    "a |& b",
    "case x in x) a ;& y) b ;;& esac",
    "a 'b & c' \"d & e\" f\\&g # h &",
    "echo ${u%%&*}",
    "echo ${u:-${v%&}&}",
    "echo \"${x:-\"a&b\"}\"",
    "echo $((3 & 1))",
    "echo $(( (3) & 1 ))",
    "if ((3 & 1)); then a; fi",
    "a;((3&1))",
    "echo $[3&1]",
    "echo $'it\\'s & more'",
    "[[ $x =~ (a&b) ]]",
    "echo @(a&b)",
    "x=$(a & b)",
    "x=`a & b`",
    "echo \"$(case x in x) echo \"a&b\";; esac)\"",
    "echo \"$(a # it's\n)\" 'b&c'",
    "cat <<END\na & b\nEND",
    "sh -c 'a &'",
];

#[test]
fn only_a_certain_ampersand_without_a_word_that_takes_care_of_it_is_refused() {
    let host = Host::new(LockFiles);
    let dry_run = |text| {
        let run = host.tasklock("--dry-run --name job -c").arg(text);
        run.env("SHELL", "/bin/bash").run()
    };

    for text in ABANDONING {
        dry_run(text).expect_error(64, AMPERSAND);
    }
    for text in CARED_FOR_OR_UNCLEAR {
        dry_run(text).expect_code(0);
    }
}

#[rstest]
#[case::other_syntax("fish", &["-c", "true &"])]
#[case::own_shell("sh", &["--", "bash", "-c", "true &"])]
fn the_text_of_another_shell_may_have_an_ampersand(#[case] shell: &str, #[case] args: &[&str]) {
    let host = Host::new(LockFiles);
    let shell = host.work.program(shell, "#!/bin/sh\n");

    let run = host
        .tasklock("--name job")
        .args(args)
        .env("SHELL", shell)
        .run();

    run.expect_code(0).expect_silent();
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
#[case("true & >log; wait", false)]
#[case("true &''>log || wait", false)]
#[case("x=$(true &>log)", true)]
#[case("echo \"${x:-\"a&>b\"}\"", false)]
#[case("true &&>log", false)]
#[case("echo '&>' \"&>\" \"\\\"&>\" \\&>log", false)]
#[case("true # &>log", false)]
#[case("true;# &>log\ntrue", false)]
#[case("bash -c 'true &>log'", false)]
#[case("echo \"$(bash -c \"true &>log\")\"", false)]
#[case("echo \"`bash -c \"true &>log\"`\"", false)]
#[case("bash <<END\ntrue &>log\nEND", false)]
#[case("cat <<-END &>log\nEND", false)]
fn only_an_operator_outside_quotes_and_comments_counts(
    #[case] text: &str,
    #[case] is_refused: bool,
) {
    let host = Host::new(LockFiles);

    let run = in_dash(&host, "", text).run();

    run.expect_code(if is_refused { 64 } else { 0 });
    assert_eq!(run.stderr.contains(REDIRECTION), is_refused, "{run}");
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
fn only_dash_with_c_as_its_first_argument_counts(#[case] command: &str, #[case] is_refused: bool) {
    let host = Host::new(LockFiles);
    symlink(DASH, host.work.file("sh")).unwrap();
    symlink("/bin/bash", host.work.file("dash")).unwrap();
    host.work.write("script", "");
    let argv = command.split(' ').map(|arg| arg.replace("TEXT", ": &>log"));

    let run = host.tasklock("--name job --").args(argv).run();

    assert_eq!(run.stderr.contains(REDIRECTION), is_refused, "{run}");
}

#[test]
fn a_shell_is_looked_up_on_the_path() {
    let host = Host::new(LockFiles);
    let shell = host.work.file("shell");
    symlink(DASH, &shell).unwrap();

    let run = host.tasklock("--name job -- shell -c").arg(": &>log");

    run.env("PATH", host.work.path())
        .run()
        .expect_error(64, REDIRECTION);
}

#[test]
fn the_default_shell_is_judged_by_what_it_links_to() {
    let host = Host::new(LockFiles);
    let is_dash = Path::new("/bin/sh")
        .canonicalize()
        .unwrap()
        .ends_with("dash");

    let run = host.tasklock("--name job -c").arg(": &>log").run();

    assert_eq!(run.stderr.contains(REDIRECTION), is_dash, "{run}");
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

    run.run().expect_code(if looks { 64 } else { 0 });
    assert_eq!(host.work.read("trace").contains(DASH), looks);
}

/// A bare `wait` would exit with 0.
#[test]
fn the_advised_way_of_waiting_keeps_the_exit_code() {
    let host = Host::new(LockFiles);
    let run = |text: &str| {
        host.shell(&format!("tasklock --name job -c '{text}'"))
            .run()
    };

    let refusal = run("false &").expect_code(64).stderr.clone();
    let advice = refusal.split('"').nth(1).unwrap();

    run(&advice.replace("COMMAND", "(exit 3)").replace("...", "true")).expect_code(3);
}

//! `-c TEXT`, which runs a whole shell command under the lock.

use rstest::rstest;

use crate::support::{Host, Job, LockFiles};

#[test]
fn a_skipped_run_does_no_part_of_the_text() {
    let host = Host::new(LockFiles);
    let run = |input| {
        let run = host.tasklock("--name dump -c").input(input);
        run.arg("cat | tr a-z A-Z >dump; echo cleanup; exit 3")
            .run()
    };

    run("first").expect_code(3).expect_exact_stdout("cleanup\n");
    let holder = Job::start(host.tasklock("--name dump"));
    run("second").expect_code(75).expect_exact_stdout("");

    assert_eq!(host.work.read("dump"), "FIRST");
    holder.succeed();
}

/// `--command` (`-c`) uses `$SHELL`. It falls back to /bin/sh for service accounts, whose shell
/// runs no commands.
#[rstest]
#[case(Some("/bin/bash"), "/bin/bash\n")]
#[case(None, "/bin/sh\n")]
#[case(Some(""), "/bin/sh\n")]
#[case(Some("/usr/sbin/nologin"), "/bin/sh\n")]
#[case(Some("/bin/false"), "/bin/sh\n")]
#[case(Some("/bin/true"), "/bin/sh\n")]
fn the_text_runs_in_the_users_shell(#[case] shell: Option<&str>, #[case] expected: &str) {
    let host = Host::new(LockFiles);
    let mut run = host.tasklock("--name job --command").arg("echo $0");
    if let Some(shell) = shell {
        run = run.env("SHELL", shell);
    }

    run.run().expect_code(0).expect_exact_stdout(expected);
}

/// Arguments and assignments may be secret. If finding the program in the text of `-c` would take a
/// real shell parser, the history names the shell instead.
#[test]
#[ignore = "slow"]
fn the_history_shows_the_program_but_no_argument_or_assignment() {
    for (text, shown) in [
        ("./poll secret", "./poll"),
        ("./poll|cat", "./poll"),
        ("./poll; : redis://:secret@localhost", "./poll"),
        ("cd . && KEY=secret PATH=$PATH:/opt ./poll", "./poll"),
        ("KEY=secret", "/bin/sh"),
        ("KEY= secret ./poll || :", "/bin/sh"),
        ("KEY='a secret b' ./poll", "/bin/sh"),
        ("KEY=a\\ secret ./poll", "/bin/sh"),
        ("KEY=a\rsecret ./poll", "/bin/sh"),
        ("KEY=$(echo secret ) ./poll", "/bin/sh"),
        ("KEY=a;./poll secret", "/bin/sh"),
        ("cd 'a && secret b' || ./poll", "/bin/sh"),
        ("set -e; ./poll", "/bin/sh"),
    ] {
        let host = Host::new(LockFiles);
        host.work.program("poll", "#!/bin/sh\n");

        let run = host.tasklock("--name job -c").arg(text).run();
        let history = host.tasklock("history --json job").run();

        run.expect_code(0);
        history.expect_in_stdout(&format!("\"command\":\"{shown}\""));
        history.expect_not_printed("secret");
    }
}

/// Without `-c`, the whole text is taken for a program's name. What follows a space may be a secret
/// argument, so it is recorded only if such a program exists.
#[rstest]
#[case("./db -psecret", "./db")]
#[case("./my job", "./my job")]
fn quoted_arguments_are_not_stored_if_c_is_forgotten(#[case] program: &str, #[case] shown: &str) {
    let host = Host::new(LockFiles);
    host.work.program("my job", "#!/bin/sh\n");

    host.tasklock("--name job").arg(program).run();

    let history = host.tasklock("history --json job").run().json();
    assert_eq!(history["runs"][0]["holder"]["command"], shown);
}

#[rstest]
#[case(&[""], "there is nothing to run")]
#[case(&[" "], "there is nothing to run")]
#[case(&["echo", "secret"], "put the whole job in one pair of quotes")]
#[case(&["echo secret", "--", "true"], "put the whole job in one pair of quotes")]
fn a_run_needs_exactly_one_command(#[case] args: &[&str], #[case] message: &str) {
    let host = Host::new(LockFiles);

    let run = host.tasklock("--name job -c").args(args).run();

    run.expect_error(64, message).expect_not_printed("secret");
}

/// Unlike other options, `--command` (`-c`) has no configuration key or environment variable.
#[test]
fn only_the_command_line_can_give_the_text() {
    let host = Host::new(LockFiles);
    host.work.write("config.toml", "command = 'echo file'");

    let from_file = host.tasklock("--name job --config config.toml true");
    let from_variable = host.tasklock("--name job echo operand");
    let from_variable = from_variable.env("TASKLOCK_COMMAND", "echo variable");

    from_file.run().expect_error(78, "command");
    from_variable.run().expect_exact_stdout("operand\n");
}

#[rstest]
fn the_exclusive_flag_of_flock_is_accepted(#[values("-xn", "-e", "--exclusive")] flag: &str) {
    let host = Host::new(LockFiles);

    let run = host.tasklock(&format!("{flag} --name job -c true")).run();

    run.expect_code(0).expect_silent();
}

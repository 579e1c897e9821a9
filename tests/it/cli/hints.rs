//! The commands that people guess, and the hints that they get along the way.

use rstest::rstest;
use tasklock::cli::Syntax;

use crate::support::pty::Terminal;
use crate::support::{Host, Job, LockFiles, Redis, Store, TASKLOCK};

/// `run` is the optional name for running a command, and `ls` is short for `list`. A stopped run
/// exits with 79.
#[test]
fn run_ls_and_stop_are_subcommands() {
    let host = Host::new(LockFiles);

    for args in ["run --name job echo ran", "-q run --name job -- echo ran"] {
        host.tasklock(args)
            .run()
            .expect_code(0)
            .expect_exact_stdout("ran\n");
    }

    let job = Job::start(host.tasklock("run --name job"));
    host.tasklock("ls --held")
        .run()
        .expect_code(0)
        .expect_in_stdout("job   held");
    host.tasklock("stop job").run().expect_code(0);
    job.wait().expect_code(79);
}

#[test]
fn after_the_name_option_a_subcommand_s_name_means_a_program() {
    let host = Host::new(LockFiles);

    for program in ["stop", "run", "ls", "stats"] {
        host.work.program(program, "#!/bin/sh\necho program");
        for start in ["", "run"] {
            let run = host.tasklock(&format!("{start} --name x {program}"));
            let run = run.env("PATH", host.work.path()).run();
            run.expect_code(0).expect_exact_stdout("program\n");
        }
    }
}

#[test]
fn a_missing_program_with_the_name_of_a_subcommand_gets_a_hint() {
    let host = Host::new(LockFiles);
    let run = |command| {
        let run = host.tasklock(&format!("--name backup {command}"));
        run.env("PATH", host.work.path()).run()
    };

    run("status").expect_error(127, "did you mean tasklock status backup?");
    run("pause 2h").expect_error(127, "did you mean tasklock pause backup …?");
    run("frob")
        .expect_code(127)
        .expect_not_printed("did you mean");
}

/// `--ttl soon` is invalid. Without a new `--report` file, a script could read an earlier run's
/// success.
#[test]
fn run_writes_its_report_after_a_usage_error() {
    let host = Host::new(LockFiles);

    let run = host.tasklock("run --name job --report report --ttl soon true");
    run.run().expect_code(64);

    assert!(host.work.read("report").contains("\"success\":false"));
}

#[test]
fn a_wrong_guess_leads_to_the_right_command() {
    let host = Host::new(LockFiles);
    for (args, fragment) in [
        ("kill import", "\"kill\" (did you mean tasklock stop?)"),
        ("cancel import", "(did you mean tasklock stop?)"),
        ("kill --name import", "(did you mean tasklock stop?)"),
        ("log import", "(did you mean tasklock logs?)"),
        ("-q stauts import", "(did you mean tasklock status?)"),
        ("LIST", "(did you mean tasklock list?)"),
        ("stpo import", "(did you mean tasklock stop?)"),
        ("frob", "unknown subcommand \"frob\" (see tasklock --help)"),
        ("backup.sh", "write --name NAME -- COMMAND"),
        ("backup ./backup.sh", "write --name NAME -- COMMAND"),
        ("backup -- ./backup.sh", "(did you mean --name backup?)"),
        ("sh -c ./backup.sh", "write --name NAME -- COMMAND"),
        ("-w 5 sync -- ./sync.sh", "(did you mean --name sync?)"),
        ("stauts -- import", "(did you mean tasklock status?)"),
        ("grep -- a --name b", "options go before the command"),
        ("-w 5 -- sh -c job", "missing --name NAME (see"),
        ("bin/stauts", "missing --name NAME (see"),
        ("-- kill 1", "missing --name NAME (see"),
        ("KEY=secret job", "missing --name NAME (see"),
        ("run status", "missing --name NAME (see"),
        ("run", "missing --name NAME and COMMAND"),
        ("stop", "missing NAME"),
        (
            "status",
            "missing NAME (to see all locks, run tasklock list)",
        ),
        ("acquire import", "add --while $$"),
        ("pause import", "missing the duration of the pause"),
        (
            "pause --reason r import",
            "missing the duration of the pause",
        ),
        ("pause 2h", "missing NAME"),
        (
            "stats --sort slowest",
            "must be name, failures, duration or wait",
        ),
        ("stats --since week", "--since \"week\": not a duration"),
    ] {
        host.tasklock(args)
            .run()
            .expect_error(64, fragment)
            .expect_not_printed("secret");
    }
}

#[test]
fn a_habit_from_another_tool_gets_one_line_that_names_our_way() {
    let host = Host::new(LockFiles);
    for (args, fragment) in [
        ("--name a --skip-exit-code 0 true", "--conflict-exit-code N"),
        ("--name a --message hi true", "--reason TEXT"),
        ("pause a 1h -m hi", "--reason TEXT"),
        ("--name a --max 3 true", "--slots N"),
        ("--name a --password secret true", "redis://:PASSWORD@HOST"),
        ("list --password=secret", "--password-file FILE"),
        ("version", "(did you mean tasklock --version?)"),
        ("ping", "tasklock doctor checks"),
        ("--host db --name a true", "--url redis://HOST:PORT"),
        ("list --port=6380", "--url redis://HOST:PORT"),
        ("release --force a", "use tasklock stop NAME"),
        ("--name a --retry 3 true", "-c 'job || { sleep 30; job; }'"),
        ("--name a --retries=3 true", "--wait DUR"),
        ("acquire a --retry 3", "(--wait DUR waits for the lock)"),
        ("status a -o json", "use --json"),
        ("list -ojson", "use --json"),
        ("--name a -o json true", "--report FILE"),
        ("status a --watch", "watch tasklock list"),
        ("top", "watch tasklock list"),
        ("watch a", "watch tasklock list"),
        (
            "list --redis-url=redis://:secret@db",
            "--url URL or TASKLOCK_URL",
        ),
        ("--redis-url db --name a true", "--url URL or TASKLOCK_URL"),
        ("logs -f a", "watch tasklock logs NAME"),
        ("who a", "tasklock list --held"),
        ("wait a", "--wait 10m COMMAND waits, but counts as a run"),
        ("delete a", "tasklock forget erases"),
        ("--name a --timezone UTC true", "the zone follows the time"),
        ("--name a --build 10 true", "--sequence N"),
        ("--name a --namespace staging true", "--key-prefix P"),
        ("--name a --fail-open true", "--on-unavailable run"),
        ("--name a --url /run/lock true", "local:/directory"),
        ("check a --max-age 1h", "tasklock status"),
        ("resume --all", "the pattern '*'"),
        // consul's option has nothing to do with --conflict-exit-code.
        ("--name a --child-exit-code true", "(see tasklock --help)"),
        (
            "--name a --conflict-exit true",
            "mean --conflict-exit-code?",
        ),
        (
            "--name a --conflcit-exitcode 1 true",
            "mean --conflict-exit-code?",
        ),
        // These subcommands would refuse the advice.
        ("status a --message hi", "(see tasklock status --help)"),
        ("resume a -o json", "(see tasklock resume --help)"),
        ("stop a -f", "(see tasklock stop --help)"),
    ] {
        host.tasklock(args)
            .run()
            .expect_error(64, fragment)
            .expect_not_printed("secret");
    }
}

#[test]
fn every_option_of_flock_is_accepted_or_gets_a_hint() {
    let host = Host::new(LockFiles);
    let accepted =
        "-n --nonblock -x -e --exclusive -w1 --wait=1 -E1 --conflict-exit-code=1 --verbose";
    for option in accepted.split(' ') {
        let run = host.tasklock(&format!("--name a {option} true")).run();
        run.expect_code(0);
    }

    for (options, fragment) in [
        ("-s --shared -sn", "--slots 100"),
        ("--nb --nonblocking", "use -n or --nonblock"),
        ("--timeout=1", "--wait"),
        ("-o --close", "leaves behind doesn't keep the lock"),
        ("-F --no-fork", "has to keep running"),
        ("--unlock", "tasklock release"),
        ("--fcntl --start=1 --length=1", "fcntl(2)"),
    ] {
        for option in options.split(' ') {
            let run = host.tasklock(&format!("--name a {option} true")).run();
            run.expect_error(64, fragment);
        }
    }

    for (args, fragment) in [
        ("acquire a -s", "--slots 100"),
        ("acquire a --timeout 1", "--wait"),
        // These subcommands would refuse the advice.
        ("status a -s", "(see tasklock status --help)"),
        ("status a -o", "(for JSON, use --json)"),
    ] {
        host.tasklock(args).run().expect_error(64, fragment);
    }
}

#[test]
#[ignore = "slow"]
fn a_typo_leads_to_its_option() {
    let host = Host::new(LockFiles);

    for subcommand in ["run", "history"] {
        let syntax = Syntax::subcommand(subcommand).unwrap_or_else(Syntax::run);
        for option in syntax.definition().get_arguments() {
            let Some(name) = option.get_long() else {
                continue;
            };

            let typo = host.tasklock(&format!("{subcommand} --{name}x")).run();

            typo.expect_in_stderr(&format!("did you mean --{name}?"));
        }
    }
}

/// `release` only frees the caller's own lock, and otherwise exits with 79. Tokens exist only in
/// Redis.
#[rstest]
fn releasing_the_lock_of_another_job_points_to_stop(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    host.tasklock("release job")
        .run()
        .expect_code(79)
        .expect_not_printed("stop");

    let job = Job::start(host.tasklock("--name job"));

    host.tasklock("release job")
        .run()
        .expect_error(79, "tasklock stop job");
    if store == Redis {
        host.tasklock("release job --token 12345678")
            .run()
            .expect_error(79, "tasklock stop job");
    }
    job.succeed();
}

#[test]
#[ignore = "slow"]
fn a_waiter_in_redis_shows_its_position() {
    let host = Host::new(Redis);
    let _holder = Job::start(host.tasklock("--name job"));
    let waiter = || host.tasklock("--name job --wait 10m true");

    let mut first = waiter().start();
    first.wait_for_stderr("; position 1 in the queue");
    let mut second = waiter().env("TERM", "xterm").on_terminal();
    second.resize(24, 80);
    second.wait_for("(#2, ");
    second.resize(24, 200);
    second.wait_for("; position 2 in the queue");
}

/// Ctrl-Z (`\x1a`) suspends tasklock, which then can't renew its lease. A lock file doesn't expire.
#[rstest]
fn ctrl_z_says_when_the_lease_expires_if_there_is_one(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut terminal = Terminal::bash();
    // The empty quotes keep the terminal's echo of this line from matching "ready".
    let command = "sh -c 'echo re\"\"ady; exec sleep 600'";
    terminal.type_line(&format!(
        "{TASKLOCK} --url {} --name job {command}",
        host.url
    ));
    terminal.wait_for("ready");

    terminal.type_keys("\x1a");

    let screen = terminal.wait_for_prompt();
    let mentions_lease = screen.contains("the lease on \"job\" expires in ");
    assert_eq!(mentions_lease, store == Redis, "{screen}");
}

#[rstest]
#[case(
    "--name job --replace -- echo ran",
    "--replace needs a value: waiting or running"
)]
#[case(
    "--name job --on-lost= echo ran",
    "--on-lost needs a value: stop or continue"
)]
#[case("list --format", "--format needs a value: table, json or prometheus")]
#[case(
    "--name job --ttl -- echo ran",
    "--ttl needs a value (nothing was run)"
)]
#[case("completions", "missing SHELL (bash, zsh or fish)")]
#[case("-n /run/lock/backup.lock echo ran", "--url local:/DIR --name NAME")]
#[case("run -w 5 /run/lock/backup.lock -c ls", "--url local:/DIR --name NAME")]
#[case("db.lock -- echo ran", "--url local:/DIR --name NAME")]
#[case("-n cat Cargo.lock", "-n means --nonblock")]
#[case(
    "--name job --cron @daily --slots 2 echo ran",
    "replace --cron with --schedule"
)]
#[case(
    "--name job --slots 2 --cron @daily echo ran",
    "replace --cron with --schedule"
)]
#[case(
    "--name job --slots 2 --step-of 1 echo ran",
    "with --step-of: remove one of them"
)]
fn a_usage_error_leads_to_the_right_command_line(#[case] args: &str, #[case] advice: &str) {
    let run = Host::new(LockFiles).tasklock(args).run();

    run.expect_error(64, advice).expect_exact_stdout("");
}

#[test]
fn slots_from_a_file_get_the_same_advice_about_cron() {
    let host = Host::new(Redis);
    host.work.write("config.toml", "[lock.job]\nslots = 2");

    host.tasklock("--config config.toml --name job --cron @daily true")
        .run()
        .expect_error(78, "replace --cron with --schedule");
}

#[test]
fn with_a_name_a_program_may_end_in_dot_lock() {
    let host = Host::new(LockFiles);
    host.work.program("screen.lock", "#!/bin/sh\necho ran");

    let run = host.tasklock("-n --name job ./screen.lock").run();

    run.expect_code(0).expect_exact_stdout("ran\n");
}

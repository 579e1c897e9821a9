//! Builds that take turns on one machine, through the wrapper `heavy`.

use std::fs;

use rstest::rstest;

use crate::recipes::manual::exact_blocks;
use crate::recipes::shell::{adapt, bash, run_bash, stub};
use crate::recipes::surroundings::Surroundings::{self, Alone, InAnotherRun, SkipsSucceed};
use crate::support::rights::{needs, needs_tools};
use crate::support::{Host, Job, NO_SERVER, Redis, Running};

/// The recipe's commands, on a host that has the wrapper.
struct Machine {
    host: Host,
    create_directory: String,
    plain_build: String,
    build_with_port: String,
    status: String,
}

impl Machine {
    /// The host's own store is unreachable, so a build only starts if the wrapper names its directory.
    fn without_lock_directory() -> Machine {
        let host = Host::with_url(NO_SERVER);
        let blocks = exact_blocks("docs/scripts.md", "Builds that take turns on one machine");
        let [create_directory, wrapper, builds, status] =
            blocks.map(|block| adapt(&host, &block.replace("/var/tmp", "/srv")));
        host.work.program("heavy", wrapper);
        let (plain_build, build_with_port) = builds.split_once('\n').unwrap();

        Machine {
            host,
            create_directory,
            plain_build: plain_build.to_owned(),
            build_with_port: build_with_port.to_owned(),
            status,
        }
    }

    fn new() -> Machine {
        let machine = Machine::without_lock_directory();
        run_bash(&machine.host, &machine.create_directory).expect_code(0);
        machine
    }

    /// Starts a build that keeps its slot until the result is dropped.
    fn fill_one_slot(&self) -> Running {
        let mut build = bash(&self.host, "heavy sh -c 'echo up; exec sleep 600'").start();
        build.wait_for_stdout("up\n");
        build
    }
}

#[test]
fn two_builds_run_with_different_ports_and_a_third_waits_for_the_first_to_finish() {
    let machine = Machine::new();
    let host = &machine.host;
    stub(host, "make", "echo port $PORT; read _ <gate");
    let worktrees = ["tree-a", "tree-b", "tree-c"];
    let [mut first_gate, _second_gate, _third_gate] = worktrees.map(|worktree| {
        fs::create_dir(host.work.file(worktree)).unwrap();
        host.work.gate(&format!("{worktree}/gate"))
    });
    let [first, second, third] = worktrees
        .map(|worktree| bash(host, &format!("cd {worktree}; {}", machine.build_with_port)));

    let mut first = first.start();
    first.wait_for_stdout("port 8000\n");
    let mut second = second.start();
    second.wait_for_stdout("port 8001\n");
    let mut third = third.start_waiting();

    let status = run_bash(host, &machine.status);
    status.expect_code(75).expect_in_stdout("waiting");
    for worktree in worktrees {
        status.expect_in_stdout(&format!("/{worktree} pid "));
    }
    assert_eq!(third.stdout(), "");

    first_gate.open();
    first.wait().expect_code(0);
    third.wait_for_stdout("port 8000\n");
}

/// The other slot is taken, so a nested call that wanted a slot of its own would never finish.
#[rstest]
fn a_makefile_that_calls_the_wrapper_shares_the_slot_of_its_build(
    #[values(Alone, InAnotherRun, SkipsSucceed)] surroundings: Surroundings,
) {
    needs_tools!("make");
    let machine = Machine::new();
    let makefile = "test: a b\na b:\n\t@heavy printenv TASKLOCK_SLOT\n";
    machine.host.work.write("Makefile", makefile);
    let _other = machine.fill_one_slot();

    let build = surroundings
        .bash(&machine.host, &machine.plain_build)
        .env("MAKEFLAGS", "-j2");

    build.run().expect_code(0).expect_exact_stdout("1\n1\n");
}

#[test]
fn a_daemon_that_a_build_leaves_behind_does_not_keep_its_slot() {
    let machine = Machine::new();
    let host = &machine.host;
    let _other = machine.fill_one_slot();
    let mut daemon_exit = host.work.gate("gate");
    stub(
        host,
        "daemon",
        "echo up >up; read _ <gate; echo alive >alive",
    );
    stub(host, "make", "setsid daemon >/dev/null 2>&1 &");

    let build = run_bash(host, &machine.plain_build);
    build.expect_code(0);
    host.work.wait_for_line("up");

    run_bash(host, "heavy echo next")
        .expect_silent()
        .expect_exact_stdout("next\n");
    daemon_exit.open();
    host.work.wait_for_line("alive");
}

#[rstest]
fn a_build_starts_at_once_and_has_its_own_exit_code(
    #[values(Alone, InAnotherRun, SkipsSucceed)] surroundings: Surroundings,
) {
    let machine = Machine::new();
    stub(&machine.host, "make", "echo $TASKLOCK_NAME $1; exit 3");

    let build = surroundings.bash(&machine.host, &machine.plain_build).run();

    build
        .expect_code(3)
        .expect_silent()
        .expect_exact_stdout("build test\n");
}

/// Given no program, the wrapper's `env` would print the environment and exit with 0.
#[rstest]
fn a_call_without_a_program_fails_and_prints_no_environment(
    #[values("heavy", "heavy heavy")] wrappers: &str,
    #[values("$UNSET", "\"$UNSET\"", "-v", "CC=gcc $UNSET")] args: &str,
) {
    let machine = Machine::new();

    run_bash(&machine.host, &format!("{wrappers} {args}"))
        .expect_code(64)
        .expect_in_stderr("usage: ")
        .expect_exact_stdout("");
}

#[test]
fn no_build_runs_without_the_lock_directory() {
    let machine = Machine::without_lock_directory();

    run_bash(&machine.host, "heavy echo built")
        .expect_error(78, "cannot use the lock directory")
        .expect_exact_stdout("");
}

/// The build starts a sandbox that has its own processes, and keeps only these environment variables.
/// The other slot is taken, so the nested call can only run in its caller's slot.
#[rstest]
#[case::chain_kept("PATH=$PATH TASKLOCK_CHAIN=$TASKLOCK_CHAIN", "built\n")]
#[case::chain_lost("PATH=$PATH", "tasklock: waiting for")]
fn a_nested_call_in_a_sandbox_needs_the_chain(#[case] environment: &str, #[case] output: &str) {
    needs!(Root, Namespaces);
    let machine = Machine::new();
    let sandbox = "unshare --pid --fork --kill-child --mount-proc";
    let script = format!("{sandbox} env -i {environment} heavy echo built 2>&1");
    stub(&machine.host, "make", &script);
    let _other = machine.fill_one_slot();

    let mut build = bash(&machine.host, &machine.plain_build).start();

    build.wait_for_stdout(output);
}

#[rstest]
fn a_tasklock_inside_a_build_uses_the_configured_redis(#[values(false, true)] require_redis: bool) {
    let machine = Machine::new();
    let other_host = Host::new(Redis);
    let settings = format!(
        "url = '{}'\nrequire-redis = {require_redis}",
        other_host.url
    );
    let config = machine.host.work.write("config.toml", settings);
    let build = bash(&machine.host, "heavy heavy heavy tasklock --name db true")
        .env("TASKLOCK_CONFIG", config);
    let holder = Job::start(other_host.tasklock("--name db"));

    build.clone().run().expect_code(75);
    holder.succeed();
    build.run().expect_code(0).expect_silent();
}

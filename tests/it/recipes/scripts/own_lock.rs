//! Scripts that take their own lock, by restarting under tasklock or around a few lines.

use nix::sys::signal::Signal;
use rstest::rstest;

use super::{expect_last_import, rest_of_a_script};
use crate::docs::text;
use crate::recipes::manual::block;
use crate::recipes::shell::{bash, hold, stub, with_config};
use crate::recipes::surroundings::Surroundings::{self, Alone, InAnotherRun, SkipsSucceed};
use crate::support::rights::needs_tools;
use crate::support::{Host, LockFiles, NO_SERVER, Redis, Store};

/// A host with `script` in `import.sh`. Each of the script's steps prints whether the lock is held.
fn host_with_script(store: Store, script: &str) -> Host {
    let host = Host::new(store);
    host.work.program("import.sh", script);
    for step in ["fetch.sh", "load.sh", "report.sh"] {
        stub(
            &host,
            step,
            "tasklock status import | grep -oE -m 1 'held|free'",
        );
    }
    host
}

fn restarting_script() -> String {
    block("docs/scripts.md", "A script that locks itself")
}

fn few_lines() -> String {
    block("docs/scripts.md", "A few lines of a script")
}

#[rstest]
#[case::directly("./import.sh")]
#[case::on_the_path("import.sh")]
#[case::by_a_shell("bash import.sh")]
#[case::under_its_lock("tasklock --name import ./import.sh")]
fn a_script_that_restarts_itself_is_locked_however_it_is_called(
    #[case] call: &str,
    #[values(LockFiles, Redis)] store: Store,
    #[values(Alone, InAnotherRun, SkipsSucceed)] surroundings: Surroundings,
) {
    let host = host_with_script(store, &(restarting_script() + "echo \"$1\"; exit 3\n"));

    surroundings
        .bash(&host, &format!("{call} '--wait a b'"))
        .run()
        .expect_code(3)
        .expect_exact_stdout("held\nheld\n--wait a b\n");
    expect_last_import(&host, "exit 3");

    let _other = hold(&host, "import");
    surroundings
        .bash(&host, call)
        .run()
        .expect_code(surroundings.skip_code())
        .expect_exact_stdout("");
}

#[test]
fn a_line_above_the_restart_runs_twice_and_at_first_without_the_lock() {
    let script = restarting_script().replace("#!/bin/sh\n", "#!/bin/sh\n./report.sh\n");
    let host = host_with_script(LockFiles, &script);

    let run = bash(&host, "./import.sh").run();

    run.expect_exact_stdout("free\nheld\nheld\nheld\n");
}

#[rstest]
fn a_recursive_make_calls_the_script_again_under_the_same_lock(
    #[values(Alone, InAnotherRun, SkipsSucceed)] surroundings: Surroundings,
) {
    needs_tools!("make");
    let host = host_with_script(Redis, &restarting_script());
    host.work.write("Makefile", "all:\n\t./import.sh\n");
    stub(&host, "fetch.sh", "test $MAKELEVEL = 2 || make -s");

    surroundings
        .bash(&host, "make -s")
        .run()
        .expect_code(0)
        .expect_exact_stdout("held\nheld\n");
}

#[test]
fn an_outage_does_not_restart_the_script_endlessly() {
    let host = host_with_script(LockFiles, &restarting_script());
    let config = format!("url = '{NO_SERVER}'\nstore-timeout = '100ms'\non-unavailable = 'run'");

    let run = with_config(&host, &config, "./import.sh").run();

    run.expect_code(69).expect_exact_stdout("");
}

#[rstest]
fn only_the_lines_in_the_middle_need_the_lock(
    #[values("sh import.sh", "bash import.sh")] call: &str,
    #[values(LockFiles, Redis)] store: Store,
    #[values(Alone, InAnotherRun, SkipsSucceed)] surroundings: Surroundings,
) {
    let host = host_with_script(store, &few_lines().replace("--wait 10m", ""));

    surroundings
        .bash(&host, call)
        .run()
        .expect_code(0)
        .expect_exact_stdout("free\nheld\nfree\n");
    expect_last_import(&host, "ok");

    stub(&host, "load.sh", "exit 3");
    let failed = surroundings.bash(&host, call).run();
    failed.expect_code(3).expect_exact_stdout("free\n");
    host.wait_until_free("import");

    let _other = hold(&host, "import");
    surroundings
        .bash(&host, call)
        .run()
        .expect_code(75)
        .expect_exact_stdout("held\n");
}

#[test]
fn after_sigterm_the_locked_line_finishes_under_the_lock() {
    let host = host_with_script(Redis, &few_lines());
    let mut gate = host.work.gate("gate");
    stub(
        &host,
        "load.sh",
        "echo up; read _ <gate; tasklock check import && echo loaded",
    );
    let mut script = bash(&host, "exec sh import.sh").start();
    script.wait_for_stdout("up\n");

    script.signal(Signal::SIGTERM);
    gate.open();

    script
        .wait()
        .expect_code(143)
        .expect_exact_stdout("free\nup\nloaded\n");
}

#[rstest]
#[case::trap_removed("trap - EXIT", 0)]
#[case::trap_left("", 79)]
fn an_early_release_has_to_remove_the_exit_trap(
    #[case] line: &str,
    #[case] code: i32,
    #[values(Alone, InAnotherRun, SkipsSucceed)] surroundings: Surroundings,
) {
    assert!(text("docs/scripts.md").contains(line));
    let recipe = rest_of_a_script();
    let script = format!("{recipe}{line}\ntasklock release import\n./report.sh\n");
    let host = host_with_script(LockFiles, &script);

    surroundings
        .bash(&host, "bash import.sh")
        .run()
        .expect_code(code)
        .expect_exact_stdout("held\nheld\nfree\n");
}

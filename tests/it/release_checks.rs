//! How `tests/release-checks` keeps its results, with stand-ins for the checks themselves.

use std::{env, fs};

use nix::sys::signal::Signal;

use crate::docs::file;
use crate::support::{Cmd, Scratch};

/// A project in which the part `debian` runs `script`, and the part `bugs` passes.
fn project(script: &str) -> Scratch {
    let project = Scratch::new();
    fs::create_dir(project.file("tests")).unwrap();
    for path in ["tests/release-checks", "tests/run-in-parts"] {
        project.program(path, fs::read(file(path)).unwrap());
    }

    project.program("tests/on-new-debian", format!("#!/bin/sh\n{script}"));
    project.program("tests/run", "#!/bin/sh\n");
    project.program("tests/planted-bugs", "#!/bin/sh\necho all caught");
    project
}

fn checks(project: &Scratch, parts: &str) -> Cmd {
    let script = project.file("tests/release-checks");
    Cmd::new(script.to_str().unwrap()).args(parts.split(' '))
}

#[test]
fn a_failed_part_stops_no_other_and_is_the_only_part_to_repeat() {
    let project = project("echo no space >&2; exit 3");
    let kept = |name| project.read(&format!("target/release-checks/{name}"));

    let run = checks(&project, "debian bugs").run();

    run.expect_code(1);
    assert!(
        run.stdout.ends_with("\ntests/release-checks debian\n"),
        "{run}"
    );
    assert_eq!(kept("bugs.log"), "all caught\n");
    assert!(kept("bugs.result").starts_with("passed after "));

    // Repeating one part keeps the results of the others.
    checks(&project, "bugs").run().expect_code(0);
    assert_eq!(kept("debian.log"), "no space\n");
    assert!(kept("debian.result").starts_with("FAILED after "));
}

#[test]
fn after_ctrl_c_the_current_part_and_the_remaining_parts_are_to_be_repeated() {
    let project = project("echo working; exec sleep 600");
    let mut running = checks(&project, "bugs debian torture").start();
    running.wait_for_stdout("working\n");

    running.signal_group(Signal::SIGINT);

    let run = running.wait();
    run.expect_code(130);
    assert!(
        run.stdout
            .ends_with("\ntests/release-checks debian torture\n"),
        "{run}"
    );
}

/// Makes the background part `workflows` run `script`.
fn with_actionlint(project: &Scratch, parts: &str, script: &str) -> Cmd {
    project.program("actionlint", format!("#!/bin/sh\n{script}"));
    let path = format!("{}:{}", project.path().display(), env::var("PATH").unwrap());
    checks(project, parts).env("PATH", path)
}

#[test]
fn a_background_part_runs_beside_the_others_and_its_failure_counts() {
    // Each part waits until the other has started.
    let project = project("touch debian; until [ -e linting ]; do sleep 0.1; done");
    let lint = "touch linting; until [ -e debian ]; do sleep 0.1; done; echo typo; exit 1";

    let run = with_actionlint(&project, "workflows debian", lint).run();

    run.expect_code(1);
    assert!(
        run.stdout.ends_with("\ntests/release-checks workflows\n"),
        "{run}"
    );
    assert_eq!(
        project.read("target/release-checks/workflows.log"),
        "typo\n"
    );
}

#[test]
fn ctrl_c_stops_a_background_part_too() {
    let project = project("until [ -e linting ]; do sleep 0.1; done; echo working; exec sleep 600");
    let lint = ": >linting; exec sleep 600";
    let mut running = with_actionlint(&project, "workflows builds debian", lint).start();
    running.wait_for_stdout("working\n");

    running.signal_group(Signal::SIGINT);

    running.wait().expect_code(130);
    let result = |part| project.read(&format!("target/release-checks/{part}.result"));
    assert_eq!(result("workflows"), "interrupted\n");
    assert_eq!(result("builds"), "not run\n");
}

#[test]
fn a_misspelled_part_is_refused_before_any_part_runs() {
    let project = project("echo ran");

    let run = checks(&project, "debian tortrue").run();

    run.expect_code(64).expect_exact_stdout("");
    run.expect_in_stderr("there is no part tortrue");
}

#[test]
fn the_part_random_gives_its_seed_to_every_module_with_a_property_test() {
    let project = project("");
    project.program(
        "tests/run",
        "#!/bin/sh\necho $PROPTEST_RNG_SEED; printf '%s\\n' \"$@\" | grep :: | sort",
    );
    for directory in ["src/text", "tests/it/month"] {
        fs::create_dir_all(project.file(directory)).unwrap();
    }
    project.write("src/text/duration.rs", "proptest! {}");
    project.write("src/text/plain.rs", "#[test]");
    project.write("tests/it/month/mod.rs", "env::var(\"PROPTEST_RNG_SEED\")");

    let run = checks(&project, "--part random")
        .env("PROPTEST_RNG_SEED", "7")
        .run();

    run.expect_code(0)
        .expect_exact_stdout("7\nmonth::\ntext::duration::\n");
}

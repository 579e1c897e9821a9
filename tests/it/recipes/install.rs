//! `cargo install`, as people run it without a checkout.

use std::process::Command;

use crate::docs::file;
use crate::support::{Cmd, Scratch};

#[test]
#[ignore = "builds all dependencies again: tests/run --all"]
fn cargo_installs_a_program_that_runs_from_a_git_url() {
    let scratch = Scratch::new();
    let url = format!("file://{}", file("").display());
    let mut install = Command::new("cargo");
    install.args([
        "install",
        "--debug",
        "--locked",
        "--git",
        url.trim_end_matches('/'),
        "--root",
    ]);
    // Without a target directory that stays: cargo would install the program that an earlier commit has left there.
    install.arg(scratch.path()).env_remove("CARGO_TARGET_DIR");
    assert!(
        install
            .current_dir(scratch.path())
            .status()
            .unwrap()
            .success()
    );

    let program = scratch.file("bin/tasklock").display().to_string();
    let locks = format!("local:{}", scratch.path().display());
    let run = Cmd::lock("first", &locks)
        .with_binary(&program)
        .args(["echo", "ran"])
        .run();
    run.expect_code(0)
        .expect_silent()
        .expect_exact_stdout("ran\n");
    for (words, text) in [
        ("man", ".TH TASKLOCK 1"),
        ("completions bash", "complete -F _tasklock"),
    ] {
        let run = Cmd::new(&program).args(words.split(' ')).run();
        run.expect_code(0).expect_silent();
        assert!(run.stdout.contains(text), "{run}");
    }
}

//! `tasklock man`.

use crate::support::{Cmd, Host, LockFiles};

#[test]
fn a_redirected_manual_is_printed_as_roff() {
    Cmd::tasklock().arg("man").run().expect_in_stdout(".TH ");
}

#[test]
fn at_a_terminal_the_manual_is_piped_into_man() {
    let host = Host::new(LockFiles);
    // This stand-in for man(1) prints its arguments when it reads the title of a page.
    let viewer =
        "#!/bin/sh\nwhile read -r line; do case $line in .TH*) echo \"viewing $*\";; esac; done";
    host.work.program("man", viewer);

    let mut terminal = host
        .tasklock("man")
        .env("PATH", host.work.path())
        .on_terminal();

    terminal.wait_for("viewing -l -");
    assert!(terminal.wait().success());
    assert!(!terminal.screen().contains(".TH"));
}

#[test]
fn help_is_suggested_if_man_is_not_installed() {
    let host = Host::new(LockFiles);
    let mut terminal = host
        .tasklock("man")
        .env("PATH", host.work.path())
        .on_terminal();

    terminal.wait_for("use tasklock --help");
    assert_eq!(terminal.wait().code(), Some(127));
}

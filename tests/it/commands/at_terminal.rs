//! What is different for a person at a terminal.

use crate::support::Cmd;
use crate::support::site::Site;

#[test]
fn quiet_in_a_file_does_not_hide_a_skip_from_a_person() {
    let site = Site::new();
    let section = "[lock.job]\nquiet = true\nonce-per = \"1h\"";
    let config = site.work.write("config.toml", section);
    let job = |options: &[&str]| {
        let job = site.job().env("TASKLOCK_CONFIG", &config);
        job.args(options).args(["echo", "ran"])
    };
    job(&[]).run().expect_code(0);

    let mut manual = job(&[]).on_terminal();
    manual.wait_for("is done: ");
    manual.wait_for("to run it anyway, add --once-per 0");
    assert_eq!(manual.wait().code(), Some(75));

    let mut quiet = job(&["-q"]).on_terminal();
    assert_eq!(quiet.wait().code(), Some(75));
    assert_eq!(quiet.screen(), "");
    job(&[]).run().expect_code(75).expect_silent();
    job(&["--once-per", "0"]).run().expect_exact_stdout("ran\n");
}

#[test]
fn man_opens_the_manual_at_a_terminal_and_prints_roff_elsewhere() {
    let site = Site::new();
    let man = || Cmd::tasklock().env("PATH", site.work.path()).arg("man");

    let mut without_viewer = man().on_terminal();
    without_viewer.wait_for("use tasklock --help");
    assert_eq!(without_viewer.wait().code(), Some(127));

    let viewer =
        "#!/bin/sh\nwhile read -r line; do case $line in .TH*) echo \"viewing $*\";; esac; done";
    site.work.program("man", viewer);
    let mut terminal = man().on_terminal();
    terminal.wait_for("viewing -l -");
    assert!(terminal.wait().success());
    assert!(!terminal.screen().contains(".TH"));

    man().run().expect_in_stdout(".TH ");
}

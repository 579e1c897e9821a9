//! A shell that repeats the job's command doesn't reveal it to the store or the hook.

use rstest::rstest;

use crate::support::{Host, LockFiles, TASKLOCK};

/// What is saved of `output`, if a failed job with the argument `given` has printed it.
fn saved(given: &str, output: &str) -> String {
    let host = Host::new(LockFiles);
    host.work.write("output", output);
    host.work
        .program("job", "#!/bin/sh\ncat output >&2; exit 1");

    let job = host.tasklock("--name job --record-output -- ./job");
    job.arg(given).run().expect_code(1);

    let logs = host.tasklock("logs job").run();
    let (_header, lines) = logs.stdout.split_once('\n').unwrap();
    lines.trim_end().to_owned()
}

/// Most of these are reports of bash 5.3, which have neither the shell's name nor a PID.
#[rstest]
#[case::redirection("db -pX7 >o", "Terminated      db -pX7 > o", "Terminated …")]
#[case::pipefail("db -pX7|&gzip", "Done      db -pX7 2>&1 | gzip", "Done …")]
#[case::added_words("[[ a ]] | db -pX7 <&-", "Done    [[ -n a ]] | db -pX7 0>&-", "Done …")]
#[case::added_list(
    "for a; do db -pX7; done",
    "Done    for a in \"$@\";\ndo db -pX7",
    "Done …\n…"
)]
#[case::squeezed_by_a_logger(
    "db -pX7",
    "bash: line 1: 4121 Killed db -pX7",
    "bash: line 1: 4121 Killed …"
)]
#[case::short_pid("db -pX7 4092", "1:  4092    db -pX7", "1:  4092 …")]
#[case::padding_after_a_colon("db -pX7", "Killed:   db -pX7", "Killed: …")]
#[case::unfinished_line("db -pX7", " 5  9k  0Beendet    db -pX7", " 5  9k  0Beendet …")]
#[case::coloured("db -pX7", "\x1b[31mTerminated    db -pX7\x1b[0m", "Terminated …")]
#[case::spaces_in_quotes("db -pX7 'a  b c'", "Terminated    db -pX7 'a  b c'", "Terminated …")]
#[case::here_document(
    "db <<END\n\nX7\nEND",
    "Terminated    db <<END\n\nX7\nEND\ndb has failed\ndb",
    "Terminated …\n\n…\n…\ndb has failed\ndb"
)]
fn a_column_of_the_commands_own_words_is_masked(
    #[case] given: &str,
    #[case] output: &str,
    #[case] expected: &str,
) {
    assert_eq!(saved(given, output), expected);
}

#[test]
fn a_very_long_command_is_masked() {
    let command = format!("db -pX7{}", " customers".repeat(5000));
    let report = format!("Terminated    {command}");
    assert_eq!(saved(&command, &report), "Terminated …");
}

#[test]
fn ordinary_lines_are_saved_whole() {
    let output = "git pull failed
    git pull
step:  git pull failed
ERROR:  git pull
file:  db.gz
tool:  git -
rows  0  0
      3 2026-12-31 02:00:01.123 | ERROR    | the disk is full
environment: eu-1, 25000 rows rejected because the quota is full
flush batch 7: 10000 rows rejected because the quota is full";
    assert_eq!(saved("git pull >db.gz", output), output);
}

#[rstest]
fn a_report_about_text_that_tasklock_was_not_given_is_masked(
    #[values("Dumping... bash", "-bash", "bash-5.3", "50%/bin/sh", "environment")] shell: &str,
) {
    let status = format!("{shell}: line 1:  4121 Done");
    let report = format!("{status}    for a in b;\ndo\n    db -pX7 '\x01';\ndone\nnext");
    assert_eq!(saved("", &report), format!("{status} …\n…\n…\n…\nnext"));
}

#[test]
fn a_repeated_line_of_c_is_masked_whole_in_spite_of_a_gap_and_of_nesting() {
    let host = Host::new(LockFiles);
    let job = host.tasklock("--name job --record-output -- nice");
    let job = job.args([TASKLOCK, "--name", "db", "-qc", "set -v\nfalse -pX7  a b\n"]);

    job.env("SHELL", "/bin/bash").run().expect_in_stderr("X7");

    host.tasklock("logs job").run().expect_in_stdout("==\n…\n");
}

#[rstest]
#[case::section("KEY = true\n[lock.outer]\nKEY = false", false)]
#[case::top_level("KEY = false\n[lock.inner]\nKEY = true", true)]
#[case::other_section("KEY = true\n[lock.other]\nKEY = false", true)]
fn only_a_section_turns_recording_off_for_nested_runs(
    #[case] config: &str,
    #[case] is_recorded: bool,
    #[values("record-output", "record-last-line")] key: &str,
) {
    let host = Host::new(LockFiles);
    let config = host.work.write("config", config.replace("KEY", key));

    host.shell("tasklock --name outer -- tasklock --name inner -c 'echo sesame >&2; false'")
        .env("TASKLOCK_CONFIG", config)
        .run()
        .expect_code(1);

    let history = host.tasklock("history inner").run();
    assert_eq!(history.stdout.contains("sesame"), is_recorded, "{history}");
}

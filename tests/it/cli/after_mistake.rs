//! The options that still count on an invalid command line.

use rstest::rstest;

use crate::support::{Host, LockFiles};

/// What the file `report` contains after a run with these invalid `args`.
fn report_after_usage_error(args: &str) -> String {
    let host = Host::new(LockFiles);
    host.work.write("report", "yesterday");
    host.tasklock(args).run().expect_code(64);
    host.work.read("report")
}

/// Each command line has a mistake before `--report`, such as the unknown option `--timeout`. The
/// report is still written, because a script would otherwise read the previous run's result.
#[rstest]
#[case("--timeout 5m --name job --report report -- true")]
#[case("--timeout 5m --name job --report report -c true")]
#[case("--name job -c true --timeout 5m --report=report")]
#[case("--name job -qt 5m --retries 3 --report report -- true")]
#[case("--name job --timeout=5m -t5m --report report true")]
#[case("--name job --wait --report report true")]
#[case("--name job --quiet=yes --report report true")]
#[case("--name job -c true -c true --report report")]
fn a_report_after_the_mistake_is_overwritten(#[case] args: &str) {
    let report = report_after_usage_error(args);

    assert!(
        report.contains(r#""name":"job","outcome":"failed""#),
        "{report}"
    );
}

/// After an unknown option (`--quite`, `--timeout`), tasklock still looks for its own `--report`.
/// Here that option belongs to the command, so the file keeps its old content, "yesterday".
#[rstest]
#[case("--name job --quite ./tool --report report")]
#[case("--name job --quite -- ./tool --report report")]
#[case("--name job --quite ./tool --report report -c settings input")]
#[case("--name job --timeout 5m ./tool --report report -- input")]
#[case("--name job --timeout=5m ./tool --report report -- input")]
#[case("--name job --quite cat --report report -c settings")]
#[case("--name job --quite /bin/cat --report report -- input")]
fn a_report_among_the_commands_arguments_is_left_alone(#[case] args: &str) {
    assert_eq!(report_after_usage_error(args), "yesterday");
}

/// A usage error, such as the unknown option `--timeout`, normally overwrites the report. With
/// `--dry-run`, the file keeps its old content, "yesterday".
#[test]
fn an_invalid_dry_run_writes_no_report() {
    let report = report_after_usage_error("--name job --report report --timeout 5m --dry-run true");

    assert_eq!(report, "yesterday");
}

/// A script that writes `tasklock "$ARGS"` passes the job and its secrets in one argument.
#[rstest]
#[case::as_the_name("--name=job -- mysql -ps3cret")]
#[case::as_an_invalid_name("--name=job -- find -exec mysql -ps3cret {} +")]
#[case::as_another_value("--wait=5m --name job -- mysql -ps3cret")]
#[case::as_an_option("--name job -- mysql -ps3cret")]
fn arguments_that_were_quoted_as_a_whole_are_not_repeated(#[case] quoted: &str) {
    let host = Host::new(LockFiles);

    let run = host.tasklock("--report /dev/stdout").arg(quoted).run();

    run.expect_code(64)
        .expect_in_stdout(r#""outcome":"failed""#)
        .expect_not_printed("s3cret");
}

//! `tasklock forget`.

use rstest::rstest;

use super::run_job_exiting_with;
use crate::support::{Host, LockFiles, Redis, Store};

#[rstest]
fn an_unknown_name_is_no_error_and_gets_a_suggestion(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    run_job_exiting_with(&host, "backup", 0);

    let forget = host.tasklock("forget bakcup nosuch").run();

    forget.expect_code(0).expect_silent().expect_exact_stdout(
        "bakcup: no lock found: did you mean backup?\nnosuch: no lock found\n",
    );
}

/// A script may have a terminal too, for example under `ssh -t`.
#[test]
fn a_narrower_pattern_needs_no_confirmation_even_at_a_terminal() {
    let host = Host::new(LockFiles);
    run_job_exiting_with(&host, "job-1", 0);
    run_job_exiting_with(&host, "job-2", 0);

    let mut terminal = host.tasklock("forget job-*").on_terminal();
    terminal.wait_for("job-1: forgotten\r\njob-2: forgotten\r\n");
    assert_eq!(terminal.wait().code(), Some(0));

    host.tasklock("forget nosuch").run().expect_code(0);
    host.tasklock("forget nosuch*").run().expect_code(0);
}

/// `forget` deletes a lock's records, including the success that makes `--once-key` skip the job.
#[rstest]
fn forget_says_which_jobs_can_now_run_again(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    host.tasklock("--name daily --once-key v1 true")
        .run()
        .expect_code(0);
    host.tasklock("--name plain true").run().expect_code(0);

    let forget = host.tasklock("forget d* p*").run();

    forget.expect_exact_stdout(
        "daily: forgotten, so its job can run again (--once-key)\nplain: forgotten\n",
    );
}

/// An unset variable in `"$PREFIX*"` leaves only stars, and so does `--host web1 '*'` without its option.
#[rstest]
fn a_name_of_only_stars_erases_nothing_without_yes(
    #[values(LockFiles, Redis)] store: Store,
    #[values("-y", "--yes")] yes: &str,
) {
    let host = Host::new(store);
    let invoices = || host.tasklock("--name invoices --once-key v1 true").run();
    invoices().expect_code(0);

    for names in ["*", "**", "web1 *", "invoices *"] {
        host.tasklock(&format!("forget {names}"))
            .run()
            .expect_error(64, "add --yes to do that, or --host HOST");
    }
    host.tasklock("forget --host web1 *").run().expect_code(0);
    invoices().expect_code(75);

    host.tasklock(&format!("forget {yes} *"))
        .run()
        .expect_code(0);
    invoices().expect_code(0);
}

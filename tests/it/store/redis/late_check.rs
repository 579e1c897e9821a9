//! `status --late` doesn't read the locks that have no schedule, unless they need attention.

use rstest::rstest;

use crate::store::{LOCK_KEY, STATE_KEY, read_record, write_record};
use crate::support::cluster::Cluster;
use crate::support::redis::Server;
use crate::support::{Host, Redis};

fn run(host: &Host, args: &str) {
    host.tasklock(args).run().expect_code(0);
}

fn run_scheduled_job(host: &Host) {
    run(host, "--name nightly --schedule 1d true");
}

#[rstest]
fn a_lock_without_a_schedule_costs_at_most_two_commands(
    #[values("--once-per 1d", "--once-key v1", "--sequence 7")] option: &str,
) {
    const OTHERS: usize = 1100;

    let host = Host::new(Redis);
    run_scheduled_job(&host);
    run(&host, &format!("--name job {option} true"));
    let count_commands = || {
        let monitor = host.redis().monitor();
        let check = host.tasklock("status --late").run();
        check.expect_code(0).expect_in_stdout("OK: nightly");
        monitor.in_scripts().len()
    };
    let before = count_commands();

    let copy =
        "for i = 1, ARGV[1] do redis.call('COPY', KEYS[1], '{task_lock:job' .. i .. '}:state') end";
    host.redis()
        .command(&["EVAL", copy, "1", STATE_KEY, &OTHERS.to_string()]);

    assert!(count_commands() <= before + 2 * OTHERS);
}

#[rstest]
#[case::crashed("acquire job --ttl 1h", "0", "ends")]
#[case::pause_is_over("pause job 1h", "pause", "until")]
fn abandoned_records_get_their_expiry(#[case] args: &str, #[case] field: &str, #[case] end: &str) {
    let host = Host::new(Redis);
    run_scheduled_job(&host);
    run(&host, args);
    run(&host, "status --late");
    assert_eq!(host.redis().number(&["TTL", STATE_KEY]), -1);

    let mut record = read_record(host.redis(), field);
    record[end] = record["since"].clone();
    write_record(host.redis(), field, &record.to_string());
    host.redis().command(&["DEL", LOCK_KEY]);
    run(&host, "status --late");

    assert!(host.redis().number(&["TTL", STATE_KEY]) > 0);
}

#[test]
fn a_lock_of_a_later_version_fails_the_check_but_another_programs_key_does_not() {
    let host = Host::new(Redis);
    run_scheduled_job(&host);
    run(&host, "--name job true");
    host.redis()
        .command(&["SET", "{task_lock:other}:state", "text"]);
    run(&host, "status --late");

    write_record(host.redis(), "minimum_reader", "2");

    let check = host.tasklock("status --late").run();
    check
        .expect_in_stdout("UNKNOWN: job")
        .expect_in_stdout("OK: nightly");
}

#[test]
fn a_lock_that_the_user_may_not_read_hides_no_other_lock() {
    let user = "narrow on nopass ~*nightly* +@all";
    let host = Host::with_server(Server::with().user(user).start());
    run_scheduled_job(&host);
    run(&host, "--name job true");

    let url = host.url.replace("//", "//narrow@");
    let check = host.tasklock("status --late").url(&url).run();

    check
        .expect_in_stdout("UNKNOWN: job")
        .expect_in_stdout("OK: nightly");
}

#[test]
#[ignore = "slow"]
fn the_check_finds_the_scheduled_jobs_on_every_node_of_a_cluster() {
    let cluster = Cluster::start();
    let host = Host::with_url(&cluster.url());
    for number in 0..8 {
        run(&host, &format!("--name nightly{number} --schedule 1d true"));
        run(&host, &format!("--name job{number} true"));
    }

    let check = host.tasklock("status --late --json").run();

    assert_eq!(check.expect_code(0).stdout.lines().count(), 8);
}

//! `tasklock list`.

use rstest::rstest;

use super::run_job_exiting_with;
use crate::support::{Host, Job, LockFiles, Redis, Store};

#[rstest]
fn list_shows_matching_locks_with_the_held_ones_first(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    for lock in ["db-2", "db-1", "web"] {
        run_job_exiting_with(&host, lock, 0);
    }
    let _job = Job::start(host.tasklock("--name db-3"));

    for (args, expected) in [
        ("list", "db-3 db-1 db-2 web"),
        ("list db-?", "db-3 db-1 db-2"),
        ("list *b", "web"),
        ("list --held", "db-3"),
        ("list --held web", ""),
    ] {
        let list = host.tasklock(args).run();

        list.expect_code(0).expect_silent();
        let rows = list.stdout.lines().skip(1);
        let names: Vec<_> = rows.filter_map(|row| row.split(' ').next()).collect();
        assert_eq!(names.join(" "), expected, "{args}");
    }

    host.tasklock("list nosuch*")
        .run()
        .expect_code(0)
        .expect_exact_stdout("no lock found\n");
}

#[rstest]
fn list_and_status_agree_in_json(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let _job = Job::start(host.tasklock("--name db-3 --holder pod-7"));

    let listed = host.tasklock("list --json *3").run().json();
    let status = host.tasklock("status --json db-3").run().json();

    assert!(!listed["holders"][0]["holder"].is_null(), "{listed}");
    assert_eq!(
        listed["holders"][0]["holder"],
        status["holders"][0]["holder"]
    );
    for lock in [listed, status] {
        assert_eq!(lock["free"], false);
        assert_eq!(lock["waiting"], 0);
    }
}

#[test]
fn listing_an_exact_name_does_not_scan_the_keys() {
    let host = Host::new(Redis);
    run_job_exiting_with(&host, "job", 0);

    host.tasklock("list job")
        .run()
        .expect_in_stdout("job   free");
    host.tasklock("list other")
        .run()
        .expect_code(0)
        .expect_exact_stdout("no lock found\n");

    let commands = host.redis().text(&["INFO", "commandstats"]).unwrap();
    assert!(!commands.contains("cmdstat_scan"), "{commands}");
}

#[test]
fn metrics_are_escaped_and_grouped_as_prometheus_requires() {
    let host = Host::new(LockFiles);
    run_job_exiting_with(&host, "quo\"te\\", 3);
    run_job_exiting_with(&host, "a", 0);
    let _job = Job::start(host.tasklock("--name a"));

    let metrics = host.tasklock("list --format prometheus").run();

    metrics.expect_code(0).expect_silent();
    for sample in [
        r#"tasklock_held{name="a"} 1"#,
        r#"tasklock_held{name="quo\"te\\"} 0"#,
        r#"tasklock_last_run_success{name="a"} 1"#,
        r#"tasklock_last_run_exit_code{name="quo\"te\\"} 3"#,
    ] {
        metrics.expect_in_stdout(&format!("{sample}\n"));
    }

    // Each family has one HELP line, which all of its samples follow.
    let mut family = "";
    for line in metrics.stdout.lines() {
        if let Some(help) = line.strip_prefix("# HELP ") {
            family = help.split(' ').next().unwrap();
            assert_eq!(
                metrics.stdout.matches(&format!("HELP {family} ")).count(),
                1
            );
        } else if !line.starts_with('#') {
            let (series, value) = line.rsplit_once(' ').unwrap();
            assert!(series.starts_with(&format!("{family}{{name=\"")), "{line}");
            assert!(value.parse::<f64>().is_ok(), "{line}");
        }
    }
}

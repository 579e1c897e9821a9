//! `status --max-age` as a monitoring plugin. Nagios and Icinga show the first line of the output in an
//! alert, and take whatever follows a `|` for performance data.

use serde_json::Value;

use super::Site;
use crate::support::Finished;

/// The level and the name at the start of each line, such as `OK: backup`.
fn verdicts(probe: &Finished) -> Vec<String> {
    let verdict = |line: &str| line.split(": ").take(2).collect::<Vec<_>>().join(": ");
    probe.stdout.lines().map(verdict).collect()
}

/// Marks a lock as one that only a later version of tasklock can read.
fn make_unreadable(site: &Site, name: &str) {
    match &site.server {
        Some(server) => {
            let key = format!("{{task_lock:{name}}}:state");
            server.command(&["HSET", &key, "minimum_reader", "2"]);
        }
        None => {
            let state = format!("{{\"name\":\"{name}\",\"minimum_reader\":2}}\n");
            site.work.write(&format!("locks/{name}.tasklock"), state);
        }
    }
}

#[test]
fn the_worst_result_comes_first() {
    Site::each(|site| {
        for (name, code) in [("a", 0), ("b", 3), ("c", 0), ("unreadable", 0)] {
            site.ran(name, code);
        }
        make_unreadable(site, "unreadable");

        for (names, code, expected) in [
            ("c a", 0, &["OK: c", "OK: a"][..]),
            ("c b a", 1, &["WARNING: b", "OK: c", "OK: a"]),
            ("?", 1, &["WARNING: b", "OK: a", "OK: c"]),
            ("a x*", 1, &["WARNING: x*", "OK: a"]),
            (
                "a b unreadable",
                78,
                &["UNKNOWN: unreadable", "WARNING: b", "OK: a"],
            ),
            ("a un*", 78, &["UNKNOWN: un*", "OK: a"]),
        ] {
            let probe = site.ask(&format!("status --max-age 26h {names}"));
            probe.expect_code(code);
            assert_eq!(verdicts(&probe), expected, "{probe}");
        }
    });
}

#[test]
fn json_keeps_the_order_of_the_arguments_and_the_exact_names() {
    Site::each(|site| {
        site.ran("a", 0);

        let probe = site.ask("status --max-age 26h --json a b|c");

        let name = |line| serde_json::from_str::<Value>(line).unwrap()["name"].clone();
        let names: Vec<_> = probe.expect_code(1).stdout.lines().map(name).collect();
        assert_eq!(names, ["a", "b|c"]);
    });
}

#[test]
fn nothing_turns_into_performance_data() {
    Site::each(|site| {
        let _job = site.hold("db|web", "--holder ann|bob --reason dump|gzip");
        site.ran("new|er", 0);
        make_unreadable(site, "new|er");

        for (args, shown) in [
            (
                "--max-age 26h db|web",
                &["db¦web", "ann¦bob", "dump¦gzip"][..],
            ),
            ("--min-hosts 1 db|web", &["db¦web", "ann¦bob", "dump¦gzip"]),
            ("--max-age 26h db|wbe", &["db¦wbe", "db¦web?"]),
            ("--max-age 26h x|*", &["x¦*"]),
            ("--max-age 26h new|er", &["UNKNOWN: new¦er"]),
        ] {
            let probe = site.ask(&format!("status {args}"));
            assert!(!probe.stdout.contains('|'), "{probe}");
            for text in shown {
                probe.expect_in_stdout(text);
            }
        }
        site.ask("status db|web").expect_in_stdout("db|web: held");
    });
}

/// `&& reboot` may follow either command.
#[test]
fn a_pattern_is_not_free_if_one_of_its_locks_cannot_be_read() {
    Site::each(|site| {
        site.ran("backup-db", 0);
        site.ran("backup-web", 0);
        make_unreadable(site, "backup-web");

        for args in ["status -q backup-*", "pause --wait 1m * 1h"] {
            let refused = site.ask(args);
            refused.expect_code(78).expect_in_stderr("backup-web");
        }
    });
}

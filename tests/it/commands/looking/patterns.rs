//! Names with `*` and `?`, which mean all locks that match.

use super::Site;

#[test]
fn a_pattern_is_free_if_all_matching_locks_are() {
    Site::each(|site| {
        site.ran("backup-db", 0);
        site.ran("backup-web", 3);
        site.ran("import", 0);
        let status = site.ask("status backup-*");
        status.expect_code(0).expect_silent();
        assert!(status.stdout.starts_with("backup-db: free\n"), "{status}");
        assert!(status.stdout.contains("\nbackup-web: free\n"), "{status}");
        assert!(!status.stdout.contains("import"), "{status}");

        let _job = site.hold("backup-db", "");
        site.ask("status -q backup-d* import")
            .expect_code(75)
            .expect_exact_stdout("");
        site.ask("status -q import backup-*").expect_code(75);
        site.ask("status -q import i*")
            .expect_code(0)
            .expect_exact_stdout("");
        let due = site.ask("status -q --max-age 1h backup-*");
        due.expect_code(1)
            .expect_exact_stdout("WARNING: backup-web: no success is recorded, last run: exit 3\n");
    });
}

#[test]
fn a_pattern_without_a_match_is_free_but_has_no_success() {
    Site::each(|site| {
        let free = site.ask("status bakup-*");
        free.expect_code(0)
            .expect_exact_stdout("")
            .expect_in_stderr("bakup-*: no lock found");
        for words in ["status -q bakup-*", "status --json bakup-*"] {
            site.ask(words)
                .expect_code(0)
                .expect_exact_stdout("")
                .expect_silent();
        }
        site.ask("status -q --max-age 1h bakup-*")
            .expect_code(1)
            .expect_exact_stdout("WARNING: bakup-*: no lock found\n");
    });
}

/// Otherwise, one run with such a name would hide the others from `status '*' && reboot`.
#[test]
fn only_a_change_means_a_lock_alone_whose_name_looks_like_a_pattern() {
    Site::each(|site| {
        site.ran("x*", 0);
        let xy = site.hold("xy", "");
        site.ask("status -q x*").expect_code(75);
        let list = site.ask("list x*").stdout;
        assert!(list.contains("\nx* ") && list.contains("xy"), "{list}");
        assert_eq!(
            site.ask("pause x* 1h")
                .expect_code(0)
                .stdout
                .lines()
                .count(),
            2
        );
        site.ask("resume x*").expect_code(0);
        site.ask("unlock x*")
            .expect_code(0)
            .expect_exact_stdout("x*: free\n");
        xy.succeed();
    });
}

#[test]
fn unlock_asks_before_it_stops_all_that_match() {
    Site::each(|site| {
        site.ran("job-0", 0);
        let jobs = ["job-1", "job-2"].map(|name| site.hold(name, "--ttl 6s"));
        let other = site.hold("other", "");
        let refused = site.ask("unlock job-*");
        refused.expect_code(64).expect_exact_stdout("");
        refused.expect_in_stderr("add -y to stop all of these: job-1, job-2");

        let mut terminal = site.subcommand("unlock job-*").on_terminal();
        let shown = terminal.wait_for("[y/N] ");
        assert!(
            shown.contains("job-1: held by ") && shown.contains("job-2: held by "),
            "{shown}"
        );
        terminal.type_line("n");
        terminal.wait_for("nothing was changed");
        assert_eq!(terminal.wait().code(), Some(75));

        let unlock = site.ask("unlock -y job-*");
        unlock
            .expect_code(0)
            .expect_exact_stdout("job-1: free\njob-2: free\n");
        for job in jobs {
            job.wait()
                .expect_code(79)
                .expect_in_stderr("asked this run to stop");
        }
        site.ask("unlock job-*")
            .expect_code(0)
            .expect_exact_stdout("job-*: no held lock found\n");
        other.succeed();
    });
}

#[test]
fn a_lock_that_cannot_be_unlocked_does_not_keep_the_others_locked() {
    let site = Site::redis();
    site.server
        .as_ref()
        .unwrap()
        .command(&["SET", "task_lock:job-1", "1", "NX", "EX", "60"]);
    let job = site.hold("job-2", "--ttl 6s");
    let unlock = site.ask("unlock -y job-*");
    unlock.expect_code(75).expect_exact_stdout("job-2: free\n");
    unlock.expect_in_stderr("\"job-1\" is held by a program other than tasklock");
    job.wait().expect_code(79);
}

/// Otherwise, each of a thousand locks would wait for the whole timeout.
#[test]
fn an_outage_ends_a_request_for_many_locks_at_the_first() {
    let site = Site::redis();
    for name in ["job-1", "job-2", "job-3"] {
        site.ran(name, 0);
    }
    let _job = site.hold("job-4", "--ttl 1m");
    let server = site.server.as_ref().unwrap();
    server.command(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    for words in [
        "pause job-* 1h",
        "resume job-*",
        "forget job-*",
        "unlock -y job-*",
    ] {
        let refused = site.ask(&format!("{words} --store-timeout 1s"));
        refused
            .expect_code(69)
            .expect_exact_stdout("")
            .expect_in_stderr("NOREPLICAS");
        assert_eq!(refused.stderr.lines().count(), 1, "{refused}");
    }
    server.command(&["CONFIG", "SET", "min-replicas-to-write", "0"]);
}

#[test]
fn forget_names_each_lock_and_asks_no_question() {
    Site::each(|site| {
        for name in ["backup", "job-1", "job-2", "x*", "xy"] {
            site.ran(name, 0);
        }
        let unknown = site.ask("forget bakcup nosuch");
        unknown.expect_code(0).expect_silent().expect_exact_stdout(
            "bakcup: no lock found: did you mean backup?\nnosuch: no lock found\n",
        );
        site.ask("forget x*")
            .expect_code(0)
            .expect_exact_stdout("x*: forgotten\n");

        // Also at a terminal, such as that of `ssh -t`.
        let mut terminal = site.subcommand("forget job-*").on_terminal();
        terminal.wait_for("job-1: forgotten\r\njob-2: forgotten\r\n");
        assert_eq!(terminal.wait().code(), Some(0));
        for words in ["forget nosuch --yes", "forget -y nosuch*"] {
            site.ask(words).expect_code(0);
        }
        let run = site.subcommand("--name daily --once-key v1 -- true").run();
        run.expect_code(0);
        site.ask("forget d* x*").expect_exact_stdout(
            "daily: forgotten, so its job can run again (--once-key)\nxy: forgotten\n",
        );
    });
}

#[test]
fn history_shows_the_runs_of_several_locks_by_their_start() {
    Site::each(|site| {
        for name in ["job-2", "import", "job-1"] {
            site.ran(name, 0);
        }
        let names = |words: &str| {
            let history = site.ask(words);
            let rows = history.expect_code(0).stdout.lines().skip(1);
            // After the date and the time.
            let names = rows.filter_map(|row| row.split_whitespace().nth(2));
            names.map(str::to_owned).collect::<Vec<_>>()
        };
        assert_eq!(names("history job-*"), ["job-2", "job-1"]);
        assert_eq!(names("history job-1 import"), ["import", "job-1"]);
        site.ask("history nosuch*")
            .expect_code(0)
            .expect_exact_stdout("no lock found\n");
    });
}

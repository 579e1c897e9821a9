//! `tasklock doctor` on real servers.

mod advice;
mod certificates;
mod lock_files;
mod permissions;
mod replication;
mod server;

use crate::support::{Cmd, Finished};

/// Runs `tasklock doctor ARGS --url URL`.
fn doctor(url: &str, args: &str) -> Finished {
    Cmd::tasklock()
        .arg("doctor")
        .args(args.split_whitespace())
        .url(url)
        .run()
}

#[track_caller]
fn expect_all_ok(report: &Finished) {
    report
        .expect_code(0)
        .expect_silent()
        .expect_in_stdout("ok ");
    let is_fine = |line: &str| {
        ["ok ", "note     failover ", "No problem found."]
            .iter()
            .any(|start| line.starts_with(start))
    };
    assert!(report.stdout.lines().all(is_fine), "{report}");
}

/// The result of one check.
#[derive(Debug)]
struct Finding {
    level: String,
    text: String,
    advice: String,
}

impl Finding {
    #[track_caller]
    fn expect_level(&self, level: &str) -> &Finding {
        assert_eq!(self.level, level, "{self:?}");
        self
    }

    #[track_caller]
    fn expect_in_text(&self, fragment: &str) -> &Finding {
        assert!(self.text.contains(fragment), "no {fragment:?}: {self:?}");
        self
    }
}

/// Picks the result of `check` from the output of `doctor --json`.
#[track_caller]
fn finding(report: &Finished, check: &str) -> Finding {
    let json = report.json();
    let checks = json["checks"].as_array().unwrap();
    let Some(entry) = checks.iter().find(|entry| entry["check"] == check) else {
        panic!("no check {check:?}: {report}");
    };

    let field = |name: &str| entry[name].as_str().unwrap().to_owned();
    Finding {
        level: field("level"),
        text: field("text"),
        advice: field("advice"),
    }
}

/// Adds `USER` or `USER:PASSWORD` to a URL.
fn url_with_login(url: &str, login: &str) -> String {
    url.replace("//", &format!("//{login}@"))
}

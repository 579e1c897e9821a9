//! Snapshots of the alerts and screens of one site on a bad night, so that a change of wording shows in
//! one diff. To accept a change, run `INSTA_UPDATE=always tests/run wording::`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use tasklock::model::{
    OutputChange, PauseRequest, ReleaseReason, RunOutcome, SavedOutput, Schedule,
};

use crate::support::chat::Chat;
use crate::support::store::{Client, SUCCEEDED, TIMEOUT, exit, name};
use crate::support::{Cmd, Host, Redis};

mod alerts;
mod screens;

/// Three hosts on one Redis, whose clocks stand still.
struct Site {
    host: Host,
    chat: Chat,
}

impl Site {
    fn empty() -> Site {
        let site = Site {
            host: Host::with_clock(Redis),
            chat: Chat::http(&[]),
        };
        let config = format!(
            "url = '{}'\nnotify-all = '{}'\nnotify-interval = '12h'\nrecord-output = true\n",
            site.host.url,
            site.chat.url()
        );
        let path = site.host.work.write("config.toml", config);
        fs::set_permissions(path, Permissions::from_mode(0o600)).unwrap();
        site.set_time("02:00");
        site
    }

    /// The site at 03:32. The runs are single requests, so that their PIDs and durations never vary.
    fn on_a_bad_night() -> Site {
        let site = Site::empty();
        let mut backup = site.run("backup", "web1", "0 2 * * *").holding();
        site.run("backup", "web2", "0 2 * * *").expect_skipped();
        let mut reindex = site.run("reindex", "web3", "0 2 * * *").holding();
        site.run("cleanup", "web3", "*/30 * * * *")
            .run_job(SUCCEEDED);
        site.run("billing", "web1", "0 * * * *").run_job(SUCCEEDED);
        site.set_time("02:21");
        backup.finish(SUCCEEDED);

        site.set_time("03:00");
        reindex.finish(ReleaseReason::ran(RunOutcome::Timeout, Duration::ZERO));
        site.run("export", "web2", "0 * * * *").acquire();
        site.run("sync", "web3", "0 * * * *").holding().kill();
        site.run("import", "web1", "0 * * * *").run_job(exit(3));
        site.fail_with_output(site.run("import", "web2", "0 * * * *"), "03:02");
        let pause = PauseRequest {
            length: Duration::from_hours(6),
            who: "ops@web1".to_owned(),
            reason: Some("migration".to_owned()),
        };
        backup
            .store
            .admin()
            .pause(&name("billing"), &pause, TIMEOUT)
            .unwrap();

        site.set_time("03:30");
        site.run("poll", "web1", "*/5 * * * *")
            .min_hold(Duration::from_secs(200))
            .run_job(SUCCEEDED);
        site.set_time("03:32");
        site
    }

    fn set_time(&self, time: &str) {
        self.host
            .clock()
            .stop_for_programs(&format!("2040-03-06T{time}Z"));
    }

    fn run(&self, lock: &str, host: &str, fields: &str) -> Client {
        let mut run = self
            .host
            .client(&format!("ops@{host}"))
            .lock(lock)
            .ttl(Duration::from_hours(3));
        run.claim.holder.pid = 4121;
        run.claim.holder.command = format!("/usr/local/bin/{lock}.sh");
        run.claim.holder.reason = None;
        run.claim.schedule = Some(Schedule {
            cron: Some(fields.to_owned()),
            zone: Some("UTC".to_owned()),
            late_after: 25 * 60 * 1000,
            ..Schedule::default()
        });
        run
    }

    fn fail_with_output(&self, mut run: Client, end: &str) {
        let fence = run.acquire().fence;
        self.set_time(end);

        let line = "error: the feed returned 503";
        let ReleaseReason::Ran(mut result) = exit(3) else {
            unreachable!()
        };
        result.last_line = Some(line.to_owned());
        run.finish(ReleaseReason::Ran(result));

        let record = SavedOutput {
            fence,
            who: run.claim.holder.who.clone(),
            saved_at: run.status().now,
            outcome: Some(RunOutcome::Exit(3)),
            text: format!("fetching orders\n{line}"),
            ..SavedOutput::default()
        };
        let change = OutputChange::Fail { record };
        run.store
            .admin()
            .change_output(&run.claim.name, &change, TIMEOUT)
            .unwrap();
    }

    /// A shell script on web1.
    fn shell(&self, script: &str) -> Cmd {
        self.host
            .shell(&format!("unset TASKLOCK_URL; {script}"))
            .env("TASKLOCK_CONFIG", "config.toml")
            .env("TESTS_HOST_NAME", "web1")
            .env("SUDO_USER", "ops")
            .env("TZ", "UTC")
    }

    /// Replaces the addresses and paths, which differ from test to test.
    fn anonymize(&self, text: &str) -> String {
        text.replace(
            &self.host.redis().address().to_string(),
            "redis.example.com:6379",
        )
        .replace(self.host.work.path().to_str().unwrap(), "/home/ops")
        .replace(['\r', '\u{200b}'], "")
    }
}

/// Replaces the word after each `marker` in `text`.
fn replace_after(text: &str, marker: &str, word: &str) -> String {
    let mut parts = text.split(marker);
    let mut replaced = parts.next().unwrap().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|c: char| c.is_alphanumeric() || c == '.');
        replaced += &format!("{marker}{word}{rest}");
    }
    replaced
}

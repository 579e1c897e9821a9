//! `--once-since` on a server whose clock the tests set.

use std::fs;
use std::time::Duration;

use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};
use tasklock::cli::time_of_day::once_since;
use tasklock::config::url::TlsFiles;
use tasklock::model::{Acquire, Attempt, Claim, ReleaseReason, RunOutcome, Skip};
use tasklock::store::Location;

use crate::support::clock::Clock;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::store::{self, PREFIX, location};
use crate::support::year::{self, Lock, Run, ZONES};
use crate::support::{Cmd, Scratch};

const DAY_SECONDS: i64 = 86_400;

/// A lock on a server whose clock is set to the time of each request.
struct Nightly<'a> {
    clock: &'a Clock,
    at: Location,
    /// The run that holds the lock.
    holder: Option<store::Client>,
}

impl Nightly<'_> {
    fn set_clock(&self, now: Timestamp) {
        self.clock
            .shift(now.as_second() - Timestamp::now().as_second());
    }
}

impl Lock for Nightly<'_> {
    fn since(&self, time: &str, now: Timestamp, zone: &TimeZone) -> Duration {
        once_since(&time.parse().unwrap(), now, zone)
    }

    fn start(&mut self, run: Run, now: Timestamp) -> bool {
        self.set_clock(now);
        let waited = now.duration_since(run.started).unsigned_abs();
        let ttl = Duration::from_secs(3600);
        let claim = Claim {
            once_since: run.since,
            ttl: Some(ttl),
            ..store::claim("job", "a")
        };
        let mut holder = store::Client::with(&self.at, claim);
        let reply = holder.request(Attempt {
            waits: false,
            waited,
        });
        self.holder = Some(holder);
        match reply {
            Acquire::Granted(_) => true,
            Acquire::Skipped(Skip::DoneInPeriod | Skip::FailedInPeriod(_)) => false,
            other => panic!("{now}: {other:?}"),
        }
    }

    fn end(&mut self, run: Run, now: Timestamp, is_success: bool) {
        self.set_clock(now);
        let outcome = RunOutcome::Exit(u8::from(!is_success));
        let waited = now.duration_since(run.started).unsigned_abs();
        self.holder
            .take()
            .unwrap()
            .finish(ReleaseReason::ran(outcome, waited));
    }
}

/// The same rules on lock files pass a year in each time zone, without a server (`src/store/local/state/tests.rs`).
#[test]
fn a_simulated_year_on_redis_has_one_backup_each_night_and_one_report_each_day() {
    needs!(LinuxHost);
    let clock = Clock::new();
    let server = Server::with().preload(clock.library()).start();
    let at = location(&server.unix_url(), &TlsFiles::default(), PREFIX);
    let mut lock = Nightly {
        clock: &clock,
        at,
        holder: None,
    };
    let zone = &TimeZone::posix(ZONES[0]).unwrap();
    assert_eq!(year::wrong_nights(&mut lock, zone), []);
    assert_eq!(year::wrong_reports(&mut lock, zone, 10), []);
    let at = location(&server.unix_url(), &TlsFiles::default(), "abroad:");
    let mut lock = Nightly {
        clock: &clock,
        at,
        holder: None,
    };
    assert_eq!(year::wrong_nights_in_two_zones(&mut lock), []);
}

/// The second host of a night is skipped, whatever the store.
fn run_a_night(url: &str) {
    // Not a fixed time: in the two minutes before it, a run would count for the next night, too.
    let since = (Timestamp::now() - 12.hours())
        .strftime("%H:%M UTC")
        .to_string();
    let run = || {
        let run = Cmd::lock("backup", url).args(["--holder", "root@web3"]);
        run.args(["--once-since", &since, "--", "echo", "ran"])
    };
    run().run().expect_code(0).expect_exact_stdout("ran\n");
    let skipped = run().run();
    skipped.expect_code(75).expect_exact_stdout("");
    skipped
        .expect_in_stderr("is done: root@web3 did it at ")
        .expect_in_stderr(" ago)\n");
    Cmd::lock("backup", url)
        .args(["-q", "--once-since", &since, "--", "false"])
        .run()
        .expect_code(75)
        .expect_silent();
}

#[test]
fn the_same_line_runs_once_a_night_on_every_store() {
    needs!(LinuxHost);
    let clock = Clock::new();
    let server = Server::with().preload(clock.library()).start();
    for night in 0..4 {
        clock.shift(night * DAY_SECONDS);
        run_a_night(&server.url());
    }
    // The clock was ahead, and is right again.
    clock.shift(0);
    run_a_night(&server.url());
    let locks = Scratch::new();
    run_a_night(&format!("local:{}", locks.path().display()));
}

/// A success six hours ago: was it since this time?
#[test]
fn a_time_of_day_can_name_its_zone() {
    needs!(LinuxHost);
    let clock = Clock::new();
    let server = Server::with().preload(clock.library()).start();
    Cmd::lock("a", &server.url())
        .arg("true")
        .run()
        .expect_code(0);
    clock.shift(6 * 3600);
    let hour = Timestamp::now() - 3.hours();
    let no_data = Scratch::new();
    let run = |zone: &str, name: &str| {
        let time = hour.strftime(&format!("%H:%M {zone}")).to_string();
        let run = Cmd::lock(name, &server.url()).env("TZ", "Asia/Tokyo");
        run.args(["--once-since", &time, "--report", "/dev/null", "true"])
    };
    run("UTC", "b")
        .env("TZDIR", no_data.path())
        .run()
        .expect_code(0)
        .expect_silent();
    // There, this time was nine hours before.
    run("Asia/Tokyo", "a").run().expect_code(75);
    run("utc", "a").run().expect_code(0);
    let unknown = run("Europe/Brlin", "c").run();
    unknown
        .expect_code(64)
        .expect_in_stderr("this host has no time zone \"Europe/Brlin\": use UTC, ");
    let config = no_data.write(
        "config.toml",
        "[lock.a]\nonce-since = \"01:00 Europe/Brlin\"\n",
    );
    let run = Cmd::lock("a", &server.url())
        .arg("--config")
        .arg(config)
        .arg("true")
        .run();
    run.expect_code(78)
        .expect_in_stderr("config.toml:2: once-since \"01:00 Europe/Brlin\": this host");
}

#[test]
fn a_time_zone_without_data_is_refused_only_if_it_matters() {
    let locks = Scratch::new();
    let url = format!("local:{}", locks.path().display());
    let run = |words: &str| {
        let run = Cmd::lock("a", &url).env("TZ", "Mars/Olympus");
        run.args(words.split_whitespace())
            .args(["echo", "ran"])
            .run()
    };
    let refused = run("--once-since 01:00");
    refused.expect_code(78).expect_exact_stdout("");
    refused.expect_in_stderr("TZ: there is no time zone data for \"Mars/Olympus\"");
    run("").expect_code(0).expect_exact_stdout("ran\n");

    let zones = Scratch::new();
    fs::create_dir(zones.file("Mars")).unwrap();
    fs::copy("/usr/share/zoneinfo/Asia/Tokyo", zones.file("Mars/Olympus")).unwrap();
    let run = Cmd::lock("a", &url)
        .env("TZ", "Mars/Olympus")
        .env("TZDIR", zones.path());
    run.args(["--once-since", "01:00 ", "echo", "ran"])
        .run()
        .expect_code(75);
}

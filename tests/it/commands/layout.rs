//! Tables and charts with any text, on any screen.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{RngSeed, contextualize_config};
use rstest::rstest;
use tasklock::model::statistics::Statistics;
use tasklock::model::{
    History, Holder, LockName, Locks, PastRun, Pause, RunOutcome, Slot, Status, StoreTime,
};
use tasklock::output::chart::Chart;
use tasklock::output::history_table::{self, Timeline};
use tasklock::output::stats_table::{self, Trend};
use tasklock::output::style::Screen;
use tasklock::output::width::width;
use tasklock::output::{describe, lock_table};

use super::run_job_exiting_with;
use crate::support::{Finished, Host, Job, LockFiles};

#[track_caller]
fn expect_max_width(output: &Finished, columns: usize) {
    assert!(
        output.stdout.lines().all(|line| width(line) <= columns),
        "{output}"
    );
}

/// The important parts are the lock's name, the holder, its program (`sh`) and reason, and the last
/// outcome.
#[test]
fn narrow_tables_show_the_start_of_everything_important() {
    let host = Host::new(LockFiles);
    run_job_exiting_with(&host, "a-lock-with-a-name-that-is-much-too-long", 3);
    run_job_exiting_with(&host, "import", 0);
    let _job = Job::start(
        host.tasklock("--name import --holder gitlab-runner@ci-7 --reason")
            .arg("pipeline 4711"),
    );
    host.tasklock("--name import -q true").run().expect_code(75);

    let list = host.tasklock("list").env("COLUMNS", "80").run();
    expect_max_width(&list, 80);
    for fragment in [
        "a-lock-with-a",
        "gitlab-runner",
        "  sh, pipeline",
        "exit 3 ",
    ] {
        list.expect_in_stdout(fragment);
    }

    // All three runs keep the seconds of their start time.
    let history = host.tasklock("history").env("COLUMNS", "60").run();
    let has_seconds = |row: &&str| row.chars().nth("YYYY-MM-DD hh:mm".len()) == Some(':');
    assert_eq!(
        history.stdout.lines().filter(has_seconds).count(),
        3,
        "{history}"
    );
}

#[test]
fn a_list_of_40_columns_still_shows_the_holder() {
    let host = Host::new(LockFiles);
    run_job_exiting_with(&host, "db-1", 0);
    let _job = Job::start(host.tasklock("--name db-2 --holder pod-7"));

    let list = host.tasklock("list").env("COLUMNS", "40").run();

    list.expect_in_stdout("pod-");
    expect_max_width(&list, 40);
}

#[test]
fn a_reason_with_emoji_is_shortened_to_fit() {
    let host = Host::new(LockFiles);
    run_job_exiting_with(&host, "job", 0);
    let reason = "⬆️ ⬆️ ⬆️ Bump dependencies and tidy the build scripts for the release";
    let _job = Job::start(host.tasklock("--name job --reason").arg(reason));

    let list = host.tasklock("list").env("COLUMNS", "100").run();

    list.expect_code(0).expect_in_stdout("⬆️ ⬆️ ⬆️");
    expect_max_width(&list, 100);
}

#[test]
fn a_chart_survives_extreme_widths_and_periods() {
    let host = Host::new(LockFiles);
    run_job_exiting_with(&host, "job", 1);

    for (columns, since) in [(u64::MAX, "1h"), (0, "0.0000001")] {
        host.tasklock("history --format chart --since")
            .arg(since)
            .env("COLUMNS", columns.to_string())
            .run()
            .expect_code(0)
            .expect_silent();
    }
}

/// Tools such as awk count fields, so an empty cell needs a dash. The expected columns are TOOK,
/// OUTCOME, BY, SKIPPED (the runs that this run has `blocked`) and WAITED.
#[rstest]
#[case::no_skips_or_wait(Some(1000), None, 0, None, "1s ok ci@web1 - -")]
#[case::no_duration_or_skips(None, Some(2000), 0, None, "- ok ci@web1 - 2s")]
#[case::no_duration(None, Some(2000), 3, None, "- ok ci@web1 3 2s")]
#[case::no_room_for_the_wait(None, Some(2000), 3, Some(55), "- ok ci@web1 3")]
fn in_a_pipe_dashes_keep_the_columns_of_the_history_in_position(
    #[case] duration_ms: Option<u64>,
    #[case] waited_ms: Option<u64>,
    #[case] blocked: u32,
    #[case] max_width: Option<usize>,
    #[case] expected: &str,
) {
    let run = PastRun {
        duration_ms,
        waited_ms,
        blocked,
        outcome: RunOutcome::Exit(0),
        holder: Holder::user("ci@web1".to_owned()),
        ..PastRun::default()
    };
    let pipe = Screen::monochrome(max_width, false);

    let row = history_table::render_one_lock(&Status::default(), &[&run], pipe)
        .last()
        .unwrap();

    let after_date_and_time: Vec<_> = row.split_whitespace().skip(2).collect();
    assert_eq!(after_date_and_time.join(" "), expected);
}

/// Scripts select columns by position, so SKIPPED and WAITED stay even though no run was skipped or
/// has waited.
#[test]
fn in_a_pipe_the_history_keeps_even_its_empty_columns() {
    let host = Host::new(LockFiles);
    run_job_exiting_with(&host, "job", 0);

    for (args, titles) in [
        ("history job", "STARTED TOOK OUTCOME BY SKIPPED WAITED"),
        ("history", "STARTED NAME TOOK OUTCOME BY SKIPPED WAITED"),
    ] {
        let history = host.tasklock(args).run();

        let header = history.stdout.lines().next().unwrap();
        assert!(header.split_whitespace().eq(titles.split(' ')), "{history}");
    }
}

/// Code points whose width depends on their neighbours, and some that can't be printed.
const AWKWARD: &str = "a 1#⬆❤深👩🔬🏽🇩🇪لاक्ष\u{301}\u{200d}\u{fe0e}\u{fe0f}\u{20e3}\u{600}\u{1100}\u{1161}\
    \u{17d2}\u{17d8}\u{202e}\u{1b}\t\n\r";

const NOW: u64 = 1_800_000_000_000;

fn text() -> impl Strategy<Value = String> {
    let character = prop_oneof![4 => select(Vec::from_iter(AWKWARD.chars())), 1 => any::<char>()];
    vec(character, 0..40).prop_map(String::from_iter)
}

/// A time or a duration in milliseconds. Records can be damaged, so they may hold any number.
fn time() -> impl Strategy<Value = StoreTime> {
    millis().prop_map(StoreTime::from_millis)
}

fn millis() -> impl Strategy<Value = u64> {
    prop_oneof![
        0..5000_u64,
        NOW - 100_000_000..NOW + 100_000_000,
        any::<u64>(),
        Just(u64::MAX),
    ]
}

fn holder() -> impl Strategy<Value = Holder> {
    (text(), text(), option::of(text())).prop_map(|(who, command, reason)| Holder {
        id: "1".to_owned(),
        command,
        reason,
        ..Holder::user(who)
    })
}

prop_compose! {
    fn past_run()(
        started in time(),
        duration_ms in option::of(millis()),
        waited_ms in option::of(millis()),
        outcome in prop_oneof![
            (0..2_u8).prop_map(RunOutcome::Exit),
            any::<i32>().prop_map(RunOutcome::Signal),
            Just(RunOutcome::Vanished),
        ],
        holder in holder(),
        blocked in any::<u32>(),
        blocked_who in option::of(text()),
        last_line in option::of(text()),
    ) -> PastRun {
        PastRun {
            started, duration_ms, waited_ms, outcome, holder, blocked, blocked_who, last_line,
            skips: blocked,
            ..PastRun::default()
        }
    }
}

prop_compose! {
    fn slot()(
        since in time(),
        ends in time(),
        min_hold_until in time(),
        ttl in option::of(millis()),
        holder in holder(),
        reserved_for in option::of(text()),
    ) -> Slot {
        Slot {
            since, ends, min_hold_until, ttl, holder, reserved_for,
            token: "token".to_owned(),
            ..Slot::default()
        }
    }
}

prop_compose! {
    fn lock()(
        name in text(),
        runs in vec(past_run(), 0..4),
        slots in vec(slot(), 0..3),
        pause in option::of((time(), time(), text(), option::of(text()))),
        skips in any::<u32>(),
    ) -> (LockName, History) {
        let name = name.replace(|c: char| c.is_control() || "{}".contains(c), "") + "x";
        let pause = pause.map(|(since, until, who, reason)| {
            Pause { since, until, who, reason, ..Pause::default() }
        });
        let status = Status { now: StoreTime::from_millis(NOW), slots, pause, skips, ..Status::default() };
        (name.parse().unwrap(), History::new(status, runs))
    }
}

/// Anything from zero to the 100 years that `--since` accepts.
fn period() -> impl Strategy<Value = Duration> {
    (0..3_162_240_000_000_000_000_u64, 0..64_u32)
        .prop_map(|(nanos, shift)| Duration::from_nanos(nanos >> shift))
}

fn tables(locks: &BTreeMap<LockName, History>, period: Duration, screen: Screen) -> Vec<String> {
    let statuses = locks
        .iter()
        .map(|(name, history)| (name.clone(), history.lock.clone()));
    let mut lines = Vec::from_iter(lock_table::render(&Locks::from_iter(statuses), screen));
    let mut timeline = Timeline::default();
    let mut statistics = Vec::new();
    for (name, history) in locks {
        let lock = &history.lock;
        let runs = Vec::from_iter(&history.runs);
        lines.extend(history_table::render_one_lock(lock, &runs, screen));
        timeline.add(name, lock, &runs);
        for max_age in [None, Some(period)] {
            statistics.push((name.clone(), Statistics::new(history, max_age)));
        }
    }
    lines.extend(timeline.render(screen));
    lines.extend(stats_table::render(&statistics, Trend::Shown, screen));
    lines
}

proptest! {
    #![proptest_config(contextualize_config(ProptestConfig {
        cases: 200,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    }))]

    /// Rendering never panics or prints a control character, and tables fit the screen's width.
    #[test]
    #[ignore = "slow"]
    fn any_records_can_be_shown_on_any_screen(
        locks in vec(lock(), 1..3),
        max_width in option::of(prop_oneof![9 => 0..160_usize, 1 => any::<usize>()]),
        is_terminal in any::<bool>(),
        period in period(),
    ) {
        let locks = BTreeMap::from_iter(locks);
        let screen = Screen::monochrome(max_width, is_terminal);

        let mut output = tables(&locks, period, screen);
        for line in output.iter().flat_map(|row| row.lines()) {
            // A note has at least its indentation and an ellipsis.
            prop_assert!(max_width.is_none_or(|max| width(line) <= max.max(3)), "{line:?}");
        }

        let mut chart = Chart::new(period);
        for (name, history) in &locks {
            chart.add(name, history);
            output.push(describe::details(name, &history.lock));
        }
        output.extend(chart.render(screen));
        for line in output.iter().flat_map(|row| row.split('\n')) {
            prop_assert!(!line.contains(char::is_control), "{line:?}");
        }
    }
}

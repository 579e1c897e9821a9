//! Every view agrees on whether a run has failed, and when.

use nix::sys::signal::Signal;
use rstest::rstest;
use tasklock::model::Assessment::{self, Crash, Failure, ScriptExited, StepDone, Stopped, Success};

use self::Ending::{Interrupted, Script, Signalled};
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles, Redis, Store, wait_until};

/// How to make a run of the lock `job` end in a certain way.
#[derive(Clone, Copy)]
enum Ending<'a> {
    /// A shell script takes the lock.
    Script(&'a str),
    /// This shell command runs while a job holds the lock.
    Interrupted(&'a str),
    /// tasklock gets this signal during the job.
    Signalled(Signal),
}

impl Ending<'_> {
    fn play(self, host: &Host) {
        match self {
            Script(script) => {
                // Dropping the result would kill the background holder of `acquire --while`.
                let _script = host.shell(script).run();
                host.wait_until_free("job");
            }
            Interrupted(command) => {
                let job = Job::start(host.tasklock("--name job"));
                host.shell(command).run().expect_code(0);
                job.wait();
            }
            Signalled(signal) => {
                let job = Job::start(host.tasklock("--name job"));
                job.running.signal(signal);
                let _run = job.wait();
                host.wait_until_free("job");
            }
        }
    }
}

#[rstest]
#[case::success(Script("tasklock --name job true"), Success, "ok")]
#[case::success_code(Script("tasklock --name job --success-codes 1 false"), Success, "ok")]
#[case::step(
    Script("tasklock --name job --step-of $$ true; tasklock release job --step-of $$"),
    StepDone,
    "ok"
)]
#[case::exit_code(Script("tasklock --name job false"), Failure, "exit 1")]
#[case::not_started(Script("tasklock --name job ./missing"), Failure, "not started")]
#[case::timeout(
    Script("tasklock --name job --max-runtime 50ms sleep 1000"),
    Failure,
    "timed out"
)]
#[case::killed_command(
    Script("tasklock --name job -c 'kill -9 $$'"),
    Failure,
    "killed by KILL"
)]
#[case::terminated(Signalled(Signal::SIGTERM), Failure, "killed by TERM")]
#[case::crash(Signalled(Signal::SIGKILL), Crash, "no result")]
#[case::ctrl_c(Signalled(Signal::SIGINT), Stopped, "killed by INT")]
#[case::stop(Interrupted("tasklock stop job"), Stopped, "stopped by")]
#[case::script_exits(
    Script("tasklock acquire job --while $$; true"),
    ScriptExited,
    "script exited"
)]
#[case::script_succeeds(
    Script("tasklock acquire job --while $$; tasklock release job; true"),
    Success,
    "ok"
)]
#[case::script_fails(
    Script("tasklock acquire job --while $$; tasklock release job --exit-code 3; true"),
    Failure,
    "exit 3"
)]
fn every_view_agrees_on_an_ending(
    #[case] ending: Ending<'_>,
    #[case] assessment: Assessment,
    #[case] words: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    expect_agreement(&Host::new(store), ending, assessment, words);
}

#[rstest]
#[case::released(false, "", Success, "released")]
#[case::failed(false, "--exit-code 3", Failure, "exit 3")]
#[case::stopped(true, "", Stopped, "stopped by")]
#[case::stopped_with_a_code(true, "--exit-code 79", Stopped, "stopped by")]
#[case::finished_in_spite_of_stop(true, "--exit-code 0", Success, "ok")]
fn every_view_agrees_on_the_holder_of_a_token(
    #[case] is_stopped: bool,
    #[case] options: &str,
    #[case] assessment: Assessment,
    #[case] words: &str,
) {
    let script = format!(
        "export $(tasklock acquire job --ttl 1h --format env)
        if {is_stopped}; then
            tasklock stop job &
            while tasklock refresh job; do sleep 0.01; done
        fi
        tasklock release job {options}; wait"
    );

    expect_agreement(&Host::new(Redis), Script(&script), assessment, words);
}

/// Plays the `ending` twice: on a new lock, and after a failure. `words` describe it in text.
fn expect_agreement(host: &Host, ending: Ending<'_>, assessment: Assessment, words: &str) {
    let (is_success, is_failure, legend, metric) = match assessment {
        Success | StepDone => (true, false, "▆ 1 ok", Some("1")),
        Failure => (false, true, "✗ 1 failed", Some("0")),
        Crash => (false, true, "? 1 no result", Some("0")),
        Stopped => (false, false, "○ 1 stopped", Some("0")),
        ScriptExited => (false, false, "○ 1 script exited", None),
    };
    let view = |args| host.tasklock(args).env("COLUMNS", "200").run();

    ending.play(host);

    for args in ["status job", "list", "history", "history job"] {
        view(args).expect_in_stdout(words);
    }
    view("history --format chart")
        .expect_in_stdout(words)
        .expect_in_stdout(&format!("\n{legend}\n"));
    assert_eq!(view("status -q job").stdout.is_empty(), !is_failure);
    view("status --max-age 1h job").expect_code((assessment != Success).into());

    let run = &view("history --json").json()["runs"][0];
    assert_eq!(run["success"], is_success);
    for args in ["status --json job", "list --json"] {
        assert_eq!(&view(args).json()["last_run"], run, "{args}");
    }

    let stats = view("stats --since 1h --json").json();
    assert_eq!(stats["runs"], 1);
    assert_eq!(stats["failures"], u8::from(is_failure));
    assert_eq!(stats["failures_in_a_row"], u8::from(is_failure));
    assert_eq!(stats["median_success_ms"].is_number(), is_success);

    let metrics = view("list --format prometheus").stdout;
    let sample = metrics
        .lines()
        .find_map(|line| line.strip_prefix("tasklock_last_run_success{name=\"job\"} "));
    assert_eq!(sample, metric);

    view("--name job --record-output false").expect_code(1);
    host.client("clock").wait_for_clock_tick();
    ending.play(host);

    assert_eq!(view("status -q job").stdout.is_empty(), is_success);
    let logs = view("logs job");
    assert_eq!(
        logs.stdout.matches("== failed on").count(),
        1 + usize::from(is_failure),
        "{logs}"
    );
}

/// Whether the last day has the run without a result, on which all views have to agree.
#[track_caller]
fn is_crash_recent(host: &Host) -> bool {
    let answers = [
        ("history", "no result"),
        ("history --json", "\"held_ms\":null"),
        ("history --format chart", "? 1 no result"),
        ("stats --since 1d --json", "\"failures\":1"),
    ]
    .map(|(args, fragment)| host.tasklock(args).run().stdout.contains(fragment));

    assert_eq!(answers, [answers[0]; 4]);
    answers[0]
}

#[rstest]
fn a_crash_is_dated_by_its_end(
    #[values(false, true)] is_restarted: bool,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    host.clock().set("2019-01-01T09:00Z");
    let worker = Job::start(host.tasklock("--name job --ttl 30d"));

    host.clock().set("2019-01-04T09:00Z");
    worker.running.signal(Signal::SIGKILL);
    let _killed = worker.wait();
    wait_until!(host.tasklock("history").run().stdout.contains("no result"));

    host.clock().set("2019-01-04T21:00:30Z");
    host.tasklock("list")
        .run()
        .expect_in_stdout("no result 12h");
    if is_restarted {
        host.tasklock("--name job true").run().expect_code(0);
    }
    assert!(is_crash_recent(&host));

    host.clock().set("2019-01-05T10:00Z");
    assert!(!is_crash_recent(&host));
}

/// After a host crash, nothing is left to record the time. Only a lease has a known end.
#[rstest]
#[case::by_the_next_run(LockFiles, true)]
#[case::by_the_lease(Redis, false)]
fn a_host_crash_is_dated_by_a_stored_time(#[case] store: Store, #[case] is_recent: bool) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    host.client("worker").holding().crash();

    host.clock().shift(3 * 86_400);
    host.wait_until_free("job");
    assert!(!is_crash_recent(&host));

    host.tasklock("--name job --wait 1m true")
        .run()
        .expect_code(0);
    assert_eq!(is_crash_recent(&host), is_recent);
}

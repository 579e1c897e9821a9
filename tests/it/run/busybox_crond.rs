//! A daemon that was started as `busybox crond` is cron, although its process is called `busybox`.
//!
//! Each test also tries another applet, which must not count as cron.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rstest::rstest;

use crate::support::process::pid_one;
use crate::support::rights::needs;
use crate::support::{Host, LockFiles, NO_SERVER, Redis, Store};

/// The arguments for `Cmd::under` that make a run the child of `busybox APPLET`. The real daemon would wait
/// for the next minute, so a shell stands in for busybox, and a script for the applet.
fn busybox(host: &Host, applet: &str) -> Vec<String> {
    if !host.work.file("busybox").exists() {
        host.work.install("busybox", Path::new("/bin/sh"));
    }

    // The final `exit` keeps the shell alive as the parent.
    host.work.write(applet, "\"$@\"; exit");
    vec!["./busybox".to_owned(), applet.to_owned()]
}

#[rstest]
#[case("crond", 75)]
#[case("ash", 0)]
fn a_late_host_is_skipped(
    #[case] applet: &str,
    #[case] code: i32,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId, RootlessContainers);
    let host = Host::with_clock(store);
    let entry = host.tasklock("--name job --cron @daily").url(&host.url);
    let entry = entry.arg("true").env("TZ", "UTC");

    host.clock().stop_for_programs("2040-02-10T00:00:01Z");
    let first = entry.clone().under(busybox(&host, applet)).run();
    first.expect_code(0);

    host.clock().stop_for_programs("2040-02-10T01:00:01Z");
    let late = entry.under([pid_one(), busybox(&host, applet)].concat());
    late.run().expect_code(code).expect_silent();
}

#[rstest]
#[case("crond", "misconfigured\n")]
#[case("ash", "")]
fn a_copied_entry_sends_an_alert(
    #[case] applet: &str,
    #[case] events: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId);
    let host = Host::with_clock(store);
    host.clock().stop_for_programs("2040-02-10T00:00:01Z");
    let entry = host.tasklock("--name job --cron @daily").url(&host.url);
    let entry = entry
        .env("TZ", "UTC")
        .env("TASKLOCK_NOTIFY", "echo $TASKLOCK_EVENT >>events")
        .under(busybox(&host, applet));

    entry.clone().arg("true").run().expect_code(0);
    entry.arg("false").run().expect_code(75);

    assert_eq!(host.work.read("events"), events);
}

#[rstest]
#[case("crond", 64)]
#[case("ash", 0)]
fn a_rerun_is_refused(
    #[case] applet: &str,
    #[case] code: i32,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(LinuxHost);
    let host = Host::new(store);
    let entry = host.tasklock("--name job --cron @daily --rerun");

    let run = entry.url(&host.url).arg("true");

    run.under(busybox(&host, applet)).run().expect_code(code);
}

/// The daemon has Berlin's time zone, and the job has Tokyo's in `TZ` and Cairo's in `CRON_TZ`. Returns
/// the schedule of a job that is started with `prefix`.
fn schedule_under(host: &Host, applet: &str, prefix: &str) -> serde_json::Value {
    let job = format!(
        "TZ=Asia/Tokyo CRON_TZ=Africa/Cairo exec {prefix} tasklock --name job --schedule @daily true"
    );
    let run = host.shell(&job).env("TZ", "Europe/Berlin");
    run.under(busybox(host, applet)).run().expect_code(0);

    host.tasklock("status --json job").run().json()["schedule"].take()
}

#[rstest]
#[case("crond", "@daily Europe/Berlin")]
#[case("ash", "@daily Asia/Tokyo")]
fn the_schedule_is_read_in_the_daemons_zone(#[case] applet: &str, #[case] expected: &str) {
    needs!(LinuxHost);

    assert_eq!(schedule_under(&Host::new(LockFiles), applet, ""), expected);
}

/// That job can't see the daemon's executable. If it took the daemon for cronie, it would use `CRON_TZ`.
#[test]
fn the_job_of_another_user_ignores_cron_tz() {
    needs!(LinuxHost, Root);
    let host = Host::new(Redis);
    fs::set_permissions(host.work.path(), Permissions::from_mode(0o755)).unwrap();
    let as_nobody = "setpriv --reuid=65534 --regid=65530 --clear-groups env HOME=/";

    let schedule = schedule_under(&host, "crond", as_nobody);

    assert_eq!(schedule, "@daily Asia/Tokyo");
}

#[rstest]
#[case("crond", "# store: local:/containers\n")]
#[case("ash", "# store: local:\n")]
fn a_job_without_a_url_takes_the_daemons(#[case] applet: &str, #[case] store: &str) {
    needs!(LinuxHost);
    let host = Host::with_url("local:/containers");

    let job = host.shell("unset TASKLOCK_URL; exec tasklock config");

    let config = job.under(busybox(&host, applet)).run();
    config.expect_in_stdout(store);
}

/// The daemon is the first process, because sudo or su may have started the tests.
#[rstest]
#[case("crond", true)]
#[case("ash", false)]
fn the_advice_about_a_missing_url_names_crond(#[case] applet: &str, #[case] is_named: bool) {
    needs!(RootlessContainers);
    let host = Host::with_url(NO_SERVER);
    let without_url = ["env", "-u", "TASKLOCK_URL"].map(str::to_owned).to_vec();

    let run = host
        .tasklock("--name job --require-redis true")
        .under([without_url, pid_one(), busybox(&host, applet)].concat())
        .run();

    let advice = &run.expect_code(78).stderr;
    assert_eq!(advice.contains("crond drops"), is_named, "{advice}");
}

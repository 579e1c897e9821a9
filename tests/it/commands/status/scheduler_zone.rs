//! The time zone in which the five fields of `--schedule` are read.

use std::fs;

use rstest::rstest;

use crate::support::container::Container;
use crate::support::rights::{needs, needs_tools};
use crate::support::{Host, LockFiles, TASKLOCK};

/// Runs `entry` under a shell that is named after the `daemon` and has Berlin's time zone. Returns the
/// schedule of the lock `job`.
fn schedule_under(host: &Host, daemon: &str, entry: &str) -> serde_json::Value {
    host.work.program(daemon, fs::read("/bin/sh").unwrap());

    // The final `exit` keeps the shell alive as the parent.
    let run = host.shell(&format!("TZ=Europe/Berlin ./{daemon} -c '{entry}; exit'"));
    run.run().expect_code(0).expect_silent();

    host.tasklock("status --json job").run().json()["schedule"].take()
}

#[rstest]
#[case("cron", "TZ=Asia/Tokyo", "Europe/Berlin")]
#[case("cron", "TZ=Mars/Olympus", "Europe/Berlin")]
#[case("cron", "CRON_TZ=Asia/Tokyo", "Europe/Berlin")]
#[case("crond", "TZ=Asia/Tokyo CRON_TZ=", "Europe/Berlin")]
#[case("crond", "TZ=UTC CRON_TZ=Asia/Tokyo", "Asia/Tokyo")]
#[case("supercronic", "TZ=Asia/Tokyo", "Europe/Berlin")]
#[case("supercronic-linux-amd64", "CRON_TZ=Asia/Tokyo", "Asia/Tokyo")]
#[case("other", "TZ=Asia/Tokyo CRON_TZ=UTC", "Asia/Tokyo")]
fn the_fields_are_read_in_the_zone_in_which_the_daemon_reads_them(
    #[case] daemon: &str,
    #[case] variables: &str,
    #[case] zone: &str,
) {
    needs!(LinuxHost);
    let entry = format!("{variables} tasklock --name job --schedule @daily true");

    let schedule = schedule_under(&Host::new(LockFiles), daemon, &entry);

    assert_eq!(schedule, format!("@daily {zone}"));
}

#[test]
fn an_explicit_zone_wins() {
    needs!(LinuxHost);
    let entry = "CRON_TZ=Asia/Tokyo tasklock --name job --schedule \"@daily UTC\" true";

    assert_eq!(
        schedule_under(&Host::new(LockFiles), "crond", entry),
        "@daily UTC"
    );
}

#[test]
fn a_script_called_cron_is_not_the_daemon() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let script = "#!/bin/sh\ntasklock --name job --schedule @daily true; exit";
    host.work.program("cron", script);

    let schedule = schedule_under(&host, "crond", "TZ=Asia/Tokyo ./cron");

    assert_eq!(schedule, "@daily Europe/Berlin");
}

/// Has Debian's cron run a job as `user` in a container, and returns the job's `status` output. The
/// daemon has Berlin's time zone, and the job has Tokyo's in `TZ` and Cairo's in `CRON_TZ`.
fn status_in_container(start_cron: &str, user: &str) -> String {
    let container = Container::new();
    let job = format!(
        "export TZ=Asia/Tokyo CRON_TZ=Africa/Cairo TASKLOCK_URL=local:/run/locks; \
         {TASKLOCK} --name job --schedule @daily true; {TASKLOCK} status job"
    );
    container.start_job(user, &job);

    let entrypoint = format!("mkdir -m 1777 /run/locks; export TZ=Europe/Berlin; {start_cron}");
    let _cron = container.run(&entrypoint).start();

    container.output()
}

/// Debian's cron stands in for cronie and busybox by running under their names.
#[rstest]
#[case::root_reads_the_daemons_zone("exec cron -f", "root", "Europe/Berlin")]
#[case::another_user_recognizes_cronie(
    "cp /usr/sbin/cron /run/crond; exec /run/crond -f",
    "nobody",
    "Africa/Cairo"
)]
#[case::busybox_ignores_cron_tz(
    "cp /usr/sbin/cron /run/busybox; ln -s busybox /run/crond; exec /run/crond -f",
    "root",
    "Europe/Berlin"
)]
fn the_zone_in_a_container_depends_on_what_the_job_can_see(
    #[case] start_cron: &str,
    #[case] user: &str,
    #[case] zone: &str,
) {
    needs!(Root, Namespaces);
    needs_tools!("/usr/sbin/cron");

    let status = status_in_container(start_cron, user);

    assert!(status.contains(&format!("@daily {zone},")), "{status}");
}

/// SUSE calls cronie's daemon `cron`. The program `cronnext` comes only with cronie.
#[rstest]
#[case::suse("touch /run/bin/cronnext", "root", "Africa/Cairo")]
#[case::suse_as_another_user("touch /run/bin/cronnext", "nobody", "Africa/Cairo")]
#[case::debian("true", "root", "Europe/Berlin")]
fn cronie_is_recognized_under_the_name_cron(
    #[case] install: &str,
    #[case] user: &str,
    #[case] zone: &str,
) {
    needs!(Root, Namespaces);
    needs_tools!("/usr/sbin/cron");
    let start_cron = format!(
        "mkdir /run/bin && {install} &&
        mount -t overlay -o lowerdir=/run/bin:/usr/bin none /usr/bin && exec cron -f"
    );

    let status = status_in_container(&start_cron, user);

    assert!(status.contains(&format!("@daily {zone},")), "{status}");
}

#[test]
fn the_jobs_zone_applies_in_a_container_whose_daemon_runs_as_another_user() {
    needs!(Root, Namespaces, HiddenProcesses);
    needs_tools!("/usr/sbin/cron");

    let status = status_in_container("exec cron -f", "nobody");

    assert!(status.contains("@daily Asia/Tokyo,"), "{status}");
}

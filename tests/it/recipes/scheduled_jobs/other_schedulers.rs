//! The commands of the recipes for other schedulers. `tests/systems` runs the real schedulers.

use std::fs;

use jiff::Timestamp;
use nix::sys::signal::Signal;
use rstest::rstest;
use yaml_rust2::Yaml;

use super::host_with_clock;
use crate::recipes::manual::{block, exact_blocks, passage, table_rows, yaml};
use crate::recipes::shell::{
    adapt, bash, cron, cron_email, crontab_command, exec_start, hold, kill_all, log_lines,
    run_bash, stub, verify_units,
};
use crate::support::rights::{needs, needs_tools};
use crate::support::{Host, LockFiles, Redis, Store, wait_until};

/// The entry runs `php artisan schedule:run` with `--min-hold 30m`, and has the minute in the lock's
/// name.
#[test]
fn each_minute_of_a_framework_scheduler_runs_once_despite_a_slow_task() {
    needs!(LinuxHost);
    let (host, clock) = host_with_clock();
    let entry = crontab_command(&block("docs/other-schedulers.md", "Framework schedulers"));
    stub(&host, "date", "echo $MINUTE");
    stub(
        &host,
        "php",
        "echo $2; echo $2 >>log; test $MINUTE != 00 || exec sleep 600",
    );
    let in_minute = |minute: &str| cron(&host, &entry).env("MINUTE", minute);

    // The lease has to outlast the jumps of the server's clock.
    let _slow_task = in_minute("00").env("TASKLOCK_TTL", "3h").start();
    wait_until!(log_lines(&host) == 1);

    for (seconds, minute, code) in [
        (60, "01", 0),
        (90, "00", 75),  // a host whose clock is behind
        (150, "01", 75), // the same host, a minute later
        (160, "02", 0),
        (3659, "01", 0), // the next hour
    ] {
        clock.shift(seconds);
        in_minute(minute).run().expect_code(code).expect_silent();
    }
    assert_eq!(host.work.read("schedule.log"), "schedule:run\n".repeat(4));
}

#[rstest]
fn a_failing_framework_scheduler_has_one_message_and_one_history(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut entry = crontab_command(&block("docs/other-schedulers.md", "Framework schedulers"));
    if store == LockFiles {
        entry = entry.replace("--require-redis", "");
    }
    stub(&host, "date", "echo $MINUTE");
    stub(&host, "php", "echo no database >&2; exit 3");

    for minute in ["00", "01", "02"] {
        let run = cron(&host, &entry)
            .env("MINUTE", minute)
            .env(
                "TASKLOCK_NOTIFY",
                "echo $TASKLOCK_NAME $TASKLOCK_EVENT >>events",
            )
            .env("TASKLOCK_NOTIFY_INTERVAL", "12h");
        run.run().expect_code(3);
    }

    assert_eq!(host.work.read("schedule.log"), "no database\n".repeat(3));
    assert_eq!(host.work.read("events"), "schedule failed\n");
    let history = host.tasklock("history --json schedule").run();
    assert_eq!(history.json()["runs"].as_array().unwrap().len(), 3);
}

/// The crontab rules put every redirection but a final `>>log 2>&1` inside the quotes of `-c`.
#[test]
fn a_framework_schedulers_own_redirection_neither_hides_an_error_nor_loses_its_file() {
    let host = Host::new(Redis);
    let entry = crontab_command(&block("docs/other-schedulers.md", "Framework schedulers"));
    let (wrapper, _) = entry.rsplit_once(" -- ").unwrap();
    let entry = format!("{wrapper} -c 'php artisan schedule:run >last-run 2>&1'");
    stub(&host, "date", "echo 00");
    stub(&host, "php", "echo $2");

    for code in [0, 75] {
        cron(&host, &entry).run().expect_code(code).expect_silent();
        assert_eq!(host.work.read("last-run"), "schedule:run\n");
    }

    let without_url = cron(&host, &format!("unset TASKLOCK_URL; {entry}")).run();
    without_url.expect_error(78, "Redis");
}

/// How Debian's crontab runs the daily scripts.
const RUN_PARTS: &str = "run-parts --report cron.daily";

fn host_with_daily_script_waiting(wait: &str) -> Host {
    let host = Host::new(Redis);
    let script = block("docs/other-schedulers.md", "`/etc/cron.daily`").replace("6h", wait);
    fs::create_dir(host.work.file("cron.daily")).unwrap();
    host.work
        .program("cron.daily/zz-backup", adapt(&host, &script));
    host
}

/// The recipe is the script `cron.daily/zz-backup`, which has `--output-on-failure`.
#[test]
fn cron_daily_emails_the_output_of_a_failed_backup() {
    needs!(LinuxHost);
    let host = host_with_daily_script_waiting("6h");
    stub(&host, "backup.sh", "echo 1; echo 2 >&2; echo 3; exit 3");

    let email = cron_email(&host, RUN_PARTS);

    assert!(
        email.contains("/zz-backup:\ntasklock: \"backup\" failed: exit 3 after "),
        "{email}"
    );
    assert!(email.contains("\n1\n2\n3\nrun-parts: "), "{email}");
}

/// The script has `-q --ok-if-done --once-since 00:00 --wait 6h`. Each run stands for a host.
#[test]
fn cron_daily_retries_on_a_second_host_and_is_silent_on_a_third() {
    needs!(LinuxHost);
    let host = host_with_daily_script_waiting("6h");
    let mut exit_code = host.work.gate("gate");
    stub(
        &host,
        "backup.sh",
        "echo ran >>log; read code <gate; exit $code",
    );

    let first = cron(&host, RUN_PARTS).start();
    wait_until!(log_lines(&host) == 1);
    let second = cron(&host, RUN_PARTS).start();
    host.wait_for_waiters("backup", 1);
    exit_code.send("1");
    first.wait().expect_code(1);
    exit_code.send("0");
    second.wait().expect_code(0);

    assert_eq!(cron_email(&host, RUN_PARTS), "");
    assert_eq!(log_lines(&host), 2);
}

#[test]
fn cron_daily_sends_an_email_if_a_host_gives_up_waiting() {
    needs!(LinuxHost);
    let host = host_with_daily_script_waiting("100ms");
    stub(&host, "backup.sh", "exit 0");
    let _hung_backup = hold(&host, "backup");

    let email = cron_email(&host, RUN_PARTS);

    assert!(
        email.ends_with("/zz-backup exited with return code 75\n"),
        "{email}"
    );
}

#[test]
fn run_parts_is_silent_about_a_skip_that_exits_with_0() {
    needs!(LinuxHost);
    let host = host_with_daily_script_waiting("0 -E 0");
    stub(&host, "backup.sh", "exit 3");
    let _other_host = hold(&host, "backup");

    assert_eq!(cron_email(&host, RUN_PARTS), "");
}

/// The service uses `--ok-if-done`. `SuccessExitStatus=75` would also hide a wait that has timed out.
#[test]
#[ignore = "slow"]
fn the_systemd_service_succeeds_only_once_the_backup_is_done() {
    let host = Host::new(Redis);
    let [service, _, _] = exact_blocks("docs/other-schedulers.md", "systemd timers");
    assert!(!service.contains("SuccessExitStatus"));
    let command = exec_start(&service).replace("6h", "100ms");
    stub(&host, "backup.sh", "echo backing up");

    let hung_backup = hold(&host, "backup");
    run_bash(&host, &command)
        .expect_code(75)
        .expect_exact_stdout("");
    hung_backup.signal(Signal::SIGTERM);
    hung_backup.wait();

    run_bash(&host, &command)
        .expect_code(0)
        .expect_exact_stdout("backing up\n");
    run_bash(&host, &command)
        .expect_code(0)
        .expect_exact_stdout("");
}

/// systemd splits `ExecStart=` into words by itself, so no shell may see them.
#[test]
fn the_systemd_service_passes_on_the_jobs_arguments_and_its_failure() {
    let host = Host::new(Redis);
    let [service, _, _] = exact_blocks("docs/other-schedulers.md", "systemd timers");
    let command = exec_start(&service).replace("backup.sh", "backup.sh *.sh a|true");
    stub(&host, "backup.sh", "echo \"$1 $2\"; exit 3");

    let run = bash(&host, r#"exec "$0" "$@""#).args(adapt(&host, &command).split(' '));

    run.run()
        .expect_code(3)
        .expect_exact_stdout("*.sh a|true\n");
}

#[test]
fn the_systemd_units_are_valid_and_email_the_journal_after_a_failure() {
    let host = Host::new(Redis);
    let [service, timer, alert] = exact_blocks("docs/other-schedulers.md", "systemd timers");
    stub(&host, "journalctl", "echo \"log of $2\"");
    stub(&host, "mail", "echo \"$3: $2\"; cat");

    verify_units(
        &host,
        &[
            ("backup.service", &service),
            ("backup.timer", &timer),
            ("alert@.service", &alert),
        ],
    );
    assert!(service.contains("OnFailure=alert@%N.service") && alert.contains("/alert@.service"));

    // systemd would fill in the failed unit and the host name.
    let command = exec_start(&alert)
        .replace("%i", "backup")
        .replace("%H", "web3");
    run_bash(&host, &command).expect_exact_stdout("root: backup failed on web3\nlog of backup\n");
}

/// The clock is on a Saturday, and both programs say when the job is due next.
#[test]
fn each_translated_timer_is_due_when_systemd_would_start_it() {
    needs!(SettableClock);
    needs_tools!("systemd-analyze");

    for row in table_rows("docs/other-schedulers.md", "| Timer | `--schedule` |") {
        let host = Host::with_clock(LockFiles);
        host.clock().set("2019-01-05T12:00Z");
        let run = |script: &str| bash(&host, script).env("TZ", "UTC").run();
        let [timer, schedule] = [&row[0], &row[1]].map(|cell| cell.trim_matches('`'));

        let Some(timer) = timer.strip_prefix("OnCalendar=") else {
            assert_eq!(timer, format!("OnUnitActiveSec={schedule}"));
            let job = format!("tasklock --name job --schedule {schedule} --once-since due true");
            run(&job).expect_code(0);
            run(&job).expect_code(75);
            continue;
        };

        run(&format!("tasklock --name job --schedule {schedule} true")).expect_code(0);
        let due_at = run("tasklock status --json job").json()["due_at"].clone();
        let due_at: Timestamp = due_at.as_str().unwrap().parse().unwrap();

        let systemd = run(&format!("systemd-analyze calendar '{timer}'"));
        systemd.expect_in_stdout(&due_at.strftime("%F %T UTC").to_string());
    }
}

/// The command of the CronJob's pod.
fn pod_argv(cron_job: &Yaml) -> Vec<String> {
    let container = &cron_job["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"][0];
    let argv = container["command"].as_vec().unwrap().iter();
    argv.map(|arg| arg.as_str().unwrap().to_owned()).collect()
}

#[test]
fn the_cron_job_is_scheduled_in_the_zone_of_its_once_since() {
    let cron_job = yaml(&block("docs/other-schedulers.md", "Kubernetes"));

    assert_eq!(cron_job["spec"]["timeZone"].as_str(), Some("Etc/UTC"));
    assert!(pod_argv(&cron_job).contains(&"01:00 UTC".to_owned()));
}

#[test]
fn a_kubernetes_job_survives_two_evictions() {
    let host = Host::new(Redis);
    let cron_job = yaml(&block("docs/other-schedulers.md", "Kubernetes"));
    let retries = cron_job["spec"]["jobTemplate"]["spec"]["backoffLimit"].as_i64();
    let pod = bash(&host, r#"exec "$0" "$@""#).args(pod_argv(&cron_job));
    assert_eq!(retries, Some(3));

    stub(&host, "backup.sh", "echo up; exec sleep 600");
    for _ in 0..2 {
        let mut evicted = pod.clone().start();
        evicted.wait_for_stdout("up\n");
        evicted.signal(Signal::SIGTERM);
        assert_eq!(evicted.wait().shell_status(), 143);
    }

    stub(&host, "backup.sh", "echo backing up");
    pod.run().expect_code(0).expect_exact_stdout("backing up\n");
}

#[test]
fn a_kubernetes_job_that_is_created_by_hand_needs_rerun_after_a_success() {
    needs!(SettableClock);
    let host = Host::with_clock(Redis);
    stub(&host, "backup.sh", "echo backing up");
    let mut argv = pod_argv(&yaml(&block("docs/other-schedulers.md", "Kubernetes")));
    let run_at = |time: &str, argv: &[String]| {
        host.clock().set(&format!("2040-02-10T{time}Z"));
        let run = bash(&host, r#"exec "$0" "$@""#).args(argv).run();
        run.expect_code(0).stdout.clone()
    };
    assert_eq!(run_at("02:00", &argv), "backing up\n");
    assert_eq!(run_at("09:00", &argv), "");

    let line = passage(
        "docs/other-schedulers.md",
        "add a line `",
        "` below `- tasklock`",
    );
    argv.insert(1, yaml(&line)[0].as_str().unwrap().to_owned());

    assert_eq!(run_at("09:10", &argv), "backing up\n");
}

/// The pod's command has `--ok-if-done`, `--once-since` and `--wait 6h`. The short TTL lets the lease
/// of the killed pod expire soon.
#[test]
#[ignore = "slow"]
fn a_kubernetes_pod_succeeds_only_once_the_backup_is_done() {
    let host = Host::new(Redis);
    let cron_job = yaml(&block("docs/other-schedulers.md", "Kubernetes"));
    let pod_with_wait = |wait: &str| {
        let argv = pod_argv(&cron_job).into_iter();
        let argv = argv.map(|arg| arg.replace("6h", wait));
        bash(&host, r#"exec "$0" "$@""#)
            .args(argv)
            .env("TASKLOCK_TTL", "3s")
    };

    stub(&host, "backup.sh", "echo up; exec sleep 600");
    let mut hung_pod = pod_with_wait("6h").start();
    hung_pod.wait_for_stdout("up\n");
    pod_with_wait("100ms").run().expect_code(75);
    kill_all(hung_pod);

    stub(&host, "backup.sh", "echo backing up");
    pod_with_wait("6h")
        .run()
        .expect_code(0)
        .expect_exact_stdout("backing up\n");
    pod_with_wait("6h")
        .run()
        .expect_code(0)
        .expect_exact_stdout("");
}

#[test]
#[ignore = "slow"]
fn a_kubernetes_standby_gets_its_whole_time_limit_after_a_hung_pod() {
    let host = Host::new(Redis);
    let recipe = block("docs/other-schedulers.md", "Kubernetes");
    assert!(!recipe.contains("activeDeadlineSeconds"));
    let argv = pod_argv(&yaml(&recipe)).into_iter();
    let argv = argv.map(|arg| arg.replace("2h", "3s"));
    let pod = bash(&host, r#"exec "$0" "$@""#).args(argv);
    stub(&host, "backup.sh", "echo up; exec sleep $DURATION");

    let mut hung = pod.clone().env("DURATION", "600").start();
    hung.wait_for_stdout("up\n");
    let standby = pod.env("DURATION", "1").start();

    hung.wait().expect_code(124);
    standby.wait().expect_code(0).expect_exact_stdout("up\n");
}

/// The task's arguments include `--ok-if-done` and `--once-since`.
#[test]
fn a_second_nomad_task_succeeds_without_repeating_the_backup() {
    let host = Host::new(Redis);
    stub(&host, "backup.sh", "echo backing up");
    let [task, group] = exact_blocks("docs/other-schedulers.md", "Nomad");
    let args = task
        .lines()
        .find_map(|line| line.trim().strip_prefix("args    = "));
    let args: Vec<String> = serde_json::from_str(args.unwrap()).unwrap();
    let run_task = || bash(&host, r#"exec tasklock "$0" "$@""#).args(&args).run();

    run_task()
        .expect_code(0)
        .expect_exact_stdout("backing up\n");
    run_task().expect_code(0).expect_exact_stdout("");

    // Nomad counts restarts and reschedules separately, so the group has to limit both.
    assert_eq!(group.matches("attempts").count(), 2);
}

#[test]
#[ignore = "slow"]
fn a_cancelled_slurm_script_exits_only_after_the_job_has_cleaned_up() {
    let host = Host::new(Redis);
    stub(
        &host,
        "train.sh",
        "trap 'sleep 0.3; echo clean; exit 3' TERM; echo up; while sleep 0.1; do :; done",
    );
    let mut batch_script = bash(&host, &block("docs/other-schedulers.md", "Slurm")).start();
    batch_script.wait_for_stdout("up\n");

    // `scancel -b` signals only the batch script.
    batch_script.signal(Signal::SIGTERM);

    batch_script
        .wait()
        .expect_code(3)
        .expect_exact_stdout("up\nclean\n");
}

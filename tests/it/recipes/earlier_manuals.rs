//! Recipes that people may have copied from the manuals of earlier releases, and that have to keep
//! working. Their text is in the folder `earlier_manuals`.

use std::fs;

use nix::sys::signal::Signal;
use rstest::rstest;

use super::install::serve_release;
use crate::recipes::manual::yaml;
use crate::recipes::shell::{bash, cron, crontab_command, hold, log_lines, run_bash, stub};
use crate::recipes::surroundings::Surroundings::{self, Alone, InAnotherRun, SkipsSucceed};
use crate::recipes::transcript::{expect_terminal_transcript, shape};
use crate::support::redis::Server;
use crate::support::rights::needs_tools;
use crate::support::{Host, Job, LockFiles, Redis, wait_until};

#[rstest]
#[case::redis(include_str!("earlier_manuals/home-redis.txt"), "redis://")]
#[case::single_host(include_str!("earlier_manuals/home-single-host.txt"), "/.local/state/tasklock")]
fn a_file_in_the_home_directory_gives_cron_its_store(#[case] setup: &str, #[case] store: &str) {
    let host = Host::new(Redis);
    let entry = "env -u TASKLOCK_URL tasklock --name poll --cron @daily --report /dev/stdout true";

    let run = run_bash(&host, &format!("{setup}{entry}"));

    run.expect_code(0).expect_silent().expect_in_stdout(store);
}

/// The entry pipes `pg_dump` through gzip into a new file, and only a success renames that to
/// `shop.gz`.
#[test]
fn a_dump_that_fails_is_skipped_or_is_terminated_leaves_the_last_good_dump() {
    let host = Host::new(Redis);
    let entry = crontab_command(include_str!("earlier_manuals/dump.crontab"));
    let entry = entry.replace("--once-since 01:00 --wait 6h ", "");
    let saved_dump = || run_bash(&host, "gzip -dc shop.gz").stdout;

    stub(&host, "pg_dump", "echo good");
    cron(&host, &entry).run().expect_code(0).expect_silent();
    assert_eq!(saved_dump(), "good\n");

    stub(&host, "pg_dump", "echo half; exit 3");
    cron(&host, &entry).run().expect_code(3);
    assert_eq!(saved_dump(), "good\n");

    stub(&host, "pg_dump", "echo half; echo up >up; exec sleep 600");
    let running = cron(&host, &format!("exec {entry}")).start();
    host.work.wait_for_line("up");
    cron(&host, &entry).run().expect_code(75).expect_silent();
    assert_eq!(saved_dump(), "good\n");

    running.signal(Signal::SIGTERM);
    running.wait();
    assert_eq!(saved_dump(), "good\n");
}

/// The entry is `tasklock --ok-if-done --once-since … backup.sh && curl URL`. Each run stands for a
/// host.
#[test]
#[ignore = "slow"]
fn with_ok_if_done_every_host_pings_after_the_backup_and_none_before() {
    let host = Host::new(Redis);
    let entry = crontab_command(include_str!("earlier_manuals/ping.crontab"));
    let entry = entry.replace("--wait 6h", "--wait 100ms");
    stub(&host, "curl", "for url; do :; done; echo $url >>log");

    stub(&host, "backup.sh", "exit 3");
    cron(&host, &entry).run().expect_code(3);
    let hung_backup = hold(&host, "backup");
    cron(&host, &entry).run().expect_code(75);
    hung_backup.signal(Signal::SIGTERM);
    hung_backup.wait();
    assert_eq!(host.work.read("log"), "");

    stub(&host, "backup.sh", "exit 0");
    for pings in 1..=3 {
        cron(&host, &entry).run().expect_code(0).expect_silent();
        assert_eq!(
            host.work.read("log"),
            "https://hc-ping.com/UUID\n".repeat(pings)
        );
    }
}

/// A host whose `curl` logs its URL and exits with `curl_code`, and the entry that sends a ping.
fn host_with_ping(curl_code: i32) -> (Host, String) {
    let host = Host::new(Redis);
    stub(
        &host,
        "curl",
        &format!("for url; do :; done; echo $url >>log; exit {curl_code}"),
    );
    let crontab = include_str!("earlier_manuals/ping-inside.crontab");
    (
        host,
        crontab_command(crontab).replace("--wait 6h", "--wait 100ms"),
    )
}

/// The entry calls curl under the lock after `backup.sh` has succeeded. The stub for curl writes to
/// `log`.
#[test]
#[ignore = "slow"]
fn no_ping_is_sent_by_a_dry_run_a_failed_backup_or_a_skipped_run() {
    let (host, backup) = host_with_ping(0);
    stub(&host, "backup.sh", "exit 3");

    cron(&host, &backup.replace("-q", "--dry-run"))
        .run()
        .expect_code(0);
    cron(&host, &backup).run().expect_code(3);
    let other_host = hold(&host, "backup");
    cron(&host, &backup).run().expect_code(75);
    other_host.signal(Signal::SIGTERM);
    other_host.wait();

    assert_eq!(host.work.read("log"), "");
}

/// The entry runs `backup.sh && { curl URL || true; }` with `--once-since`. The stub for curl logs
/// the URL.
#[rstest]
#[ignore = "slow"]
fn the_backup_and_its_ping_happen_once_even_if_the_ping_fails(#[values(0, 22)] curl_code: i32) {
    let (host, backup) = host_with_ping(curl_code);
    stub(&host, "backup.sh", "echo backup >>log");

    cron(&host, &backup).run().expect_code(0).expect_silent();
    cron(&host, &backup).run().expect_code(75).expect_silent();

    assert_eq!(host.work.read("log"), "backup\nhttps://hc-ping.com/UUID\n");
}

/// A host whose `date` prints the Monday of week `$WEEK`, and the entry for every other Monday.
fn host_with_fortnightly_job() -> (Host, String) {
    let host = Host::new(Redis);
    stub(&host, "date", "echo $((1797822000 + WEEK * 604800))");
    stub(&host, "invoices.sh", "echo $WEEK >>log");
    (
        host,
        crontab_command(include_str!("earlier_manuals/every-two-weeks.crontab")),
    )
}

/// The entry only calls tasklock if the week's number modulo 2 is `= 0`, so it needs no record of
/// earlier weeks. Two hosts run it each week, and the job logs `$WEEK`.
#[rstest]
#[case::even_weeks("= 0", "0\n2\n4\n")]
#[case::odd_weeks("= 1", "1\n3\n5\n")]
fn a_job_runs_once_every_two_weeks_even_if_redis_loses_its_data(
    #[case] parity: &str,
    #[case] weeks: &str,
) {
    let (host, entry) = host_with_fortnightly_job();
    let entry = entry.replace("= 0", parity);

    for week in 0..6 {
        let runs = [(); 2].map(|()| cron(&host, &entry).env("WEEK", week.to_string()).start());
        for run in runs {
            run.wait().expect_silent();
        }
        host.redis().command(&["FLUSHALL"]);
    }

    assert_eq!(host.work.read("log"), weeks);
}

/// The entry runs the job `invoices` in even weeks, with `--wait 6h`. The job logs one line.
#[test]
fn a_job_for_every_two_weeks_waits_out_a_pause() {
    let (host, entry) = host_with_fortnightly_job();
    host.tasklock("pause invoices 1h").run().expect_code(0);
    let run = cron(&host, &entry).env("WEEK", "0").start();
    host.wait_for_waiters("invoices", 1);

    host.tasklock("resume invoices").run().expect_code(0);

    run.wait().expect_code(0);
    assert_eq!(log_lines(&host), 1);
}

/// The entry only calls tasklock if `psql` prints "f". The second such run is skipped by
/// `--once-since`.
#[test]
fn only_the_primary_database_runs_the_backup() {
    let host = Host::new(Redis);
    let entry = crontab_command(include_str!("earlier_manuals/primary-only.crontab"));
    stub(&host, "psql", "echo $IS_STANDBY");
    stub(&host, "backup.sh", "echo standby=$IS_STANDBY >>log");

    for is_standby in ["t", "f", "t", "f"] {
        cron(&host, &entry)
            .env("IS_STANDBY", is_standby)
            .run()
            .expect_silent();
    }

    assert_eq!(host.work.read("log"), "standby=f\n");
}

/// The recipe runs `import.sh` under tasklock, and prints a verdict for the exit code.
#[test]
#[ignore = "slow"]
fn the_exit_code_tells_a_success_a_failure_and_a_skip_apart() {
    let host = Host::new(Redis);
    let script = include_str!("earlier_manuals/exit-codes.txt").replace("10m", "100ms");

    for (import, verdict) in [
        ("exit 0", "imported\n"),
        ("exit 3", "the import failed\n"),
        (
            "tasklock stop import >/dev/null; sleep 600",
            "the import failed\n",
        ),
    ] {
        stub(&host, "import.sh", import);
        run_bash(&host, &script).expect_exact_stdout(verdict);
    }

    let _other = hold(&host, "import");
    run_bash(&host, &script).expect_exact_stdout("skipped: another import is still running\n");
}

/// The recipe reads the report with jq.
/// It runs `import.sh`, which doesn't exist at first.
#[test]
fn a_report_tells_a_skipped_run_from_a_command_that_exits_with_75() {
    needs_tools!("jq");
    let host = Host::new(Redis);
    let script = include_str!("earlier_manuals/report.txt");

    run_bash(&host, script).expect_exact_stdout("the import could not start, or was stopped\n");

    stub(&host, "import.sh", "exit 75");
    run_bash(&host, script).expect_exact_stdout("the import exited with 75\n");

    let _other = hold(&host, "import");
    run_bash(&host, script).expect_exact_stdout("the import was skipped: held\n");
}

/// The recipe takes one of two slots of the lock `gpu`, and copies its number to
/// `CUDA_VISIBLE_DEVICES`. It then runs `train.sh` under the lock `model`, which has no slots.
#[test]
fn a_command_with_two_locks_knows_its_outer_slot() {
    let host = Host::new(Redis);
    let script = include_str!("earlier_manuals/outer-slot.txt");
    let train = "echo $CUDA_VISIBLE_DEVICES ${TASKLOCK_SLOT-unset} $TASKLOCK_NAME; read _ <gate";
    stub(&host, "train.sh", train);
    let mut gate = host.work.gate("gate");

    let first = bash(&host, script).start();
    first.wait_until(|| first.stdout() == "0 unset model\n");
    let mut second = bash(&host, script).start();
    second.wait_for_stderr("waiting for \"model\"");

    gate.open();
    first.wait().expect_code(0);
    second.wait_until(|| second.stdout() == "1 unset model\n");
    gate.open();
    second.wait().expect_code(0);
}

/// When `train.sh` exits, the recipe sends SIGTERM to its process group, and waits for that group.
#[test]
#[ignore = "slow"]
fn a_gpu_slot_stays_taken_until_the_leftovers_of_a_crashed_job_have_exited() {
    let host = Host::new(Redis);
    let recipe = include_str!("earlier_manuals/gpu-cleanup.txt").replace("--slots 2", "--slots 1");
    let mut crash = host.work.gate("crash");
    let mut loader_exit = host.work.gate("exit");
    stub(
        &host,
        "train.sh",
        "loader.sh & read _ <crash; kill -SEGV $$",
    );
    stub(
        &host,
        "loader.sh",
        "trap 'echo terminated; read _ <exit; exit' TERM
        echo GPU $CUDA_VISIBLE_DEVICES
        while sleep 0.01; do :; done",
    );

    let mut first = bash(&host, &recipe).start();
    first.wait_for_stdout("GPU 0\n");
    let next = bash(&host, &recipe.replace("./train.sh", "echo trained")).start_waiting();

    crash.open();
    first.wait_for_stdout("terminated\n");
    assert_eq!(next.stdout(), "");

    loader_exit.open();
    first.wait().expect_code(128 + Signal::SIGSEGV as i32);
    next.wait().expect_code(0).expect_exact_stdout("trained\n");
}

#[test]
fn a_command_that_names_the_users_shell_can_use_bash_syntax() {
    let host = Host::new(Redis);
    let mut gate = host.work.gate("gate");
    stub(&host, "job.sh", "echo up; read _ <gate");
    // sh would take `&>` for `&` and `>`, and leave the job in the background without its lock.
    let recipe = r#"tasklock --name job -- "${SHELL:-sh}" -c './job.sh &>log'"#;

    let run = bash(&host, recipe).env("SHELL", "/bin/bash").start();
    wait_until!(host.work.read("log") == "up\n");
    host.expect_held("job");

    gate.open();
    run.wait().expect_code(0);
}

#[rstest]
fn a_trap_passes_sigterm_on_to_a_background_job(#[values("bash", "dash")] shell: &str) {
    let host = Host::new(Redis);
    stub(&host, "worker.sh", "exec sleep 600");
    let script = r#"./worker.sh & trap "kill $!; wait" TERM; echo up; wait; echo stopped"#;
    host.work.write("import.sh", script);
    let mut run = host
        .tasklock("--name import --")
        .args([shell, "./import.sh"])
        .start();
    run.wait_for_stdout("up\n");

    run.signal(Signal::SIGTERM);

    let finished = run.wait();
    finished.expect_exact_stdout("up\nstopped\n");
    assert!(finished.survivors().is_empty(), "{finished}");
}

/// The recipe downloads the tarball for `uname -m`. In this release, each binary prints its
/// architecture.
#[test]
fn the_download_commands_install_a_release_only_if_its_checksum_matches() {
    needs_tools!("curl", "python3", "shasum");
    let host = Host::new(LockFiles);
    let (_server, url) = serve_release(&host);
    let recipe =
        include_str!("earlier_manuals/download.txt").replace("0.9.0", env!("CARGO_PKG_VERSION"));
    stub(&host, "sudo", "exec \"$@\"");
    let install = || bash(&host, &recipe).env("RELEASE_URL", &url).run();
    let installed = host.work.file("tasklock");

    for architecture in ["x86_64", "aarch64"] {
        stub(&host, "uname", &format!("echo {architecture}"));
        install().expect_code(0);
        run_bash(&host, "tasklock").expect_exact_stdout(&format!("{architecture}\n"));
        fs::remove_file(&installed).unwrap();
    }

    run_bash(
        &host,
        "for tarball in release/*.tar.gz; do echo >>$tarball; done",
    )
    .expect_code(0);
    install().expect_code(1).expect_in_stdout("FAILED");
    assert!(!installed.exists());

    run_bash(&host, &recipe).expect_in_stderr("RELEASE_URL");
    assert!(!installed.exists());
}

/// `shape` replaces numbers and times with "#", and the holder with "user@host".
#[test]
fn a_second_run_names_the_holder_when_it_is_skipped_or_waits() {
    let host = Host::new(LockFiles);
    let holder = hold(&host, "demo");
    let held_by = "held by user@host pid # (sh) since #";

    let skipped = host.tasklock("--name demo -- echo hello").run();
    assert_eq!(
        shape(&skipped.stderr),
        format!("tasklock: skipped: \"demo\" is {held_by}")
    );

    let waiter = host
        .tasklock("--name demo --wait 1m -- echo hello")
        .start_waiting();
    holder.signal(Signal::SIGTERM);
    let waiter = waiter.wait();
    waiter.expect_code(0).expect_exact_stdout("hello\n");
    assert_eq!(
        Vec::from_iter(waiter.stderr.lines().map(shape)),
        [
            &format!(
                "tasklock: waiting for \"demo\" for up to # {held_by} position # in the queue"
            ),
            "tasklock: got \"demo\" after #",
        ]
    );
}

/// The transcript of `tasklock history backup` shows two successes, the holder and the skipped run.
#[test]
#[ignore = "slow"]
fn history_shows_a_stuck_backup_and_stop_makes_way_for_a_new_one() {
    let host = Host::new(Redis);
    let backup_on = |hostname: &str| {
        let options = format!("--name backup --wait 10ms --holder root@{hostname}");
        host.tasklock(&options).arg(host.work.file("backup.sh"))
    };
    stub(&host, "backup.sh", "exit 0");
    backup_on("web4").run().expect_code(0);
    backup_on("web3").run().expect_code(0);

    stub(&host, "backup.sh", "echo up; exec sleep 600");
    let mut stuck = backup_on("web3").start();
    stuck.wait_for_stdout("up\n");
    backup_on("web4").run().expect_code(75);
    expect_terminal_transcript(&host, include_str!("earlier_manuals/history.txt"));

    let repair = run_bash(
        &host,
        "tasklock stop backup; tasklock --name backup -- echo repaired",
    );
    repair.expect_code(0).expect_in_stdout("\nrepaired\n");
    stuck.wait().expect_code(79);
}

#[test]
#[ignore = "slow"]
fn a_redis_user_with_an_earlier_acl_rule_can_pause_and_replace() {
    let rule = "tasklock on >secret resetchannels ~task_lock:* ~{task_lock:* &task_lock:* +@all \
                -@dangerous +info +config|get +cluster|slots";
    let server = Server::with().user(rule).start();
    let host = Host::with_url(&server.url().replace("//", "//tasklock:secret@"));
    let holder = Job::start(host.tasklock("--name job --ttl 3s"));

    host.tasklock("pause job 1h").run().expect_code(0);
    host.tasklock("resume *").run().expect_code(0);
    let newer = host
        .tasklock("--name job --wait 1h --replace running -- echo ran")
        .run();

    newer.expect_code(0).expect_exact_stdout("ran\n");
    holder.wait().expect_code(79);
}

#[test]
fn the_metrics_are_exported_through_a_fixed_temporary_file() {
    let host = Host::new(Redis);
    let entry = crontab_command(include_str!("earlier_manuals/metrics.crontab"));
    host.tasklock("--name job true").run().expect_code(0);

    cron(&host, &entry).run().expect_code(0).expect_silent();

    let metrics = host.work.read("locks.prom");
    assert!(
        metrics.contains("tasklock_held{name=\"job\"} 0\n"),
        "{metrics}"
    );
}

#[test]
fn a_framework_scheduler_without_an_inner_lock_runs_once_a_minute() {
    let host = Host::new(Redis);
    let entry = crontab_command(include_str!("earlier_manuals/framework.crontab"));
    stub(&host, "date", "echo $MINUTE");
    stub(&host, "php", "echo $MINUTE >>log");

    for (minute, code) in [("00", 0), ("00", 75), ("01", 0)] {
        let run = cron(&host, &entry).env("MINUTE", minute).run();
        run.expect_code(code).expect_silent();
    }
    assert_eq!(host.work.read("log"), "00\n01\n");
}

/// The task reports a change unless the standard error has the words "is done".
#[test]
fn an_ansible_task_recognises_a_finished_migration_by_the_message() {
    let host = Host::new(Redis);
    stub(&host, "migrate.sh", "");
    let task = &yaml(include_str!("earlier_manuals/ansible.yml"))[0];
    let command = task["command"]
        .as_str()
        .unwrap()
        .replace("{{ release }}", "1.4");

    run_bash(&host, &command)
        .expect_code(0)
        .expect_not_printed("is done");
    run_bash(&host, &command)
        .expect_code(0)
        .expect_in_stderr("is done");
}

#[rstest]
#[case::exports_its_url(include_str!("earlier_manuals/heavy.txt"))]
#[case::without_usage(include_str!("earlier_manuals/heavy-without-usage.txt"))]
fn a_wrapper_for_builds_shares_its_slot_with_nested_calls(
    #[case] wrapper: &str,
    #[values(Alone, InAnotherRun, SkipsSucceed)] surroundings: Surroundings,
) {
    let host = Host::new(Redis);
    let directory = host.work.path().display().to_string();
    stub(
        &host,
        "heavy",
        &wrapper.replace("/var/tmp/build-locks", &directory),
    );

    surroundings
        .bash(&host, "heavy heavy heavy printenv TASKLOCK_SLOT")
        .run()
        .expect_code(0)
        .expect_exact_stdout("0\n");
    assert!(host.work.file("build.lock").exists());
}

/// The first line ends in `export $lock`, which would print the environment if `lock` were empty.
/// The manual of 0.21.0 has `export ${lock:?}` instead.
#[rstest]
fn a_token_is_exported_only_if_the_lock_was_acquired(
    #[values("$lock", "${lock:?}")] variables: &str,
    #[values(Alone, InAnotherRun, SkipsSucceed)] surroundings: Surroundings,
) {
    let host = Host::new(Redis);
    let recipe = &include_str!("earlier_manuals/token.txt").replace("$lock", variables);
    let (acquire, _) = recipe.split_once('\n').unwrap();

    surroundings
        .bash(&host, recipe)
        .run()
        .expect_code(0)
        .expect_silent();
    host.expect_free("staging");

    let _other = hold(&host, "staging");
    surroundings
        .bash(&host, acquire)
        .run()
        .expect_code(75)
        .expect_exact_stdout("");
}

#[test]
fn a_worker_loop_that_ignores_failures_finishes_its_item_after_sigterm() {
    let host = Host::new(LockFiles);
    host.work
        .program("worker.sh", include_str!("earlier_manuals/worker-loop.txt"));
    stub(
        &host,
        "next-item.sh",
        "echo begin; sleep 0.2; echo end; exit 3",
    );
    let mut worker = host.tasklock("--name worker -- ./worker.sh").start();
    worker.wait_for_stdout("end\nbegin\n");

    worker.signal(Signal::SIGTERM);

    assert_eq!(worker.wait().stdout.replace("begin\nend\n", ""), "");
    host.expect_free("worker");
}

#[test]
fn a_pipeline_in_quotes_runs_under_the_lock() {
    let host = Host::new(LockFiles);
    stub(&host, "export.sh", "tasklock check export && echo exported");
    let example = "tasklock --name export -c './export.sh | gzip >export.gz'";

    run_bash(&host, &format!("{example} && gzip -dc export.gz")).expect_exact_stdout("exported\n");
}

/// Up to version 0.21, these scripts relied on `set -e` to stop after a skip.
#[rstest]
#[case::rest(include_str!("earlier_manuals/rest-of-a-script.txt"), "held\nheld\n")]
#[case::few_lines(include_str!("earlier_manuals/few-lines.txt"), "held\n")]
fn a_script_without_exit_after_acquire_works_only_under_the_lock(
    #[case] recipe: &str,
    #[case] output: &str,
    #[values(Alone, InAnotherRun, SkipsSucceed)] surroundings: Surroundings,
) {
    let host = Host::new(Redis);
    for step in ["fetch.sh", "load.sh", "report.sh"] {
        stub(
            &host,
            step,
            "! tasklock check import 2>/dev/null || echo held",
        );
    }
    let run = || {
        surroundings
            .bash(&host, &recipe.replace("--wait 10m", ""))
            .run()
    };

    run().expect_code(0).expect_exact_stdout(output);

    // Dropping this run would kill its `lock-holder`, which may not have released the lock yet.
    stub(&host, "load.sh", "exit 3");
    let failed = run();
    failed.expect_code(3);
    host.wait_until_free("import");

    let _other = hold(&host, "import");
    run().expect_code(75).expect_exact_stdout("");
}

/// Up to version 0.21, a script's own cleanup came after `tasklock release`.
#[test]
fn a_trap_that_releases_first_still_records_the_exit_code_and_cleans_up() {
    let host = Host::new(Redis);
    stub(&host, "fetch.sh", "exit 3");
    let recipe = include_str!("earlier_manuals/rest-of-a-script.txt");

    let run = run_bash(&host, &recipe.replace("$?'", "$?; echo cleaned'"));

    run.expect_code(3).expect_exact_stdout("cleaned\n");
    let status = host.tasklock("status import").run();
    status.expect_code(0).expect_in_stdout("last run: exit 3");
}

/// Up to version 0.21, the replacement for `( flock 9; … ) 9>FILE` ended in `tasklock release`.
#[test]
fn a_subshell_between_acquire_and_release_frees_the_lock_before_the_script_goes_on() {
    let host = Host::new(LockFiles);
    stub(&host, "fetch.sh", "true");
    stub(&host, "load.sh", "tasklock check import && echo held");
    let recipe = include_str!("earlier_manuals/few-lines.txt").replace("./report.sh", "");

    let run = run_bash(
        &host,
        &format!("(\n{recipe})\ntasklock --name import echo free"),
    );

    run.expect_code(0).expect_exact_stdout("held\nfree\n");
}

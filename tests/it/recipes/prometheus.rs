//! The export and the alerting rules for Prometheus in docs/monitoring.md.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use rstest::rstest;
use serde_json::{Value, json};

use crate::recipes::manual::exact_blocks;
use crate::recipes::shell::{cron, crontab_command, stub};
use crate::support::rights::needs_tools;
use crate::support::{Host, LockFiles, NO_SERVER, Redis, Store};

fn export_command() -> String {
    let [crontab, _] = exact_blocks("docs/monitoring.md", "Prometheus");
    crontab_command(&crontab)
}

fn expect_no_temporary_file(host: &Host) {
    host.shell("echo locks.*")
        .run()
        .expect_exact_stdout("locks.prom\n");
}

/// Has promtool evaluate the rules on `series`, which have a sample for each minute from 1970 on.
/// `expected` has the labels of each instance of `alert` that must be firing after 30 minutes.
#[track_caller]
fn expect_alerts(host: &Host, series: &[Value], alert: &str, expected: &[Value]) {
    let [_, rules] = exact_blocks("docs/monitoring.md", "Prometheus");
    host.work.write("rules.yml", rules);

    let alerts = Vec::from_iter(expected.iter().map(|labels| json!({"exp_labels": labels})));
    let test = json!({
        "rule_files": ["rules.yml"],
        "tests": [{
            "interval": "1m",
            "input_series": series,
            "alert_rule_test": [{"eval_time": "30m", "alertname": alert, "exp_alerts": alerts}],
        }],
    });
    host.work.write("test.yml", test.to_string());

    host.shell("promtool test rules test.yml")
        .run()
        .expect_code(0);
}

#[rstest]
fn the_exported_metrics_raise_an_alert_for_the_failed_and_late_job(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs_tools!("promtool");
    let host = Host::new(store);
    host.tasklock("--name late --schedule 1h --late-after 1ms false")
        .run()
        .expect_code(1);
    host.tasklock("--name worker false").run().expect_code(1);
    host.tasklock("--name healthy --schedule 1h true")
        .run()
        .expect_code(0);

    let mut entry = export_command();
    if store == LockFiles {
        entry = entry.replace("--require-redis", "");
    }
    cron(&host, &entry).run().expect_code(0).expect_silent();

    // node_exporter runs as a user of its own.
    let file = fs::metadata(host.work.file("locks.prom")).unwrap();
    assert_eq!(file.permissions().mode() & 0o777, 0o644);

    let metrics = host.work.read("locks.prom");
    let samples = metrics.lines().filter(|line| !line.starts_with('#'));
    let series = Vec::from_iter(samples.map(|sample| {
        let (name, value) = sample.rsplit_once(' ').unwrap();
        json!({"series": name, "values": format!("{value}+0x30")})
    }));
    for alert in ["JobFailed", "JobLate"] {
        expect_alerts(&host, &series, alert, &[json!({"name": "late"})]);
    }
}

/// Depending on its version, node_exporter labels a file with its name or with its path.
#[rstest]
#[case::fresh("/metrics/locks.prom", "0+60x30", None)]
#[case::a_few_exports_failed("locks.prom", "0+60x26 1560+0x3", None)]
#[case::a_few_scrapes_failed("locks.prom", "0+60x27 stale", None)]
#[case::old("/metrics/locks.prom", "0+0x30", Some(json!({"file": "/metrics/locks.prom"})))]
#[case::deleted("locks.prom", "0+60x20 stale", Some(json!({})))]
#[case::never_written("/metrics/blocks.prom", "0+60x30", Some(json!({})))]
fn an_old_or_missing_file_raises_an_alert(
    #[case] file: &str,
    #[case] modified_at: &str,
    #[case] labels: Option<Value>,
) {
    needs_tools!("promtool");
    let name = format!("node_textfile_mtime_seconds{{file=\"{file}\"}}");
    let series = [json!({"series": name, "values": modified_at})];

    expect_alerts(
        &Host::new(LockFiles),
        &series,
        "JobsUnwatched",
        labels.as_slice(),
    );
}

/// Each case has the samples of the file's time and of three jobs.
#[rstest]
#[case::healthy("0+60x30", ["0x30", "0x30", "0x30"], false)]
#[case::all_lost("0+60x30", ["0x20 stale", "0x20 stale", "0x20 stale"], true)]
#[case::one_is_back("0+60x30", ["0x30", "0x20 stale", "0x20 stale"], true)]
#[case::one_is_retired("0+60x30", ["0x30", "0x30", "0x20 stale"], false)]
#[case::scrape_failed("0+60x27 stale", ["0x27 stale", "0x27 stale", "0x27 stale"], false)]
fn a_data_loss_raises_an_alert(
    #[case] modified_at: &str,
    #[case] jobs: [&str; 3],
    #[case] fires: bool,
) {
    needs_tools!("promtool");
    let file = "node_textfile_mtime_seconds{file=\"locks.prom\"}";
    let mut series = vec![json!({"series": file, "values": modified_at})];
    for (number, values) in jobs.into_iter().enumerate() {
        series.push(
            json!({"series": format!("tasklock_late{{name=\"{number}\"}}"), "values": values}),
        );
    }

    let labels = fires.then(|| json!({}));
    expect_alerts(
        &Host::new(LockFiles),
        &series,
        "JobsForgotten",
        labels.as_slice(),
    );
}

#[test]
#[ignore = "slow"]
fn a_failed_export_leaves_only_the_old_file() {
    let host = Host::with_url(NO_SERVER);
    host.work.write("locks.prom", "old");

    let export = cron(&host, &export_command()).env("TASKLOCK_STORE_TIMEOUT", "200ms");

    export.run().expect_silent();
    assert_eq!(host.work.read("locks.prom"), "old");
    expect_no_temporary_file(&host);
}

#[test]
fn overlapping_exports_do_not_share_a_file() {
    let host = Host::new(LockFiles);
    host.tasklock("--name job true").run().expect_code(0);
    let mut gate = host.work.gate("gate");
    stub(
        &host,
        "slow",
        "echo first; echo >up; read line <gate; echo second",
    );
    let slow = cron(
        &host,
        &export_command().replace("/usr/bin/tasklock", "slow"),
    )
    .start();
    host.work.wait_for_line("up");

    cron(&host, &export_command()).run().expect_silent();
    gate.open();

    slow.wait().expect_code(0).expect_silent();
    assert_eq!(host.work.read("locks.prom"), "first\nsecond\n");
    expect_no_temporary_file(&host);
}

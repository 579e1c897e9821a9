//! The examples in docs/configuration.md.

use serde_json::Value;

use super::cron::commands;
use super::{Site, block, blocks};
use crate::support::Finished;

const EXAMPLE_URL: &str = "redis://redis.example.com";

/// Runs a script whose only settings are those in this configuration file.
fn run_with(site: &Site, config: &str, script: &str) -> Finished {
    let config = site.adapt(config).replace(EXAMPLE_URL, &site.server.url());
    let path = site.scratch.write("config.toml", config);
    site.script(&format!("unset TASKLOCK_URL\n{script}"))
        .env("TASKLOCK_CONFIG", path)
        .run()
}

#[test]
fn keys_at_the_top_of_a_file_apply_to_every_lock() {
    let site = Site::new();
    let config = block("docs/configuration.md", "Configuration files");

    for name in ["backup", "import"] {
        let lease_left = format!("redis-cli -u {} TTL task_lock:{name}", site.server.url());
        let job = format!("sh -c '{lease_left} >lease; echo hidden'");
        let run = format!("tasklock --name {name} -- {job} 2>&1");
        run_with(&site, &config, &run)
            .expect_code(0)
            .expect_exact_stdout("");

        let seconds: u32 = site.scratch.read("lease").trim().parse().unwrap();
        assert!((61..=120).contains(&seconds), "{seconds}");
    }
}

#[test]
fn a_section_shortens_the_crontab_entry_and_can_be_overridden_for_a_manual_run() {
    let site = Site::new();
    let examples = blocks("docs/configuration.md", "Settings for one lock");
    let [config, crontab, manual_run] = &examples[..] else {
        panic!("{examples:?}")
    };
    let nightly = format!("{} 2>&1", commands(&site, crontab)[0]);
    site.job("backup.sh", "echo ran | tee -a log");

    for code in [0, 75] {
        run_with(&site, config, &nightly)
            .expect_code(code)
            .expect_exact_stdout("");
        assert_eq!(site.count(), 1);
    }

    run_with(&site, config, manual_run).expect_code(0);
    assert_eq!(site.count(), 2);
}

#[test]
fn config_shows_where_each_setting_comes_from() {
    let site = Site::new();
    let config = &blocks("docs/configuration.md", "Settings for one lock")[0];
    let example = block("docs/configuration.md", "Checking the configuration");
    let (command, expected) = example.split_once('\n').unwrap();

    let printed = run_with(&site, config, command.strip_prefix("$ ").unwrap()).stdout;

    let directory = site.scratch.path().display().to_string();
    let expected = expected
        .replace("/etc/tasklock", &directory)
        .replace(EXAMPLE_URL, &site.server.url());
    assert_eq!(
        Vec::from_iter(printed.split_whitespace()),
        Vec::from_iter(expected.split_whitespace())
    );
}

#[test]
fn the_url_can_be_in_a_file_of_its_own() {
    let site = Site::new();
    let url_file = site.scratch.write("url", site.server.url());
    let config = block("docs/configuration.md", "Passwords")
        .replace("/etc/tasklock/url", url_file.to_str().unwrap());

    run_with(&site, &config, "tasklock --name a --report report true").expect_code(0);

    let report: Value = serde_json::from_str(&site.scratch.read("report")).unwrap();
    assert_eq!(report["store"], site.server.url());
}

#[test]
fn flock_sees_the_locks_in_a_shared_directory() {
    let site = Site::new();
    let config = block("docs/configuration.md", "Lock files");
    let flock = "flock -n -E 42 /run/lock/backup.lock true";

    for (name, code) in [("backup", 42), ("import", 0)] {
        let run = format!("tasklock --name {name} -- {flock}");
        run_with(&site, &config, &run).expect_code(code);
    }
}

//! The examples in docs/configuration.md.

use serde_json::Value;

use crate::recipes::manual::{block, blocks, exact_blocks};
use crate::recipes::shell::{adapt, bash, crontab_command, log_lines, run_bash, stub, with_config};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::{Host, Redis};

/// The example sets `ttl = "2m"` and `output-on-failure = true`.
#[test]
fn keys_at_the_top_of_a_file_apply_to_every_lock() {
    let host = Host::new(Redis);
    let config = block("docs/configuration.md", "Configuration files");

    for name in ["backup", "import"] {
        let lease_left = format!("redis-cli -u {} TTL task_lock:{name}", host.url);
        let job = format!("sh -c '{lease_left} >lease; echo hidden'");
        let run = format!("tasklock --name {name} -- {job} 2>&1");
        with_config(&host, &config, &run)
            .run()
            .expect_code(0)
            .expect_exact_stdout("");

        let seconds: u32 = host.work.read("lease").trim().parse().unwrap();
        assert!((61..=120).contains(&seconds), "{seconds}");
    }
}

/// The section sets `once-since`, `quiet` and `output-on-failure` for the backup.
#[test]
fn a_section_shortens_the_crontab_entry_and_can_be_overridden_for_a_manual_run() {
    let host = Host::new(Redis);
    let [config, crontab] = &exact_blocks("docs/configuration.md", "Settings for one lock");
    let nightly = format!("{} 2>&1", crontab_command(crontab));
    stub(&host, "backup.sh", "echo ran | tee -a log");

    for code in [0, 75] {
        with_config(&host, config, &nightly)
            .run()
            .expect_code(code)
            .expect_exact_stdout("");
        assert_eq!(log_lines(&host), 1);
    }

    let manual_run = nightly.replacen("tasklock", "tasklock --rerun", 1);
    with_config(&host, config, &manual_run).run().expect_code(0);
    assert_eq!(log_lines(&host), 2);
}

#[test]
fn config_shows_where_each_setting_comes_from() {
    let host = Host::new(Redis);
    let config = &blocks("docs/configuration.md", "Settings for one lock")[0];
    let example = block("docs/configuration.md", "Checking the configuration");
    let (command, expected) = example.split_once('\n').unwrap();

    let printed = with_config(&host, config, command.strip_prefix("$ ").unwrap())
        .run()
        .stdout;

    let directory = host.work.path().display().to_string();
    let expected = adapt(&host, expected).replace("/etc/tasklock", &directory);
    assert_eq!(
        Vec::from_iter(printed.split_whitespace()),
        Vec::from_iter(expected.split_whitespace())
    );
}

#[test]
fn the_password_can_be_in_a_file_of_its_own() {
    let host = Host::with_server(Server::with().password("p@ssword").start());
    let secret = host.work.write("redis", "p@ssword");
    let config = block("docs/configuration.md", "Passwords")
        .replace("/run/secrets/redis", secret.to_str().unwrap());

    with_config(&host, &config, "tasklock --name a --report report true")
        .run()
        .expect_code(0);

    let report: Value = serde_json::from_str(&host.work.read("report")).unwrap();
    assert_eq!(report["store"], host.url);
}

/// The example sets `url = "local:/run/lock"`. flock exits with 42 if `backup.lock` is locked.
#[test]
fn flock_sees_the_locks_in_a_shared_directory() {
    let host = Host::new(Redis);
    let config = block("docs/configuration.md", "Lock files");
    let flock = "flock -n -E 42 /run/lock/backup.lock true";

    for (name, code) in [("backup", 42), ("import", 0)] {
        let run = format!("tasklock --name {name} -- {flock}");
        with_config(&host, &config, &run).run().expect_code(code);
    }
}

/// Group 65530 stands in for `jobs`, and only root can write to the stand-in for /run/lock.
#[test]
fn users_who_cannot_write_to_run_lock_share_the_directory_that_the_error_advises() {
    needs!(Root, LinuxHost);
    let host = Host::new(Redis);
    run_bash(&host, "chmod 755 .").expect_code(0);
    let recipe = block("docs/configuration.md", "A shared lock directory");
    let run_as = |user: u32, directory: &str, command: &str| {
        let as_user = format!("setpriv --reuid={user} --regid={user} --groups=65530");
        bash(
            &host,
            &format!("exec {as_user} tasklock --url local:{directory} --name job {command}"),
        )
    };

    let advice = recipe.replace("jobs /srv/locks\n", "GROUP /DIR");
    run_as(65532, "/run/lock", "true")
        .run()
        .expect_error(77, &advice);

    run_bash(&host, &recipe.replace("sudo ", "").replace("jobs", "65530")).expect_code(0);
    run_as(65532, "/srv/locks", "true").run().expect_code(0);
    let mut holder = run_as(65533, "/srv/locks", "-c 'echo up; exec sleep 600'").start();
    holder.wait_for_stdout("up\n");
    run_as(65532, "/srv/locks", "true").run().expect_code(75);
}

//! An enclosing run's store never moves an inner lock away from where its other users take it.

use std::os::unix::fs::symlink;

use rstest::rstest;

use crate::support::redis::Server;
use crate::support::{Finished, Host, Job, Redis};

/// Runs `script` with only the configuration `config`. In both, $REDIS and $OTHER stand for two servers, and
/// $FILES and $SPARE for two lock directories. $LINK is another path to $FILES. Another host holds the lock `db` in $REDIS.
fn run(host: &Host, config: &str, script: &str) -> Finished {
    let other = Server::start();
    let link = host.work.file("link");
    symlink(host.locks.path(), &link).unwrap();
    let expand = |text: &str| {
        text.replace("$REDIS", &host.url)
            .replace("$OTHER", &other.url())
            .replace("$SPARE", &format!("local:{}", host.work.path().display()))
            .replace("$LINK", &format!("local:{}", link.display()))
            .replace("$FILES", &format!("local:{}", host.locks.path().display()))
    };
    host.work.write("url", &host.url);
    host.work.write("files", expand("$FILES"));
    host.work.write("files.toml", expand("url = '$FILES'"));
    let config = host.work.write("config.toml", expand(config));
    let _other_host = Job::start(host.tasklock("--name db"));

    host.shell(&format!("unset TASKLOCK_URL\n{}", expand(script)))
        .env("TASKLOCK_CONFIG", config)
        .run()
}

#[rstest]
#[case::configured("url = '$REDIS'", "tasklock --url $FILES --name a")]
#[case::configured_file("url-file = 'url'", "tasklock --url $FILES --name a")]
#[case::configured_files("url = '$SPARE'", "tasklock --url $FILES --name a")]
#[case::configured_default("url = 'local:'", "tasklock --url $FILES --name a")]
#[case::files_in_variable("", "TASKLOCK_URL=$SPARE tasklock --url $FILES --name a")]
#[case::files_below_two_runs(
    "url = '$SPARE'",
    "tasklock --url $FILES --name a -- tasklock --url $FILES --name b"
)]
#[case::unreadable_file("url-file = 'missing'", "tasklock --url $FILES --name a")]
#[case::variable("", "TASKLOCK_URL=$REDIS tasklock --url $FILES --name a")]
#[case::missing_secret("", "TASKLOCK_URL= tasklock --url $FILES --name a")]
#[case::file_in_variable("", "TASKLOCK_URL_FILE=url tasklock --url $FILES --name a")]
#[case::outer_url_file("url = '$REDIS'", "tasklock --url-file files --name a")]
#[case::outer_config("url = '$REDIS'", "tasklock --config files.toml --name a")]
#[case::two_levels(
    "url = '$REDIS'",
    "tasklock --url $FILES --name a -- tasklock --url $FILES --name b"
)]
#[case::outermost_redis("", "tasklock --url $REDIS --name a -- tasklock --url $FILES --name b")]
#[case::section("[lock.db]\nurl = '$REDIS'", "tasklock --url $OTHER --name a")]
#[case::section_with_files("[lock.db]\nurl = '$FILES'", "tasklock --url $OTHER --name a")]
#[case::section_below_two_runs(
    "[lock.db]\nurl = '$REDIS'",
    "tasklock --url $OTHER --name a -- tasklock --name b"
)]
#[case::prefix(
    "url = '$REDIS'\n[lock.db]\nkey-prefix = 'task_lock:'",
    "tasklock --key-prefix a: --name a"
)]
fn an_inner_lock_that_belongs_elsewhere_is_refused(#[case] config: &str, #[case] outer: &str) {
    let host = Host::new(Redis);
    let inner = "tasklock --name db -- echo ran; echo $?
        tasklock --dry-run --name db true; echo $?
        tasklock acquire db --while $$; echo $?";

    let finished = run(&host, config, &format!("{outer} -- sh -c '{inner}'"));

    finished
        .expect_exact_stdout("78\n78\n78\n")
        .expect_in_stderr("\"db\" would not exclude its other runs");
}

/// An inner run that reaches $REDIS is skipped.
#[rstest]
#[case::nothing_else("", "--url $FILES", "", 0)]
#[case::same_files("url = '$FILES'", "--url $FILES", "", 0)]
#[case::another_path("url = '$LINK'", "--url $FILES/", "", 0)]
#[case::back_in_the_configured_files(
    "url = '$FILES'",
    "--url $SPARE --name outermost -- tasklock --url $FILES",
    "",
    0
)]
#[case::other_server("url = '$OTHER'", "--url $REDIS", "", 75)]
#[case::same_store("[lock.db]\nurl = '$REDIS/0'", "--url $REDIS", "", 75)]
#[case::section_without_store("url = '$OTHER'\n[lock.db]\nttl = 90", "--url $REDIS", "", 75)]
#[case::users_choice(
    "[lock.db]\nurl = '$REDIS'",
    "--url $FILES",
    "env TASKLOCK_URL=$OTHER",
    0
)]
#[case::unset("url = '$REDIS'", "--url $FILES", "env -u TASKLOCK_URL", 75)]
fn an_inner_run_takes_a_store_that_contradicts_nothing(
    #[case] config: &str,
    #[case] outer: &str,
    #[case] prefix: &str,
    #[case] code: i32,
) {
    let host = Host::new(Redis);
    let script = format!("tasklock {outer} --name a -- {prefix} tasklock -q --name db true");

    run(&host, config, &script)
        .expect_code(code)
        .expect_silent();
}

#[rstest]
#[case::own_url("tasklock --url $FILES --name a -- tasklock --url $FILES --name db true")]
#[case::users_variable("TASKLOCK_URL=$FILES tasklock --name a -- tasklock --name db true")]
#[case::variable_and_option(
    "TASKLOCK_URL=$FILES tasklock --url $FILES --name a -- tasklock --name db true"
)]
#[case::enclosing_lock(
    "tasklock --url $FILES --name db --slots 2 -- tasklock --name db --slots 2 true"
)]
#[case::subcommand("tasklock --url $FILES --name a -- tasklock status db")]
fn lock_files_stay_available_on_purpose(#[case] script: &str) {
    run(&Host::new(Redis), "url = '$REDIS'", script)
        .expect_code(0)
        .expect_silent();
}

#[rstest]
#[case("url = '$REDIS'", "")]
#[case("", "TASKLOCK_URL=redis://:hunter2@127.0.0.1:1")]
fn the_refusal_reaches_a_hook_that_can_take_a_lock_itself(
    #[case] config: &str,
    #[case] variable: &str,
) {
    let remedy = "give this tasklock its own store options";
    let host = Host::new(Redis);
    let script = format!(
        "export TASKLOCK_NOTIFY='tasklock --name mail -- env >>sent'
        {variable} tasklock --url $FILES --name a -- sh -c 'env >seen; tasklock --name db true; exit 3'"
    );

    run(&host, config, &script)
        .expect_code(3)
        .expect_in_stderr(remedy);

    let sent = host.work.read("sent");
    assert!(sent.contains(remedy) && sent.contains("exit 3"), "{sent}");
    assert!(!sent.contains("hunter2") && !host.work.read("seen").contains("hunter2"));
}

#[rstest]
fn the_command_in_the_refusal_leads_back_to_the_configured_store(
    #[values("--url $FILES", "--url-file files", "--config files.toml")] option: &str,
) {
    let script = format!(
        "mkdir -p .config/tasklock; cp config.toml .config/tasklock; export HOME=$PWD; unset TASKLOCK_CONFIG
        outer='tasklock {option} --name a --'
        advice=$($outer tasklock --name db true 2>&1 | grep -o 'env -u [A-Z_]*')
        $outer $advice tasklock --name db true"
    );

    run(&Host::new(Redis), "url = '$REDIS'", &script).expect_error(75, "is held");
}

//! Options of builds before the first release, which scripts may still contain.

use crate::support::redis::Server;
use crate::support::site::Site;
use crate::support::{Cmd, Job, TASKLOCK};

#[test]
fn old_options_and_keys_are_still_accepted() {
    let site = Site::new();
    for words in [
        "--once-attempts 5 --once-per 1h",
        "--history 0",
        "--wait infinity",
    ] {
        site.job()
            .args(words.split(' '))
            .arg("true")
            .run()
            .expect_code(0)
            .expect_silent();
    }
    let script = format!(
        "{TASKLOCK} --name job --url {} --report fd:3 true 3>&1",
        site.url()
    );
    let run = Cmd::new("sh").args(["-c", &script]).run();
    assert!(
        run.stdout
            .starts_with("{\"name\":\"job\",\"outcome\":\"ran\""),
        "{run}"
    );
    assert!(!run.stdout.is_empty() && run.stderr.is_empty(), "{run}");

    let keys = "history = 5\nwait = \"infinity\"\nlost-exit-code = 9\n\
                [lock.job]\nonce-attempts = 5\nreport = \"fd:1\"\n";
    let file = site.work.write("config.toml", keys);
    let run = site.job().arg("--config").arg(file).arg("true").run();
    run.expect_code(0).expect_silent();
    assert!(run.stdout.contains("\"outcome\":\"ran\""), "{run}");
    let shown = Cmd::tasklock().arg("config").url(&site.url()).run();
    assert!(!shown.stdout.contains("lost-exit-code"), "{shown}");
}

#[test]
fn old_options_keep_their_effect() {
    let site = Site::new();
    let lost = Job::start(site.job().args(["--lost-exit-code", "9"]));
    let ask = |words: &str| {
        Cmd::tasklock()
            .args(words.split(' '))
            .url(&site.url())
            .run()
    };
    ask("unlock --no-wait job").expect_code(0).expect_silent();
    lost.wait()
        .expect_code(9)
        .expect_in_stderr("asked this run to stop");
    site.job().arg("true").run().expect_code(0);
    let history = ask("history --limit 1 --json job").stdout;
    assert_eq!(history.matches("started_at").count(), 1, "{history}");
}

#[test]
fn a_job_is_tried_as_often_as_once_attempts_says() {
    let (site, server) = (Site::new(), Server::start());
    for url in [site.url(), server.url()] {
        let run = Cmd::lock("job", &url).args(["--once-per", "1h", "--once-attempts", "3"]);
        let codes = [(); 4].map(|()| run.clone().arg("false").run().code);
        assert_eq!(codes, [1, 1, 1, 75].map(Some), "{url}");
    }
}

#[test]
fn only_the_last_of_several_urls_has_the_lock_and_this_is_reported() {
    let (site, server) = (Site::new(), Server::start());
    let run = Cmd::lock("job", &server.url()).args(["-u", &site.url()]);
    run.clone()
        .args(["-q", "true"])
        .run()
        .expect_code(0)
        .expect_silent();
    let run = run.arg("true").run();
    run.expect_code(0)
        .expect_in_stderr(&format!("only {} is used", site.url()));
    assert_eq!(
        (run.stderr.lines().count(), server.number(&["DBSIZE"])),
        (1, 0),
        "{run}"
    );
    // These belong to the command.
    site.job()
        .args(["echo", "--url", "a", "--url", "b"])
        .run()
        .expect_code(0)
        .expect_silent();
}

//! Names that are easily mistaken for each other.

use crate::support::Cmd;
use crate::support::redis::Server;
use crate::support::rights::IS_LINUX;
use crate::support::site::Site;

const COMPOSED: &str = "Caf\u{e9}";
const DECOMPOSED: &str = "Cafe\u{301}";

#[test]
fn a_name_that_looks_like_another_one_is_reported() {
    let (site, server) = (Site::new(), Server::start());
    for url in [site.url(), server.url()] {
        let run = |name: &str| Cmd::lock(name, &url).sh("echo \"$TASKLOCK_NAME.\"").run();
        let mut names = vec!["backup", COMPOSED, " backup", "back\u{200b}up", "“backup”"];
        let mut lookalikes = 3;
        // A Mac's file system treats both spellings of "Café" as one name.
        if IS_LINUX || url == server.url() {
            names.push(DECOMPOSED);
            lookalikes += 1;
        }

        for name in names {
            run(name)
                .expect_code(0)
                .expect_silent()
                .expect_exact_stdout(&format!("{name}.\n"));
        }
        let list = Cmd::tasklock().args(["list", "--url", &url]).run();
        list.expect_code(0)
            .expect_in_stderr("\"back\\u{200b}up\" look alike but are different locks");
        assert_eq!(list.stderr.lines().count(), lookalikes, "{list}");
        // cron sends a mail for each line on standard error.
        for format in ["json", "prometheus"] {
            let list = Cmd::tasklock()
                .args(["list", "--format", format, "--url", &url])
                .run();
            list.expect_code(0).expect_silent();
        }
        let doctor = Cmd::tasklock().args(["doctor", "--url", &url]).run();
        doctor.expect_code(1);
        assert!(doctor.stdout.contains("warning  names"), "{doctor}");
    }
}

#[test]
fn a_mistyped_name_is_unknown_and_the_closest_one_is_shown() {
    let (site, server) = (Site::new(), Server::start());
    for url in [site.url(), server.url()] {
        for name in ["backup", "深夜バックアップ"] {
            Cmd::lock(name, &url).arg("true").run().expect_code(0);
        }
        let unlock = |name: &str| Cmd::tasklock().args(["unlock", name, "--url", &url]).run();
        let unknown = "no lock with this name was recorded";
        for (name, stdout) in [
            (
                "bakcup",
                format!("bakcup: free ({unknown}: did you mean backup?)\n"),
            ),
            ("nosuch", format!("nosuch: free ({unknown})\n")),
            (
                "夜深バックアップ",
                format!("夜深バックアップ: free ({unknown}: did you mean 深夜バックアップ?)\n"),
            ),
            ("backup", "backup: free\n".to_owned()),
        ] {
            unlock(name)
                .expect_code(0)
                .expect_exact_stdout(&stdout)
                .expect_silent();
        }
        for subcommand in ["status", "history"] {
            let look = Cmd::tasklock()
                .args([subcommand, "bakcup", "--url", &url])
                .run();
            assert!(
                look.expect_code(0)
                    .stdout
                    .ends_with(": did you mean backup?\n"),
                "{look}"
            );
        }
        let list = Cmd::tasklock()
            .args(["list", "--url", &url, "--json"])
            .run();
        assert_eq!(list.stdout.lines().count(), 2, "{list}");
    }
}

/// People who replace a flock line copy the name of the file.
#[test]
fn the_first_run_with_the_name_of_a_lock_file_says_which_name_is_right() {
    let site = Site::new();
    let file = site.locks.write("backup.lock", "").display().to_string();
    for name in ["backup.lock", &file] {
        let run = || Cmd::lock(name, &site.url()).args(["-q", "true"]).run();
        let first = run();
        first.expect_code(0).expect_in_stderr(&format!(
            "tasklock: \"{name}\" does not lock {file}: to share that file with flock, use --name backup\n"
        ));
        assert_eq!(first.stderr.lines().count(), 1, "{first}");
        run().expect_code(0).expect_silent();
    }
    Cmd::lock("backup", &site.url())
        .arg("true")
        .run()
        .expect_code(0)
        .expect_silent();
}

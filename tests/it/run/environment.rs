//! What the command finds in its environment, and what a job inside a job does.

use crate::support::Cmd;
use crate::support::redis::Server;
use crate::support::site::Site;

const SHOW: &str = "echo \"$TASKLOCK_NAME $TASKLOCK_HELD ${TASKLOCK_SLOT-none}\"; \
                    echo \"$TASKLOCK_FENCE\"; echo \"$TASKLOCK_TOKEN\"; echo \"$TASKLOCK_CHAIN\"";

/// A run in an environment that an outer run might have left.
fn inherited(run: Cmd) -> Cmd {
    let names = ["NAME", "FENCE", "TOKEN", "SLOT", "HELD"];
    names.iter().fold(run, |run, name| {
        run.env(&format!("TASKLOCK_{name}"), "bogus")
    })
}

#[test]
fn a_command_learns_its_lock_fence_token_and_slot() {
    let site = Site::new();
    let server = Server::start();
    for url in [site.url(), server.url()] {
        let run = || inherited(Cmd::lock("job", &url)).sh(SHOW).run();
        let (first, second) = (run().stdout.clone(), run().stdout.clone());
        let (first, second): (Vec<_>, Vec<_>) = (first.lines().collect(), second.lines().collect());
        assert_eq!(first[0], "job 1 none");
        let fence = |line: &str| line.parse::<u64>().unwrap();
        assert!(fence(first[1]) < fence(second[1]), "{first:?} {second:?}");
        assert_eq!(first[2].len(), 32, "{first:?}");
        assert_ne!((first[2], first[3]), (second[2], second[3]));
        let slot = inherited(Cmd::lock("job", &url))
            .args(["--slots", "2"])
            .sh(SHOW)
            .run();
        assert_eq!(slot.stdout.lines().next(), Some("job 1 0"), "{slot}");
    }
}

#[test]
fn a_damaged_chain_does_no_harm() {
    use std::os::unix::ffi::OsStringExt;
    let site = Site::new();
    for value in [vec![b'x', 0xff], b",,,".to_vec()] {
        let run = site
            .job()
            .env("TASKLOCK_CHAIN", std::ffi::OsString::from_vec(value));
        run.arg("true").run().expect_code(0).expect_silent();
    }
}

/// `tasklock check` inside the command has to find the same lock.
#[test]
fn store_options_are_passed_on_to_the_command() {
    let site = Site::new();
    site.work.write("url", site.url());
    let show = "cd /; env | grep -E 'TASKLOCK_(URL|URL_FILE|KEY_PREFIX|STORE_TIMEOUT|CONFIG|QUIET|TTL)=' | sort";
    let here = format!("local:{}", site.work.path().display());
    let environment = |words: &[&str]| {
        let run = Cmd::tasklock()
            .directory(site.work.path())
            .env("TASKLOCK_URL", &here);
        let run = run
            .args(["--name", "job", "-q", "--ttl", "9s"])
            .args(words.to_vec());
        run.sh(show).run().stdout.clone()
    };
    assert_eq!(environment(&[]), format!("TASKLOCK_URL={here}\n"));
    let file = site.work.file("url");
    assert_eq!(
        environment(&["--url-file", "url", "--key-prefix", "p:"]),
        format!(
            "TASKLOCK_KEY_PREFIX=p:\nTASKLOCK_URL_FILE={}\n",
            file.display()
        )
    );
    assert_eq!(
        environment(&["--url", &site.url()]),
        format!("TASKLOCK_URL={}\n", site.url())
    );
}

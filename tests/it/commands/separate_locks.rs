//! A lock that is unknown in the default directory may be another user's.

use rstest::rstest;

use crate::support::rights::needs;
use crate::support::{Host, LockFiles};

const HINT: &str = "each user has separate locks, and you are root";

#[rstest]
#[case("stop job")]
#[case("stop 'job*'")]
#[case("status job")]
#[case("status 'job*'")]
#[case("status --max-age 1h job")]
#[case("status --late")]
#[case("pause job 1h")]
#[case("pause '*' 1h")]
#[case("pause --wait 1m 'job*' 1h")]
#[case("resume job")]
#[case("history job")]
#[case("logs job")]
#[case("forget job")]
fn only_the_chosen_default_directory_causes_a_hint_about_other_users(#[case] args: &str) {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let run = |setup| {
        let script = format!("mount -t tmpfs none /run || exit; {setup}; tasklock {args} 2>&1");
        host.shell(&script).under(["unshare", "--mount"]).run()
    };

    let in_default = run("TASKLOCK_URL=local:");
    let in_named = run("true");
    let without_url = run("unset TASKLOCK_URL");

    in_default.expect_in_stdout(HINT);
    assert_eq!(in_default.code, in_named.code);
    in_named.expect_not_printed(HINT);
    without_url
        .expect_in_stdout("only your own jobs")
        .expect_not_printed(HINT);
}

#[test]
fn a_known_lock_json_and_a_quiet_status_have_no_such_hint() {
    needs!(Root, Namespaces);
    let script = "set -e; mount -t tmpfs none /run
        tasklock status -q job; tasklock status --json job; tasklock stop --json job
        tasklock --name job true
        tasklock status job; tasklock stop job; tasklock pause job 1h";

    let host = Host::with_url("local:");
    let run = host.shell(script).under(["unshare", "--mount"]).run();

    run.expect_code(0).expect_not_printed(HINT);
}

#[rstest]
fn an_empty_list_has_the_hint_only_at_a_terminal(#[values("list", "list --held")] args: &str) {
    needs!(Root, Namespaces);
    let host = Host::with_url("local:");
    let script = format!("mount -t tmpfs none /run && tasklock {args}");
    let list = host.shell(&script).under(["unshare", "--mount"]);

    list.clone().run().expect_exact_stdout("no lock found\n");
    list.on_terminal().wait_for(HINT);
}

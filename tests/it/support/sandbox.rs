//! Keeps the machine's other users away from the tests. `tests/sandbox` explains why and how.
//!
//! A user can also get in by attaching a debugger to a process that has both their user ID and their group
//! ID. So when a test acts as another user, at least one of those IDs must belong to no account. The tests
//! use 65530 as the group of `nobody` for that reason.

use std::env;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rstest::rstest;

use super::rights::needs;
use super::{Cmd, Scratch};

const SANDBOX: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/sandbox");

/// Runs before `main`, so the tests are protected whether cargo, an editor or a script has started them.
#[ctor::ctor(unsafe)]
fn restart_in_sandbox() {
    if env::var_os("TESTS_SANDBOX").is_some() {
        return;
    }

    let error = Command::new(SANDBOX).args(env::args_os()).exec();
    panic!("cannot run {SANDBOX}: {error}");
}

#[rstest]
#[case::with_namespaces("env")]
#[case::without_the_right_to_mount("setpriv --bounding-set=-sys_admin --inh-caps=-all")]
fn other_users_cannot_reach_the_files_of_a_killed_test(#[case] wrapper: &str) {
    needs!(Root);
    let shared = Scratch::new();
    fs::set_permissions(shared.path(), Permissions::from_mode(0o1777)).unwrap();
    shared.write("outside", "");

    let test = "mkdir -m 777 $TMPDIR/inside; kill -KILL $PPID";
    let sandbox = Cmd::new(SANDBOX)
        .args(["sh", "-c", test])
        .under(wrapper.split(' '));
    sandbox.env("TMPDIR", shared.path()).run();

    let find = || {
        Cmd::new("find")
            .args(["-name", "*side"])
            .directory(shared.path())
    };
    let as_other_user = "setpriv --reuid=65533 --regid=65533 --clear-groups".split(' ');
    find().run().expect_in_stdout("/inside\n");
    find()
        .under(as_other_user)
        .run()
        .expect_exact_stdout("./outside\n");
}

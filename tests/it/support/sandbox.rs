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

use super::redis::Server;
use super::rights::{leave_out, needs};
use super::{Cmd, Scratch, tools};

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

#[rstest]
#[case::var_tmp_allows_programs("exec", 0)]
#[case::no_directory_does("noexec", 1)]
fn the_sandbox_avoids_a_directory_with_noexec(#[case] var_tmp_option: &str, #[case] code: i32) {
    needs!(Root);
    // The mounts might hide the clone, so the shell gets the sandbox's text instead of its path.
    // They also hide the directories on the tests' own `PATH`.
    let script = format!(
        r#"mount -t tmpfs -o noexec tmpfs /tmp && mount -t tmpfs -o {var_tmp_option} tmpfs /var/tmp &&
        sh -c "$SANDBOX" sandbox sh -c 'cp /bin/true $TMPDIR && $TMPDIR/true'"#
    );

    let run = Cmd::new("unshare")
        .arg("--mount")
        .sh(&script)
        .env("PATH", tools::machine_path())
        .env("SANDBOX", fs::read_to_string(SANDBOX).unwrap())
        .run();

    run.expect_code(code);
    assert_eq!(run.stderr.contains("set TMPDIR"), code != 0, "{run}");
}

#[rstest]
#[case::template(r"printf '# Comment\n\n  #url = 1\n' >config.toml", "", 0)]
#[case::no_file("true", "", 0)]
#[case::settings("echo 'ttl = 5' >config.toml", "", 1)]
#[case::unreadable_file("install -m 600 /dev/null config.toml", "", 1)]
#[case::closed_directory("chmod 700 .", "", 1)]
#[case::hidden_for_root("echo 'ttl = 5' >config.toml", "#", 0)]
fn the_tests_do_not_start_if_they_would_see_the_hosts_settings(
    #[case] setup: &str,
    #[case] comment_out: &str,
    #[case] code: i32,
) {
    needs!(Root);
    let script = format!(
        r#"mount -t tmpfs -o mode=755 tmpfs /etc && mkdir /etc/tasklock && cd /etc/tasklock && {setup}
        {comment_out} set -- setpriv --reuid=65533 --regid=65530 --clear-groups
        "$@" sh -c "$SANDBOX" sandbox sh -c '! grep -s ttl /etc/tasklock/config.toml'"#
    );

    let run = Cmd::new("unshare")
        .arg("--mount")
        .sh(&script)
        .env("PATH", tools::machine_path())
        .env("TMPDIR", env::temp_dir())
        .env("SANDBOX", fs::read_to_string(SANDBOX).unwrap())
        .run();

    run.expect_code(code);
    let refusals = run
        .stderr
        .lines()
        .map(|line| line.contains("cannot hide /etc/tasklock/config.toml"));
    assert_eq!(Vec::from_iter(refusals), vec![true; code as usize], "{run}");
}

/// Without the network namespace, other users can connect to root's servers.
#[test]
fn a_client_cannot_make_a_server_write_files_or_load_code() {
    let server = Server::start();
    if server.info("server")["redis_version"].starts_with("6.") {
        // The next test covers this version.
        return leave_out("Redis 7 or later");
    }

    for (command, refusal) in [
        (&["CONFIG", "SET", "dir", "."][..], "protected config"),
        (&["MODULE", "LOAD", "missing.so"], "not allowed"),
        (&["DEBUG", "SLEEP", "0"], "not allowed"),
    ] {
        let error = server.try_command(command).unwrap_err();
        assert!(error.contains(refusal), "{error}");
    }
}

#[test]
fn root_does_not_start_redis_6_where_other_users_could_reach_it() {
    needs!(Root);
    let scratch = Scratch::new();
    scratch.program("redis-server", "#!/bin/sh\necho Redis server v=6.2.14\n");

    let test_with_a_server = Cmd::new(env::current_exe().unwrap().to_str().unwrap())
        .arg("a_client_cannot_make_a_server_write_files_or_load_code")
        .env("TESTS_SANDBOX", "directory")
        .env("TMPDIR", scratch.path())
        .env("REDIS_SERVER", scratch.file("redis-server"));

    test_with_a_server
        .run()
        .expect_code(101)
        .expect_in_stdout("other users could become root through Redis 6");
}

//! What the manual's Redis user can't do, and what another user of the host can't do to root.

use rstest::rstest;

use crate::recipes::advice::recommended_user;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::{Cmd, Finished, TASKLOCK};

#[test]
fn the_redis_user_of_the_manual_is_denied_other_keys_other_channels_and_config() {
    let server = Server::with().user(&recommended_user("secret")).start();
    let client = redis::Client::open(format!("redis://tasklock:secret@{}", server.address()));
    let mut connection = client.unwrap().get_connection().unwrap();
    let mut send = |line: &str| {
        let args = Vec::from_iter(line.split(' '));
        redis::cmd(args[0]).arg(&args[1..]).exec(&mut connection)
    };

    for allowed in [
        "SET task_lock:a 1",
        "PUBLISH task_lock:a:1 ask",
        "EVAL redis.call('GET','task_lock:a') 0",
    ] {
        send(allowed).unwrap();
    }
    for denied in [
        "GET session:1",
        "SET session:1 x",
        "RENAME task_lock:a session:1",
        "PUBLISH events x",
        "SUBSCRIBE events",
        "PSUBSCRIBE *",
        "CONFIG GET dir",
        "CONFIG SET maxmemory 1",
        "FLUSHDB",
        "ACL SETUSER tasklock allkeys",
    ] {
        assert_eq!(send(denied).unwrap_err().code(), Some("NOPERM"), "{denied}");
    }
    send("EVAL redis.call('GET','session:1') 0").unwrap_err();
}

/// Runs `script` as root with an empty /run. `job` runs its arguments under a lock in the default directory.
fn with_empty_run(script: &str) -> Finished {
    let script = format!(
        "set -e; mount -t tmpfs -o mode=755 tmpfs /run; mkdir -m 1777 /run/lock; cd /run/lock
        touch /run/program; mount --bind '{TASKLOCK}' /run/program
        stranger='setpriv --reuid=65531 --regid=65531 --clear-groups'
        job='/run/program --url local: --name job'
        {script}"
    );
    Cmd::new("unshare").arg("--mount").sh(&script).run()
}

#[rstest]
fn another_user_cannot_block_the_default_directory_of_root(
    #[values("mkdir", "touch", "mkfifo", "ln -s /run", "ln -s tasklock-0")] create: &str,
) {
    needs!(Root, Namespaces);

    // Root's next run has to find the lock even if the obstacle is gone by then.
    let run = with_empty_run(&format!(
        "$stranger {create} tasklock-0
        $job --min-hold 1h ls /run/tasklock-0
        rm -r tasklock-0
        $job true"
    ));

    run.expect_in_stdout("job.lock").expect_code(75);
}

#[rstest]
#[case::own_directory_of_root("mkdir -m 777 tasklock-0; $job echo ran")]
#[case::other_user("mkdir tasklock-65531; $stranger $job echo ran")]
fn no_other_unusable_default_directory_has_a_fallback(#[case] script: &str) {
    needs!(Root, Namespaces);

    with_empty_run(script).expect_error(78, "/run/lock/tasklock-");
}

//! The default directory of lock files.

use crate::support::rights::needs;
use crate::support::{Cmd, TASKLOCK};

/// systemd 258 creates /run/lock for root only, or not at all. A service with `PrivateTmp=yes` and a job of cron
/// are below the same /run, but have another /tmp.
#[test]
fn a_service_with_its_own_tmp_shares_the_locks_of_its_user() {
    needs!(Root, Namespaces);
    for (uid, prepare, parent) in [
        (0, "true", "/run"),
        (0, "mkdir -m 755 /run/lock", "/run/lock"),
        (33, "true", "/dev/shm"),
        (33, "mkdir -m 755 /run/lock", "/dev/shm"),
        (33, "mkdir -m 1777 /run/lock", "/run/lock"),
    ] {
        let user = format!("setpriv --reuid={uid} --regid=65530 --clear-groups");
        let run = format!("{user} /run/program --url local: --name a");
        // The second run begins while the first one holds the lock.
        let service =
            format!("unshare -m sh -c 'mount -t tmpfs -o mode=1777 tmpfs /tmp; {run} true'");
        let script = format!(
            "mount -t tmpfs -o mode=755 tmpfs /run; mount -t tmpfs tmpfs /dev/shm; {prepare}
             touch /run/program; mount --bind {} /run/program
             mkfifo /run/up /run/end; chmod 666 /run/up /run/end
             {run} sh -c 'echo >/run/up; read _ </run/end' & read _ </run/up
             ls {parent}/tasklock-{uid}/a.lock || exit
             mkdir -p /run/lock; {service}; code=$?; echo >/run/end; wait; exit $code",
            TASKLOCK,
        );
        let run = Cmd::new("sh")
            .args(["-c", &script])
            .under(["unshare", "-m"]);
        run.run().expect_code(75);
    }
}

//! Lock files. `store::contract` tests the promises that they share with Redis.

use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use nix::sys::signal::Signal;
use rstest::rstest;

use crate::support::process::{alive, freeze, pid_one, send, thaw, wait_for_end};
use crate::support::rights::needs;
use crate::support::store::SUCCEEDED;
use crate::support::{Host, Job, LockFiles, Scratch, wait_until};

mod lost_files;
mod making_room;
#[cfg(target_os = "linux")] // inotify
mod opened_files;
mod queue;
mod release;
mod unreadable;
mod users;

const ROOT: u32 = 0;
const ANN: u32 = 65533;
const BOB: u32 = 65534;

/// Runs `true` under the lock. Unlike `Host::expect_free`, this writes to the lock's files.
#[track_caller]
fn expect_run_succeeds(host: &Host, name: &str) {
    let run = host.tasklock("--name").arg(name).sh("true").run();
    run.expect_code(0).expect_silent();
}

#[track_caller]
fn expect_run_skipped(host: &Host, name: &str, message: &str) {
    let run = host.tasklock("--name").arg(name).sh("true").run();
    run.expect_code(75).expect_in_stderr(message);
}

fn chmod(path: impl AsRef<Path>, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn host_with_lock_directory(owner: u32, mode: u32) -> Host {
    let host = Host::new(LockFiles);
    chown(host.locks.path(), Some(owner), Some(owner)).unwrap();
    chmod(host.locks.path(), mode);
    host
}

fn set_age_in_days(path: &Path, days: u64) {
    let time = SystemTime::now() - Duration::from_hours(24 * days);
    File::open(path).unwrap().set_modified(time).unwrap();
}

fn is_locked(host: &Host, file: &str) -> bool {
    let file = File::open(host.locks.file(file)).unwrap();
    file.try_lock_shared().is_err()
}

fn count_waiters(host: &Host) -> u64 {
    let status = host.tasklock("status --json job").run().json();
    status["waiting"].as_u64().unwrap()
}

fn history_length(host: &Host, name: &str) -> usize {
    let history = host.tasklock("history --json").arg(name).run().json();
    history["runs"].as_array().unwrap().len()
}

#[rstest]
#[case::request("--name job", "unlock --json job")]
#[case::semaphore("--name job --slots 2", "unlock --json job")]
#[case::forced("--name job", "unlock --force job")]
fn a_stop_takes_effect_before_the_next_regular_check(
    #[case] run_args: &str,
    #[case] stop_args: &str,
) {
    let host = Host::new(LockFiles);

    // A run checks its files once a second. One fast attempt is enough, because any attempt may be slow
    // on a busy machine.
    wait_until!({
        let job = Job::start(host.tasklock(run_args));
        let started_at = Instant::now();
        host.tasklock(stop_args).run().expect_code(0);
        job.wait().expect_code(79);
        started_at.elapsed() < Duration::from_millis(500)
    });
}

#[test]
fn stop_waits_for_a_suspended_run_without_resuming_it() {
    let host = Host::new(LockFiles);
    let job = Job::start(host.tasklock("--name job"));
    let pid = job.running.pid();
    freeze(pid);

    let mut unlock = host.tasklock("unlock job").start();
    unlock.wait_for_stderr("waiting until \"job\" is released");
    assert!(unlock.is_running());

    thaw(pid);
    unlock.wait().expect_code(0);
    job.wait().expect_code(79);
}

#[test]
fn a_job_that_cleans_up_after_a_stop_request_is_not_shown_as_killed() {
    let host = Host::new(LockFiles);
    let mut cleanup = host.work.gate("cleanup");
    let script = "trap 'echo stopped; read _ <cleanup; exit 3' TERM
        echo ready; while :; do sleep 0.02; done";
    let mut job = host.tasklock("--name job").sh(script).start();
    job.wait_for_stdout("ready");

    host.tasklock("unlock --no-wait job").run().expect_code(0);
    job.wait_for_stdout("stopped");

    for (args, code) in [("status job", 75), ("list", 0), ("unlock --wait 0 job", 75)] {
        let shown = host.tasklock(args).run();
        shown.expect_code(code).expect_not_printed("killed");
    }

    assert!(job.is_running());
    cleanup.open();
    job.wait().expect_code(79);
}

#[rstest]
#[case::plain_name("nightly backup.v2", "nightly backup.v2.lock")]
#[case::escaped_name("a/b%", "a%2Fb%25.lock")]
fn a_run_and_flock_exclude_each_other(#[case] name: &str, #[case] file: &str) {
    let host = Host::new(LockFiles);
    let tasklock = host.tasklock("--name").arg(name);
    let flock = |option| host.command("flock").arg(option).arg(host.locks.file(file));

    let holder = Job::start(tasklock.clone());
    flock("--nonblock").arg("true").run().expect_code(1);
    let waiter = flock("--exclusive").arg("true").start();
    holder.succeed().expect_silent();
    waiter.wait().expect_code(0);

    let holder = Job::start(flock("--exclusive"));
    expect_run_skipped(&host, name, "is held by a program other than tasklock");
    let waiter = tasklock.args(["--wait", "1m", "true"]).start_waiting();
    holder.succeed();
    waiter.wait().expect_code(0);
}

#[test]
fn the_leftovers_of_a_killed_run_hold_its_lock_until_they_exit() {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job --on-lost continue")
        .sh("sh -c 'echo $$ > pid; exec sleep 1000'; true")
        .start();
    let survivor = host.work.wait_for_pid("pid");
    let run_pid = run.pid();

    run.signal(Signal::SIGKILL);
    // Dropping the result would kill the survivor.
    let _killed = run.wait();

    expect_run_skipped(&host, "job", &format!("pid {run_pid} (/bin/sh)"));
    expect_run_skipped(
        &host,
        "job",
        "; that run was killed, but its leftover processes",
    );
    for (args, output) in [
        ("status job", "that run was killed"),
        ("list", "job   killed"),
        ("list --json", "\"killed\":true"),
    ] {
        host.tasklock(args).run().expect_in_stdout(output);
    }
    host.tasklock("unlock job")
        .run()
        .expect_code(75)
        .expect_in_stderr("kill them yourself, or free the lock");
    assert!(alive(survivor));

    send(survivor, Signal::SIGKILL);
    wait_for_end(survivor);
    expect_run_succeeds(&host, "job");
}

#[test]
fn a_run_takes_its_lock_back_when_someone_deletes_the_files() {
    let host = Host::new(LockFiles);
    let mut holder = Job::start(host.tasklock("--name job"));

    for file in ["job.lock", "job.tasklock"] {
        fs::remove_file(host.locks.file(file)).unwrap();
    }

    holder
        .running
        .wait_for_stderr("tasklock: the lock file of \"job\" had been deleted; no other run");
    expect_run_skipped(&host, "job", "is held by");
    holder.succeed();
    expect_run_succeeds(&host, "job");
}

#[test]
fn a_corrupt_state_file_blocks_only_its_own_lock_until_it_is_deleted() {
    let host = Host::new(LockFiles);
    for broken in [
        "x",
        "{\n  \"name\": \"job\"\n}\n",
        "{\"name\":\"job\"}\nx\n",
    ] {
        let path = host.locks.write("job.tasklock", broken);
        let run = host.tasklock("--name job echo ran").run();
        run.expect_code(78).expect_exact_stdout("");
        run.expect_in_stderr(&format!(
            "{} is corrupt: fix its last line, or",
            path.display()
        ));
        assert_eq!(host.locks.read("job.tasklock"), broken);
    }

    expect_run_succeeds(&host, "other");
    let list = host.tasklock("list").run();
    list.expect_code(0)
        .expect_in_stderr("job.tasklock is corrupt");
    assert!(list.stdout.contains("other"), "{list}");

    fs::remove_file(host.locks.file("job.tasklock")).unwrap();
    expect_run_succeeds(&host, "job");
}

#[test]
fn a_symbolic_link_is_refused_and_named() {
    for (file, target) in [("job.lock", "elsewhere"), ("job.tasklock", "missing")] {
        let host = Host::new(LockFiles);
        host.locks.write("elsewhere", "");
        symlink(target, host.locks.file(file)).unwrap();

        let run = host.tasklock("--name job echo ran").run();
        run.expect_code(78).expect_exact_stdout("");
        run.expect_in_stderr(&format!(
            "{} is a symbolic link: delete it",
            host.locks.file(file).display()
        ));
    }
}

#[test]
fn files_of_applications_are_neither_changed_nor_listed() {
    let host = Host::new(LockFiles);
    let content = "{\"name\":\"myapp\"}";
    for name in ["package.json", "data.json"] {
        host.locks.write(name, content);
    }

    expect_run_succeeds(&host, "package");

    assert_eq!(host.locks.read("package.json"), content);
    let list = host.tasklock("list").run();
    list.expect_code(0).expect_silent();
    list.expect_in_stdout("package").expect_not_printed("data");
}

#[test]
fn a_directory_that_does_not_exist_is_an_error() {
    let host = Host::with_url("local:/nonexistent/locks");

    let run = host.tasklock("--name job echo ran").run();

    run.expect_code(78).expect_exact_stdout("");
    run.expect_in_stderr(
        "cannot use the lock directory /nonexistent/locks: no such file or directory",
    );
}

/// A command line that runs a program as this user.
fn as_user(uid: u32) -> [String; 4] {
    // support/sandbox.rs explains why `nobody` gets another group.
    let gid = if uid == BOB { 65530 } else { uid };
    [
        "setpriv".to_owned(),
        format!("--reuid={uid}"),
        format!("--regid={gid}"),
        "--clear-groups".to_owned(),
    ]
}

#[test]
fn users_of_a_sticky_directory_exclude_each_other() {
    needs!(LinuxHost, Root);
    let host = Host::new(LockFiles);
    chmod(host.locks.path(), 0o1777);

    for (name, first_user, second_user) in [("a", BOB, ANN), ("b", ROOT, BOB), ("c", BOB, ROOT)] {
        let run = host.tasklock("--name").arg(name);
        let holder = Job::start(run.clone().under(as_user(first_user)));
        let second = run.arg("true").under(as_user(second_user));

        second.clone().run().expect_code(75).expect_in_stderr("pid");
        holder.succeed();
        second.run().expect_code(0).expect_silent();
    }

    // Each of the three locks has two files, and the directory has a marker of its last cleanup.
    let files = host.locks.path().read_dir().unwrap();
    let modes: Vec<u32> = files
        .map(|file| file.unwrap().metadata().unwrap().mode() & 0o777)
        .collect();
    assert_eq!(modes, [0o666; 7]);
}

#[test]
fn lock_files_get_the_sticky_bit_so_that_systemd_does_not_delete_them() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);

    // flock(1) and earlier versions create the files without the bit.
    for file in ["old.lock", "old.tasklock"] {
        host.locks.write(file, "");
    }

    for name in ["old", "new"] {
        expect_run_succeeds(&host, name);

        for file in [format!("{name}.lock"), format!("{name}.tasklock")] {
            let mode = host.locks.file(&file).metadata().unwrap().mode();
            assert_eq!(
                mode & 0o1000,
                0o1000,
                "{file}: without the sticky bit, it is deleted"
            );
        }
    }
}

#[rstest]
#[case::stranger_stops_root(ROOT, ROOT, BOB, false)]
#[case::stranger_stops_user(ROOT, ANN, BOB, false)]
#[case::same_user(ROOT, ANN, ANN, true)]
#[case::root(ROOT, ANN, ROOT, true)]
#[case::directory_owner(BOB, ROOT, BOB, true)]
fn only_its_user_root_and_the_directory_owner_can_stop_a_run(
    #[case] directory_owner: u32,
    #[case] running_user: u32,
    #[case] stopping_user: u32,
    #[case] may_stop: bool,
) {
    needs!(HiddenProcesses, Root, Namespaces);
    let host = host_with_lock_directory(directory_owner, 0o1777);
    // The holder runs in a container, so its recorded pid belongs to another process out here.
    let in_container = pid_one().into_iter().chain(as_user(running_user));
    let holder = Job::start(host.tasklock("--name job").under(in_container));
    let status = host.tasklock("status job").run();
    status.expect_code(75).expect_not_printed("killed");
    let state_before = host.locks.read("job.tasklock");
    let as_stopping_user = |args| host.tasklock(args).under(as_user(stopping_user)).run();

    let unlock = as_stopping_user("unlock --json job");

    if may_stop {
        unlock.expect_code(0);
        holder
            .wait()
            .expect_code(79)
            .expect_in_stderr("asked this run to stop");
    } else {
        unlock
            .expect_code(77)
            .expect_in_stderr(": only its own user, root, and the owner");
        assert_eq!(unlock.stderr.lines().count(), 1, "{unlock}");
        as_stopping_user("unlock --force job").expect_code(77);
        assert_eq!(host.locks.read("job.tasklock"), state_before);
        holder.succeed().expect_silent();
    }
}

#[test]
fn the_user_of_a_rootless_container_can_stop_its_runs() {
    needs!(HiddenProcesses, Root, Namespaces, RootlessContainers);
    let host = Host::new(LockFiles);
    chmod(host.locks.path(), 0o1777);
    let user = as_user(BOB).into_iter();
    let container = [
        "unshare",
        "--map-root-user",
        "--pid",
        "--fork",
        "--kill-child",
    ];
    let container = user.chain(container.map(str::to_owned));
    let holder = Job::start(host.tasklock("--name job").under(container));

    let unlock = || host.tasklock("unlock job");
    unlock().under(as_user(ANN)).run().expect_code(77);
    unlock().under(as_user(BOB)).run().expect_code(0);
    holder.wait().expect_code(79);
}

#[test]
fn another_user_cannot_stop_a_run_of_root_by_tampering_with_its_files() {
    needs!(LinuxHost, Root);
    let host = Host::new(LockFiles);
    chmod(host.locks.path(), 0o1777);
    let shell_as_bob = |script: &str| {
        let shell = host.shell(script).directory(host.locks.path());
        shell.under(as_user(BOB)).run()
    };
    shell_as_bob("touch job.lock").expect_code(0);
    let mut holder = host.client("holder");
    holder.acquire();

    // Bob replaces the lock file, and forges stop requests in root's name and in his own.
    shell_as_bob("touch new; mv -f new job.lock").expect_code(0);
    let forge = |uid| format!("ln -s '{} x' job.stop.0.{uid}", holder.claim.holder.id);
    for uid in [ROOT, BOB] {
        shell_as_bob(&forge(uid)).expect_code(0);
    }
    holder.renew();

    // A hard link to root's state file makes the replacement look as if root had created it.
    shell_as_bob("rm job.lock; ln job.tasklock job.lock").expect_code(0);
    holder.renew();
}

#[test]
fn what_others_write_into_the_state_file_does_not_stop_a_run() {
    let host = Host::new(LockFiles);
    let mut run = host.client("run");
    run.acquire();
    let forged =
        "{\"name\":\"job\",\"slots\":{\"0\":{\"fence\":\"9999999999999999999\",\"stop\":\"x\"}}}\n";

    for content in [forged, "broken"] {
        host.locks.write("job.tasklock", content);
        run.renew();
    }

    host.locks.write("job.tasklock", forged);
    run.finish(SUCCEEDED);
}

#[test]
fn a_huge_sparse_state_file_is_listed_within_a_gigabyte_of_memory() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let state = "\n{\"name\":\"job\",\"limit\":4294967295}\n";
    for offset in [0, 1 << 40] {
        let file = File::create(host.locks.file("job.tasklock")).unwrap();
        file.write_all_at(state.as_bytes(), offset).unwrap();

        let list = host.tasklock("list").under(["prlimit", "--as=1000000000"]);
        list.run().expect_code(0);
    }
}

/// Counts how often the threads of a process have gone to sleep. Threads that have exited don't count.
fn count_context_switches(pid: i32) -> u32 {
    let count_of = |thread: fs::DirEntry| -> Option<u32> {
        let status = fs::read_to_string(thread.path().join("status")).ok()?;
        let count = status
            .lines()
            .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?;
        count.trim().parse().ok()
    };
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else {
        return 0;
    };
    threads.flatten().filter_map(count_of).sum()
}

/// Otherwise, hundreds of runs that start together keep each other from starting.
#[test]
fn a_run_that_waits_for_the_state_file_rarely_wakes() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    expect_run_succeeds(&host, "job");
    let state = File::open(host.locks.file("job.tasklock")).unwrap();
    state.lock().unwrap();

    let run = host.tasklock("--name job --store-timeout 1s true");
    let mut run = run.start();
    let mut wakes = 0;
    wait_until!({
        wakes = wakes.max(count_context_switches(run.pid()));
        !run.is_running()
    });

    run.wait()
        .expect_code(69)
        .expect_in_stderr("another process keeps");
    assert!(wakes < 300, "{wakes}");
}

#[test]
fn trailing_zeros_from_a_host_crash_do_not_hide_the_state() {
    let host = Host::new(LockFiles);
    let run = || host.tasklock("--name job --once-key v1 echo ran").run();
    run().expect_exact_stdout("ran\n");

    // Extending a file pads it with zeros.
    for size in [5000, 100 << 20] {
        let state = File::options()
            .write(true)
            .open(host.locks.file("job.tasklock"))
            .unwrap();
        state.set_len(size).unwrap();
        run().expect_code(75).expect_in_stderr("is done");
    }
}

/// The candidates for a user's default lock directory, which are deleted when this is dropped.
struct DefaultDirectories([PathBuf; 2]);

impl Drop for DefaultDirectories {
    fn drop(&mut self) {
        for path in &self.0 {
            let _ = fs::remove_dir_all(path);
        }
    }
}

#[test]
fn locks_work_on_network_shares_and_without_links() {
    needs!(FileSystemTypes, LinuxHost);
    let host = Host::new(LockFiles);
    // This wrapper makes the file system behave like a network share.
    let share = host.work.compile("share");
    let on_share = |args| host.tasklock(args).under([&share]);

    let holder = Job::start(on_share("--name job"));
    let second = on_share("--name job true").run();
    second.expect_code(75).expect_in_stderr("is held by");

    let unlock = on_share("unlock job").run();
    unlock
        .expect_code(77)
        .expect_in_stderr("does not support symbolic links");

    let waiter = on_share("--name job --wait 1m true").start_waiting();
    holder.succeed();
    waiter.wait().expect_code(0);

    let history = on_share("history").run();
    assert_eq!(history.stdout.matches(" ok ").count(), 2, "{history}");
    on_share("doctor")
        .run()
        .expect_in_stdout("is on a network file system");
}

#[test]
fn the_man_page_names_the_default_directories() {
    let page = fs::read_to_string("man/tasklock.1").unwrap();

    assert!(page.contains("/run/lock/tasklock\\-UID"));
    assert!(page.contains("\\fI/tmp\\fR for everyone else."));
}

#[test]
fn the_default_directory_is_created_private_and_refused_once_it_is_not() {
    needs!(LinuxHost, Root);
    let unused_uid = 1_000_000_000 + std::process::id();
    let candidates = ["/run/lock", "/tmp"]
        .map(|parent| PathBuf::from(format!("{parent}/tasklock-{unused_uid}")));
    let _cleanup = DefaultDirectories(candidates.clone());
    let [in_run_lock, in_tmp] = &candidates;
    let is_world_writable =
        fs::metadata("/run/lock").is_ok_and(|parent| parent.mode() & 0o003 == 0o003);
    let (directory, other) = if is_world_writable {
        (in_run_lock, in_tmp)
    } else {
        (in_tmp, in_run_lock)
    };
    let host = Host::with_url("local:");
    let run = || {
        host.tasklock("--name job true")
            .under(as_user(unused_uid))
            .run()
    };

    run().expect_code(0).expect_silent();
    let created = directory.metadata().unwrap();
    assert_eq!(created.uid(), unused_uid);
    assert_eq!(created.mode() & 0o777, 0o700);
    assert!(!other.exists());

    chmod(directory, 0o777);
    run()
        .expect_code(78)
        .expect_in_stderr("others can write to it");

    // The test runs as root, so the new directory belongs to root.
    fs::remove_dir_all(directory).unwrap();
    fs::create_dir(directory).unwrap();
    run()
        .expect_code(78)
        .expect_in_stderr("belongs to another user");
}

/// A file system of 64 KiB (16 pages) on a host's lock directory, which is unmounted when dropped.
struct SmallDisk<'a>(&'a Scratch);

impl SmallDisk<'_> {
    /// Mounts the disk, and records a success of the lock `once` with `--once-key v1` on it.
    fn mount(host: &Host) -> SmallDisk<'_> {
        let mount = host
            .command("mount")
            .args(["-t", "tmpfs", "-o", "size=64k", "tmpfs"]);
        mount.arg(host.locks.path()).run().expect_code(0);
        let disk = SmallDisk(&host.locks);

        host.tasklock("--name once --once-key v1 true")
            .run()
            .expect_code(0);
        disk
    }

    fn fill(&self) {
        let file = File::options()
            .create(true)
            .append(true)
            .open(self.0.file("filler"));
        file.unwrap().write_all(&vec![0; 65 * 1024]).unwrap_err();
    }
}

impl Drop for SmallDisk<'_> {
    fn drop(&mut self) {
        let _ = Command::new("umount")
            .arg("--lazy")
            .arg(self.0.path())
            .status();
    }
}

#[test]
fn on_a_full_disk_known_locks_still_work_and_new_ones_are_refused() {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let disk = SmallDisk::mount(&host);
    disk.fill();

    let new = host.tasklock("--name new --store-timeout 1s");
    let run = new.sh("echo ran").run();
    run.expect_code(69)
        .expect_exact_stdout("")
        .expect_in_stderr("new.tasklock: no space left on device");
    let doctor = host.tasklock("doctor").run();
    doctor
        .expect_code(1)
        .expect_in_stdout("no space is left in ");

    // The lock "once" has run before the disk was full, and its states fit into the page that it has.
    for _ in 0..20 {
        expect_run_succeeds(&host, "once");
    }
}

#[test]
fn a_full_disk_costs_only_the_oldest_locks_their_records() {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let _disk = SmallDisk::mount(&host);
    let job = Job::start(host.tasklock("--name held"));

    // Each state file takes a page, and the disk has 16.
    let mut deleted = Vec::new();
    for number in 0..20 {
        let run = host.tasklock(&format!("--name job-{number} -q"));
        let finished = run.arg("true").run();
        finished.expect_code(0);

        // A run that has warned also reports its job's result.
        let lines = finished
            .stderr
            .lines()
            .filter(|line| !line.contains(" succeeded after "));
        deleted.extend(lines.map(str::to_owned));
    }

    for (number, line) in deleted.iter().enumerate() {
        let name = format!(": deleted the history of \"job-{number}\", including the last ");
        assert!(line.contains(&name), "{deleted:?}");
    }
    assert!((5..10).contains(&deleted.len()), "{deleted:?}");

    // doctor's test lock deletes nothing.
    let files = || fs::read_dir(host.locks.path()).unwrap().count();
    let before = files();
    let doctor = host.tasklock("doctor").run();
    doctor
        .expect_code(1)
        .expect_in_stdout("no space is left in ");
    assert_eq!(files(), before);

    // The disk's oldest lock was spared because of its --once-key, and so was the held lock.
    let done = host.tasklock("--name once --once-key v1");
    done.sh("echo ran")
        .run()
        .expect_code(75)
        .expect_exact_stdout("");

    expect_run_skipped(&host, "held", "is held by");
    job.succeed();
    assert!(
        host.locks.file("job-0.lock").exists(),
        "flock(1) may wait for it"
    );
}

#[test]
fn on_a_full_disk_long_histories_are_shortened_first() {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let disk = SmallDisk::mount(&host);
    for name in ["short", "long"] {
        expect_run_succeeds(&host, name);
    }

    // Repeating the state file gives the lock a history of 40 runs.
    let run = host.locks.read("long.tasklock");
    host.locks.write("long.tasklock", run.repeat(40));
    disk.fill();

    let new = host.tasklock("--name new true").run();
    new.expect_code(0).expect_in_stderr("no space is left in ");
    assert!(
        new.stderr.ends_with(": shortened older histories\n"),
        "{new}"
    );

    for (name, runs) in [("short", 1), ("long", 10), ("new", 1)] {
        assert_eq!(history_length(&host, name), runs, "{name}");
    }
}

#[test]
fn state_files_last_100_days_or_as_long_as_a_once_option_or_a_holder_needs_them() {
    let host = Host::new(LockFiles);
    for args in [
        "--name plain true",
        "--name once-per --once-per 1d true",
        "--name once-since --once-since 00:00 true",
        "--name once-key --once-key v1 true",
        "--name recent true",
    ] {
        host.tasklock(args).run().expect_code(0);
    }
    let job = Job::start(host.tasklock("--name held"));
    let aging = ["plain", "once-per", "once-since", "once-key", "held"];
    let state_file = |name| host.locks.file(&format!("{name}.tasklock"));

    for (days, deleted) in [
        (99, &[][..]),
        (101, &["plain"]),
        (401, &["plain", "once-per", "once-since"]),
    ] {
        for path in aging.map(state_file).iter().filter(|path| path.exists()) {
            set_age_in_days(path, days);
        }

        // A run cleans up if this marker is more than a day old.
        set_age_in_days(&host.locks.file(".tasklock-cleaned"), days);
        expect_run_succeeds(&host, &format!("cleaner-{days}"));

        for name in aging.into_iter().chain(["recent"]) {
            let is_kept = !deleted.contains(&name);
            assert_eq!(state_file(name).exists(), is_kept, "{name}, {days} days");
            assert!(host.locks.file(&format!("{name}.lock")).exists(), "{name}");
        }
    }
    job.succeed();
}

#[test]
fn a_file_size_limit_costs_no_other_lock_its_history() {
    let host = Host::new(LockFiles);
    expect_run_succeeds(&host, "other");

    let limited = host
        .shell("ulimit -f 0; exec tasklock --name job true")
        .run();

    assert_ne!(limited.code, Some(0), "{limited}");
    assert!(host.locks.file("other.tasklock").exists());
}

#[test]
fn the_output_of_a_lock_that_is_named_like_a_directory_is_saved() {
    let host = Host::new(LockFiles);
    for name in [".", ".."] {
        let run = host.tasklock("--name").arg(name).arg("--record-output");
        run.sh("echo broken >&2; exit 3").run().expect_code(3);

        let logs = host.tasklock(&format!("logs {name}")).run();
        logs.expect_code(0).expect_in_stdout("broken");
    }
}

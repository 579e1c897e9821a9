//! Lock files: together with flock(1), with other users, after crashes, and on a full disk.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, chown, symlink};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use nix::sys::signal::Signal;
use tasklock::config::url::TlsFiles;

use crate::docs::text;
use crate::support::process::{alive, freeze, pid_one, send, thaw, wait_for_end};
use crate::support::rights::needs;
use crate::support::store::{Client, PREFIX, SUCCEEDED, location};
use crate::support::{Cmd, Job, Running, Scratch, wait_until};

mod lost_files;
mod making_room;
#[cfg(target_os = "linux")] // inotify
mod opened_files;
mod queue;
mod release;
mod unreadable;
mod users;

fn url(locks: &Scratch) -> String {
    format!("local:{}", locks.path().display())
}

fn subcommand(locks: &Scratch, args: &str) -> Cmd {
    Cmd::tasklock().args(args.split(' ')).url(&url(locks))
}

#[track_caller]
fn start_waiting(run: Cmd) -> Running {
    let mut waiter = run.start();
    waiter.wait_for_stderr("waiting for");
    waiter
}

#[track_caller]
fn expect_free(locks: &Scratch, name: &str) {
    Cmd::lock(name, &url(locks))
        .sh("true")
        .run()
        .expect_code(0)
        .expect_silent();
}

#[track_caller]
fn expect_held(locks: &Scratch, name: &str, by: &str) {
    Cmd::lock(name, &url(locks))
        .sh("true")
        .run()
        .expect_code(75)
        .expect_in_stderr(by);
}

#[test]
fn a_run_that_is_asked_to_stop_looks_at_once() {
    let locks = Scratch::new();
    for (flags, how) in [
        (&[][..], "--json"),
        (&["--slots", "2"], "--json"),
        (&[], "--force"),
    ] {
        // Otherwise, it looks after a second. On a busy machine, one attempt may take as long.
        wait_until!({
            let job = Job::start(Cmd::lock("job", &url(&locks)).args(flags));
            let start = Instant::now();
            Cmd::tasklock()
                .args(["unlock", how, "job"])
                .url(&url(&locks))
                .run()
                .expect_code(0);
            job.wait().expect_code(79);
            start.elapsed() < Duration::from_millis(500)
        });
    }
}

#[test]
fn a_suspended_job_is_not_resumed_to_stop_it() {
    let locks = Scratch::new();
    let job = Job::start(Cmd::lock("job", &url(&locks)));
    let pid = job.running.pid();
    freeze(pid);
    let mut unlock = Cmd::tasklock()
        .args(["unlock", "job"])
        .url(&url(&locks))
        .start();
    unlock.wait_for_stderr("waiting until \"job\" is released");
    assert!(unlock.is_running());
    thaw(pid);
    unlock.wait().expect_code(0);
    job.wait().expect_code(79);
}

#[test]
fn a_job_that_cleans_up_after_a_request_to_stop_still_holds_its_lock() {
    let locks = Scratch::new();
    let mut end = locks.gate("end");
    let script = format!(
        "trap 'echo stopped; read code <{}; exit 3' TERM; echo ready; while :; do sleep 0.02; done",
        end.path().display()
    );
    let mut job = Cmd::lock("job", &url(&locks)).sh(&script).start();
    wait_until!(job.stdout().contains("ready"));
    let ask = |words: &str| {
        Cmd::tasklock()
            .args(words.split(' '))
            .url(&url(&locks))
            .run()
    };
    ask("unlock --no-wait job").expect_code(0);
    wait_until!(job.stdout().contains("stopped"));
    for words in ["status job", "list", "unlock --wait 0 job"] {
        let shown = ask(words);
        assert!(
            !(shown.stdout.clone() + &shown.stderr).contains("killed"),
            "{shown}"
        );
    }
    assert!(job.is_running());
    end.send("0");
    job.wait().expect_code(79);
}

#[test]
fn a_run_and_flock_exclude_each_other() {
    let locks = Scratch::new();
    for (name, file) in [
        ("nightly backup.v2", "nightly backup.v2.lock"),
        ("a/b%", "a%2Fb%25.lock"),
    ] {
        let tasklock = Cmd::lock(name, &url(&locks));
        let flock = |option| {
            Cmd::new("flock")
                .arg(option)
                .arg(locks.file(file))
                .arg("-c")
        };

        let holder = Job::start(tasklock.clone());
        flock("-n").arg("true").run().expect_code(1);
        let waiting = flock("-x").arg("true").start();
        holder.succeed().expect_silent();
        waiting.wait().expect_code(0);

        let holder = Job::start(Cmd::new("flock").arg(locks.file(file)));
        expect_held(&locks, name, "is held by a program other than tasklock");
        let mut waiting = tasklock.args(["--wait", "1m"]).sh("true").start();
        waiting.wait_for_stderr("waiting for");
        holder.succeed();
        waiting.wait().expect_code(0);
    }
}

#[test]
fn a_killed_run_whose_command_goes_on_keeps_its_lock_until_the_last_process_is_gone() {
    let (locks, scratch) = (Scratch::new(), Scratch::new());
    let run = Cmd::lock("job", &url(&locks)).directory(scratch.path());
    let run = run.args(["--on-lost", "continue"]);
    let run = run
        .sh("sh -c 'echo $$ > pid; exec sleep 1000'; true")
        .start();
    let survivor = scratch.wait_for_pid("pid");
    let tasklock = run.pid();
    run.signal(Signal::SIGKILL);
    let _killed = run.wait();
    expect_held(&locks, "job", &format!("pid {tasklock} (/bin/sh)"));
    expect_held(
        &locks,
        "job",
        "; that run was killed, but its leftover processes",
    );
    let subcommand = |words: &str| {
        Cmd::tasklock()
            .args(words.split(' '))
            .url(&url(&locks))
            .run()
    };
    assert!(
        subcommand("status job")
            .stdout
            .contains("that run was killed")
    );
    assert!(subcommand("list").stdout.contains("job   killed"));
    assert!(subcommand("list --json").stdout.contains("\"killed\":true"));
    subcommand("unlock job")
        .expect_code(75)
        .expect_in_stderr("kill them yourself, or free the lock");
    assert!(alive(survivor));
    send(survivor, Signal::SIGKILL);
    wait_for_end(survivor);
    expect_free(&locks, "job");
}

#[test]
fn a_run_takes_its_lock_back_when_someone_deletes_the_files() {
    let locks = Scratch::new();
    let mut holder = Job::start(Cmd::lock("job", &url(&locks)));
    for file in ["job.lock", "job.tasklock"] {
        fs::remove_file(locks.file(file)).unwrap();
    }
    holder
        .running
        .wait_for_stderr("tasklock: the lock file of \"job\" had been deleted; no other run");
    expect_held(&locks, "job", "is held by");
    holder.succeed();
    expect_free(&locks, "job");
}

#[test]
fn a_broken_state_is_reported_and_nothing_is_run() {
    let locks = Scratch::new();
    for broken in [
        "x",
        "{\n  \"name\": \"job\"\n}\n",
        "{\"name\":\"job\"}\nx\n",
    ] {
        let path = locks.write("job.tasklock", broken);
        let run = Cmd::lock("job", &url(&locks)).sh("echo ran").run();
        run.expect_code(78).expect_exact_stdout("");
        run.expect_in_stderr(&format!(
            "{} is corrupt: fix its last line, or",
            path.display()
        ));
        assert_eq!(locks.read("job.tasklock"), broken);
    }
    expect_free(&locks, "other");
    let list = Cmd::tasklock().arg("list").url(&url(&locks)).run();
    list.expect_code(0)
        .expect_in_stderr("job.tasklock is corrupt");
    assert!(list.stdout.contains("other"), "{list}");
    fs::remove_file(locks.file("job.tasklock")).unwrap();
    expect_free(&locks, "job");
}

#[test]
fn a_symbolic_link_is_refused_and_named() {
    for (file, target) in [("job.lock", "elsewhere"), ("job.tasklock", "missing")] {
        let locks = Scratch::new();
        locks.write("elsewhere", "");
        symlink(target, locks.file(file)).unwrap();
        let run = Cmd::lock("job", &url(&locks)).sh("echo ran").run();
        run.expect_code(78).expect_exact_stdout("");
        run.expect_in_stderr(&format!(
            "{} is a symbolic link: delete it",
            locks.file(file).display()
        ));
    }
}

#[test]
fn files_of_applications_are_neither_changed_nor_listed() {
    let locks = Scratch::new();
    let file = "{\"name\":\"myapp\"}";
    for name in ["package.json", "data.json"] {
        locks.write(name, file);
    }
    expect_free(&locks, "package");
    assert_eq!(locks.read("package.json"), file);
    let list = Cmd::tasklock().arg("list").url(&url(&locks)).run();
    list.expect_code(0).expect_silent();
    assert!(
        list.stdout.contains("package") && !list.stdout.contains("data"),
        "{list}"
    );
}

#[test]
fn a_directory_that_does_not_exist_is_an_error() {
    let run = Cmd::lock("job", "local:/nonexistent/locks")
        .sh("echo ran")
        .run();
    run.expect_code(78).expect_exact_stdout("");
    run.expect_in_stderr(
        "cannot use the lock directory /nonexistent/locks: no such file or directory",
    );
}

fn as_user(uid: u32) -> [String; 4] {
    // support/sandbox.rs explains why `nobody` gets another group.
    let gid = if uid == 65534 { 65530 } else { uid };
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
    let locks = Scratch::new();
    fs::set_permissions(locks.path(), Permissions::from_mode(0o1777)).unwrap();
    let run_as = |name, uid| Cmd::lock(name, &url(&locks)).under(as_user(uid));
    for (name, owner, other) in [("a", 65534, 65533), ("b", 0, 65534), ("c", 65534, 0)] {
        let holder = Job::start(run_as(name, owner));
        run_as(name, other)
            .sh("true")
            .run()
            .expect_code(75)
            .expect_in_stderr("pid");
        holder.succeed();
        run_as(name, other)
            .sh("true")
            .run()
            .expect_code(0)
            .expect_silent();
    }
    let all = locks
        .path()
        .read_dir()
        .unwrap()
        .map(|file| file.unwrap().metadata().unwrap());
    // Two for each lock, and one for all.
    assert_eq!(
        all.map(|file| file.mode() & 0o777).collect::<Vec<_>>(),
        [0o666; 7]
    );
}

#[test]
fn systemd_does_not_clean_up_lock_files() {
    needs!(LinuxHost);
    let locks = Scratch::new();
    // As flock(1) and earlier versions create them.
    for file in ["old.lock", "old.tasklock"] {
        locks.write(file, "");
    }
    for name in ["old", "new"] {
        expect_free(&locks, name);
        for file in [format!("{name}.lock"), format!("{name}.tasklock")] {
            let mode = locks.file(&file).metadata().unwrap().mode();
            assert_eq!(
                mode & 0o1000,
                0o1000,
                "{file}: without the sticky bit, it is deleted"
            );
        }
    }
}

#[test]
fn only_root_the_user_of_a_run_and_the_owner_of_the_directory_can_stop_it() {
    needs!(HiddenProcesses, Root, Namespaces);
    for (directory, user, asker, may_stop) in [
        (0, 0, 65534, false),
        (0, 65533, 65534, false),
        (0, 65533, 65533, true),
        (0, 65533, 0, true),
        (65534, 0, 65534, true),
    ] {
        let locks = Scratch::new();
        fs::set_permissions(locks.path(), Permissions::from_mode(0o1777)).unwrap();
        chown(locks.path(), Some(directory), None).unwrap();
        // In a container, where its pid is that of another process here.
        let in_container = pid_one().into_iter().chain(as_user(user));
        let holder = Job::start(Cmd::lock("job", &url(&locks)).under(in_container));
        let status = Cmd::tasklock()
            .args(["status", "job"])
            .url(&url(&locks))
            .run();
        assert!(!status.stdout.contains("killed"), "{status}");
        let state = locks.read("job.tasklock");
        let unlock = |how| {
            let unlock = Cmd::tasklock()
                .args(["unlock", how, "job"])
                .url(&url(&locks));
            unlock.under(as_user(asker)).run()
        };
        if !may_stop {
            unlock("--force").expect_code(77);
        }
        let unlock = unlock("--json");
        if may_stop {
            unlock.expect_code(0);
            holder
                .running
                .wait()
                .expect_code(79)
                .expect_in_stderr("asked this run to stop");
        } else {
            unlock
                .expect_code(77)
                .expect_in_stderr(": only its own user, root, and the owner");
            assert_eq!(
                (unlock.stderr.lines().count(), locks.read("job.tasklock")),
                (1, state)
            );
            holder.succeed().expect_silent();
        }
    }
}

#[test]
fn the_user_of_a_rootless_container_can_stop_its_runs() {
    needs!(HiddenProcesses, Root, Namespaces, RootlessContainers);
    let locks = Scratch::new();
    fs::set_permissions(locks.path(), Permissions::from_mode(0o1777)).unwrap();
    let user = as_user(65534).into_iter();
    let container = [
        "unshare",
        "--map-root-user",
        "--pid",
        "--fork",
        "--kill-child",
    ];
    let container = user.chain(container.map(str::to_owned));
    let holder = Job::start(Cmd::lock("job", &url(&locks)).under(container));
    let unlock = || Cmd::tasklock().args(["unlock", "job"]).url(&url(&locks));
    unlock().under(as_user(65533)).run().expect_code(77);
    unlock().under(as_user(65534)).run().expect_code(0);
    holder.wait().expect_code(79);
}

#[test]
fn another_user_cannot_end_a_run_of_root_through_its_files() {
    needs!(LinuxHost, Root);
    let locks = Scratch::new();
    fs::set_permissions(locks.path(), Permissions::from_mode(0o1777)).unwrap();
    let sh = |script: &str| {
        let sh = Cmd::new("sh").directory(locks.path()).args(["-c", script]);
        sh.under(as_user(65534)).run()
    };
    sh("touch job.lock").expect_code(0);
    let mut run = Client::new(&location(&url(&locks), &TlsFiles::default(), PREFIX), "a");
    run.acquire();
    sh("touch new; mv -f new job.lock").expect_code(0);
    let forge = |uid| format!("ln -s '{} x' job.stop.0.{uid}", run.claim.holder.id);
    for uid in [0, 65534] {
        sh(&forge(uid)).expect_code(0);
    }
    run.renew();
    // The state file belongs to root.
    sh("rm job.lock; ln job.tasklock job.lock").expect_code(0);
    run.renew();
}

#[test]
fn what_others_write_into_the_state_file_does_not_stop_a_run() {
    let locks = Scratch::new();
    let mut run = Client::new(&location(&url(&locks), &TlsFiles::default(), PREFIX), "a");
    run.acquire();
    let forged =
        "{\"name\":\"job\",\"slots\":{\"0\":{\"fence\":\"9999999999999999999\",\"stop\":\"x\"}}}\n";
    for content in [forged, "broken"] {
        locks.write("job.tasklock", content);
        run.renew();
    }
    locks.write("job.tasklock", forged);
    run.finish(SUCCEEDED);
}

#[test]
fn a_state_file_that_claims_to_be_large_does_not_fill_the_memory() {
    needs!(LinuxHost);
    let locks = Scratch::new();
    let state = "\n{\"name\":\"job\",\"limit\":4294967295}\n";
    for size in [0, 1 << 40] {
        let file = File::create(locks.file("job.tasklock")).unwrap();
        file.write_all_at(state.as_bytes(), size).unwrap();
        let list = Cmd::tasklock()
            .arg("list")
            .url(&url(&locks))
            .under(["prlimit", "--as=1000000000"]);
        list.run().expect_code(0);
    }
}

/// Otherwise, hundreds of runs that start together keep each other from starting.
#[test]
fn a_run_that_waits_for_the_state_file_rarely_wakes() {
    needs!(LinuxHost);
    let locks = Scratch::new();
    expect_free(&locks, "job");
    let state = File::open(locks.file("job.tasklock")).unwrap();
    state.lock().unwrap();
    let run = Cmd::lock("job", &url(&locks)).args(["--store-timeout", "1s", "true"]);
    let mut run = run.start();
    let wakes_of = |thread: fs::DirEntry| -> Option<u32> {
        let status = fs::read_to_string(thread.path().join("status")).ok()?;
        status
            .lines()
            .find_map(|it| it.strip_prefix("voluntary_ctxt_switches:"))?
            .trim()
            .parse()
            .ok()
    };
    let (threads, mut wakes) = (format!("/proc/{}/task", run.pid()), 0);
    wait_until!({
        let now = fs::read_dir(&threads)
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(wakes_of)
            .sum();
        wakes = wakes.max(now);
        !run.is_running()
    });
    run.wait()
        .expect_code(69)
        .expect_in_stderr("another process keeps");
    assert!(wakes < 300, "{wakes}");
}

#[test]
fn zeros_that_a_crash_has_left_behind_a_state_do_not_hide_it() {
    let locks = Scratch::new();
    let run = || {
        Cmd::lock("job", &url(&locks))
            .args(["--once-key", "v1"])
            .sh("echo ran")
            .run()
    };
    run().expect_exact_stdout("ran\n");
    for size in [5000, 100 << 20] {
        let state = File::options()
            .write(true)
            .open(locks.file("job.tasklock"))
            .unwrap();
        state.set_len(size).unwrap();
        run().expect_code(75).expect_in_stderr("is done");
    }
}

/// The directories that a user may have for its own locks.
struct OwnDirectories([PathBuf; 2]);

impl Drop for OwnDirectories {
    fn drop(&mut self) {
        for path in &self.0 {
            let _ = fs::remove_dir_all(path);
        }
    }
}

#[test]
fn locks_work_on_network_shares_and_without_links() {
    needs!(FileSystemTypes, LinuxHost);
    let (locks, tools) = (Scratch::new(), Scratch::new());
    let share = tools.compile("share");
    let run = || Cmd::lock("job", &url(&locks)).under([&share]);
    let subcommand = |word: &str| Cmd::tasklock().arg(word).url(&url(&locks)).under([&share]);

    let holder = Job::start(run());
    run()
        .arg("true")
        .run()
        .expect_code(75)
        .expect_in_stderr("is held by");
    subcommand("unlock")
        .arg("job")
        .run()
        .expect_code(77)
        .expect_in_stderr("does not support symbolic links");
    let mut waiter = run().args(["--wait", "1m", "true"]).start();
    waiter.wait_for_stderr("waiting for");
    holder.succeed();
    waiter.wait().expect_code(0);
    let history = subcommand("history").run();
    assert_eq!(history.stdout.matches(" ok ").count(), 2, "{history}");
    let doctor = subcommand("doctor").run();
    assert!(
        doctor.stdout.contains("is on a network file system"),
        "{doctor}"
    );
}

#[test]
fn a_user_has_a_directory_that_nobody_else_can_write_to() {
    needs!(LinuxHost, Root);
    let uid = 1_000_000_000 + std::process::id();
    let own = ["/run/lock", "/tmp"].map(|parent| PathBuf::from(format!("{parent}/tasklock-{uid}")));
    let page = text("man/tasklock.1");
    for documented in [
        "/run/lock/tasklock\\-UID",
        "\\fI/tmp\\fR for everyone else.",
    ] {
        assert!(page.contains(documented), "{documented}");
    }
    let may_write = fs::metadata("/run/lock").is_ok_and(|it| it.mode() & 0o003 == 0o003);
    let own = OwnDirectories(own);
    let run = || {
        Cmd::lock("job", "local:")
            .under(as_user(uid))
            .sh("true")
            .run()
    };
    run().expect_code(0).expect_silent();
    let mode = |path: &PathBuf| path.metadata().ok().map(|it| (it.uid(), it.mode() & 0o777));
    let created = Some((uid, 0o700));
    let expected = if may_write {
        [created, None]
    } else {
        [None, created]
    };
    assert_eq!(own.0.each_ref().map(mode), expected);

    for path in own.0.iter().filter(|path| path.exists()) {
        fs::set_permissions(path, Permissions::from_mode(0o777)).unwrap();
        run()
            .expect_code(78)
            .expect_in_stderr("others can write to it");
        fs::remove_dir_all(path).unwrap();
        fs::create_dir(path).unwrap();
        run()
            .expect_code(78)
            .expect_in_stderr("belongs to another user");
    }
}

/// A small disk that is full, and has state files for some locks.
struct FullDisk(Scratch);

impl FullDisk {
    fn new(locks: &[&str]) -> FullDisk {
        let disk = FullDisk(Scratch::new());
        let mount = ["-t", "tmpfs", "-o", "size=64k", "tmpfs"];
        assert!(
            Command::new("mount")
                .args(mount)
                .arg(disk.0.path())
                .status()
                .unwrap()
                .success()
        );
        for name in locks {
            let run = Cmd::lock(name, &url(&disk.0)).args(["--once-key", "v1"]);
            run.sh("true").run().expect_code(0);
        }
        fs::write(disk.0.file("rest"), [0; 64 * 1024]).unwrap_err();
        disk
    }
}

impl Drop for FullDisk {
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
    let disk = FullDisk::new(&["known"]);
    let new = Cmd::lock("new", &url(&disk.0)).args(["--store-timeout", "1s"]);
    let run = new.sh("echo ran").run();
    run.expect_code(69)
        .expect_exact_stdout("")
        .expect_in_stderr("new.tasklock: no space left on device");
    let doctor = Cmd::tasklock().arg("doctor").url(&url(&disk.0)).run();
    assert!(
        doctor
            .expect_code(1)
            .stdout
            .contains("no space is left in "),
        "{doctor}"
    );
    // These states fit into the page that the file already has.
    for _ in 0..20 {
        expect_free(&disk.0, "known");
    }
}

#[test]
fn a_full_disk_costs_only_the_oldest_locks_their_records() {
    needs!(Root, Namespaces);
    let disk = FullDisk::new(&["once"]);
    fs::remove_file(disk.0.file("rest")).unwrap();
    let job = Job::start(Cmd::lock("held", &url(&disk.0)));
    // Each state takes a page, and there are 16.
    let mut deleted = Vec::new();
    for number in 0..20 {
        let run = Cmd::lock(&format!("job-{number}"), &url(&disk.0)).arg("-q");
        let finished = run.arg("true").run();
        finished.expect_code(0);
        // After such a message, another one says how the job ended.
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
    // A rehearsal makes no room.
    let files = || fs::read_dir(disk.0.path()).unwrap().count();
    let before = files();
    let doctor = Cmd::tasklock().arg("doctor").url(&url(&disk.0)).run();
    assert!(
        doctor
            .expect_code(1)
            .stdout
            .contains("no space is left in "),
        "{doctor}"
    );
    assert_eq!(files(), before);
    let done = Cmd::lock("once", &url(&disk.0)).args(["--once-key", "v1"]);
    done.sh("echo ran")
        .run()
        .expect_code(75)
        .expect_exact_stdout("");
    expect_held(&disk.0, "held", "is held by");
    job.succeed();
    assert!(
        disk.0.file("job-0.lock").exists(),
        "flock(1) may wait for it"
    );
}

#[test]
fn on_a_full_disk_long_histories_are_shortened_first() {
    needs!(Root, Namespaces);
    let disk = FullDisk::new(&["once"]);
    let rest = disk.0.file("rest");
    fs::remove_file(&rest).unwrap();
    for name in ["short", "long"] {
        expect_free(&disk.0, name);
    }
    // The history of forty runs.
    let run = disk.0.read("long.tasklock");
    disk.0.write("long.tasklock", run.repeat(40));
    fs::write(&rest, [0; 64 * 1024]).unwrap_err();
    let new = Cmd::lock("new", &url(&disk.0)).arg("true").run();
    new.expect_code(0).expect_in_stderr("no space is left in ");
    assert!(
        new.stderr.ends_with(": shortened older histories\n"),
        "{new}"
    );
    let history = |name: &str| {
        let run = Cmd::tasklock()
            .args(["history", "--json", name])
            .url(&url(&disk.0))
            .run();
        let history: serde_json::Value = serde_json::from_str(&run.stdout).unwrap();
        history["runs"].as_array().unwrap().len()
    };
    assert_eq!(["short", "long", "new"].map(history), [1, 10, 1]);
}

#[test]
fn old_states_are_removed_unless_they_are_needed() {
    let locks = Scratch::new();
    let run = |name: &str, options: &[&str]| {
        Cmd::lock(name, &url(&locks))
            .args(options)
            .sh("true")
            .run()
            .expect_code(0);
    };
    run("plain", &[]);
    run("once-per", &["--once-per", "1d"]);
    run("once-since", &["--once-since", "00:00"]);
    run("once-key", &["--once-key", "v1"]);
    run("recent", &[]);
    let job = Job::start(Cmd::lock("held", &url(&locks)));
    for (days, new, left) in [
        (
            99,
            "a",
            &["plain", "once-per", "once-since", "once-key", "held"][..],
        ),
        (101, "b", &["once-per", "once-since", "once-key", "held"]),
        (401, "c", &["once-key", "held"]),
    ] {
        // Not more than once a day.
        run(&format!("before {new}"), &[]);
        let states = ["plain", "once-per", "once-since", "once-key", "held"];
        let states = states.map(|name| format!("{name}.tasklock"));
        for name in states
            .iter()
            .map(String::as_str)
            .chain([".tasklock-cleaned"])
        {
            if let Ok(file) = File::options().write(true).open(locks.file(name)) {
                let age = Duration::from_secs(days * 24 * 3600);
                file.set_modified(SystemTime::now() - age).unwrap();
            }
        }
        run(new, &[]);
        for name in [
            "plain",
            "once-per",
            "once-since",
            "once-key",
            "held",
            "recent",
        ] {
            let is_left = left.contains(&name) || name == "recent";
            let exists = |end| locks.file(&format!("{name}.{end}")).exists();
            assert_eq!(
                (exists("tasklock"), exists("lock")),
                (is_left, true),
                "{name} {days}"
            );
        }
    }
    job.succeed();
}

#[test]
fn a_file_size_limit_costs_no_other_lock_its_history() {
    let locks = Scratch::new();
    let run = |name: &str| Cmd::lock(name, &url(&locks)).arg("true");
    run("other").run().expect_code(0);
    run("job")
        .under(["sh", "-c", "ulimit -f 0; exec \"$@\"", "sh"])
        .run();
    assert!(locks.file("other.tasklock").exists());
}

#[test]
fn the_output_of_a_lock_that_is_named_like_a_directory_is_saved() {
    let locks = Scratch::new();
    for name in [".", ".."] {
        let run = Cmd::lock(name, &url(&locks)).arg("--record-output");
        run.sh("echo broken >&2; exit 3").run().expect_code(3);

        let logs = subcommand(&locks, &format!("logs {name}")).run();
        logs.expect_code(0).expect_in_stdout("broken");
    }
}

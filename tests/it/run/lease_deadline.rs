//! Guarantee 2: when the server is gone for good, the command and all of its descendants are dead
//! before another run can get the lock.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::thread;
use std::time::Duration;

use nix::libc;
use tasklock::sys::Tick;

use super::NAME;
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::rights::IS_LINUX;
use crate::support::script::REFRESH;
use crate::support::{Cmd, Running, Scratch, wait_until};

/// A command that ignores TERM, with descendants in other sessions, one of which forks all the
/// time. Each has descriptor 9 open. So a reader of `alive` sees its end when all of them are dead.
const TREE: &str = r#"
trap '' TERM INT HUP
exec 9> "$0"
sh -c 'sleep 1000; :' &
setsid sh -c 'sleep 1000 & sleep 1000; :' &
setsid sh -c 'setsid sh -c "while :; do sleep 0.02; done" & wait' &
while :; do sleep 1000; done
"#;
/// tasklock and the processes of [`TREE`].
const PROCESSES: usize = 9;

/// Starts a job whose server is lost after some refreshes. Returns for how long a process was seen
/// alive after the end of the lease, and how the run ended.
fn outlived(ttl: Duration, number: u32) -> (Duration, String) {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let scratch = Scratch::new();
    drop(scratch.gate("alive"));
    let alive = scratch.file("alive");
    let mut running = Cmd::lock(NAME, &proxy.url())
        .args(["--ttl", &format!("{}ms", ttl.as_millis())])
        .args(["--", "/bin/sh", "-c", TREE])
        .arg(&alive)
        .start();
    // Otherwise, this would block until a command opens it.
    let options = File::options()
        .read(true)
        .custom_flags(libc::O_NONBLOCK)
        .clone();
    let mut alive = options.open(&alive).unwrap();
    // On a busy machine, a short lease may be lost before everything has started.
    wait_until!(running.processes().len() >= PROCESSES || !running.is_running());
    let is_refresh = |words: &Vec<String>| words.contains(&REFRESH);
    let refreshes = || {
        proxy
            .requests()
            .iter()
            .filter(|words| is_refresh(words))
            .count()
    };
    wait_until!(refreshes() > number as usize % 3 || !running.is_running());
    thread::sleep(ttl / 36 * number); // at another moment between two refreshes
    match number % 3 {
        0 => server.freeze(),
        1 => proxy.set(Mode::BlackHole),
        // The lock is refreshed, but tasklock does not learn of it.
        _ => proxy.set(Mode::SwallowReplies),
    }
    let mut seen_alive = Tick::now();
    wait_until!({
        let now = Tick::now();
        let is_dead = matches!(alive.read(&mut [0]), Ok(0));
        seen_alive = if is_dead { seen_alive } else { now };
        is_dead
    });
    let lease_end = proxy.last_confirmed().unwrap() + ttl;
    let finished = running.wait();
    finished
        .expect_code(79)
        .expect_in_stderr("lost \"job\" after ");
    assert_eq!(finished.survivors(), [0; 0], "{finished}");
    (
        seen_alive.since(lease_end),
        format!("run {number}: {finished}"),
    )
}

/// Writes the time in seconds again and again.
const WITNESS: &str = if IS_LINUX {
    "while read now _ < /proc/uptime; do echo $now; sleep 0.05; done"
} else {
    "while date +%s.%N; do sleep 0.05; done"
};

/// The longest time in which the machine gave a witness no CPU.
fn longest_gap(witness: &Running) -> Duration {
    let text = witness.stdout();
    let times: Vec<f64> = text.lines().filter_map(|line| line.parse().ok()).collect();
    let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
    Duration::from_secs_f64(gaps.fold(0.0, f64::max))
}

#[test]
fn the_whole_tree_is_dead_before_the_lease_can_end() {
    for (ttl, count) in [(5, 6), (1, 3)] {
        let ttl = Duration::from_secs(ttl);
        // The guarantee holds as long as tasklock gets CPU time. Each witness has its own session,
        // as each job has: the kernel may share the CPU between sessions (sched_autogroup).
        let witness = |_| Cmd::new("/bin/sh").args(["-c", WITNESS]).start();
        let witnesses: Vec<Running> = (0..count).map(witness).collect();
        let (longest, run) = thread::scope(|scope| {
            let start = |number| scope.spawn(move || outlived(ttl, number));
            let runs: Vec<_> = (0..count).map(start).collect();
            runs.into_iter()
                .map(|run| run.join().unwrap())
                .max()
                .unwrap()
        });
        let gap = witnesses.iter().map(longest_gap).max().unwrap();
        assert!(
            longest <= gap,
            "ttl {ttl:?}: {longest:?} too late, with {gap:?} without CPU: {run}"
        );
    }
}

//! If the server is gone for good, the whole job is dead before another run can get the lock.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::thread;
use std::time::Duration;

use nix::libc;
use tasklock::sys::Tick;

use crate::support::proxy::{Mode, Proxy};
use crate::support::rights::IS_LINUX;
use crate::support::script::REFRESH;
use crate::support::{Cmd, Host, Redis, Running, wait_until};

/// A command that ignores SIGTERM and has descendants in other sessions, one of which keeps forking.
/// They all hold the FIFO `alive` open, so its reader sees EOF once the last process is dead.
const STUBBORN_JOB: &str = r#"
trap '' TERM INT HUP
exec 9>alive
sh -c 'sleep 1000; :' &
setsid sh -c 'sleep 1000 & sleep 1000; :' &
setsid sh -c 'setsid sh -c "while :; do sleep 0.02; done" & wait' &
while :; do sleep 1000; done
"#;
/// tasklock and the processes of [`STUBBORN_JOB`].
const PROCESSES: usize = 9;

/// Starts a stubborn job, cuts it off from its server, and expects that it loses the lock. Returns for
/// how long a process was seen alive after the lease had expired, and the run's output.
///
/// `variant` selects the kind of outage and the moment at which it begins.
fn time_alive_after_expiry(ttl: Duration, variant: u32) -> (Duration, String) {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    drop(host.work.gate("alive")); // Only the job may have this FIFO open for writing.
    let run = host.tasklock(&format!("--name job --ttl {}ms", ttl.as_millis()));
    let mut run = run.url(&proxy.url()).sh(STUBBORN_JOB).start();
    let mut alive = File::options()
        .read(true)
        .custom_flags(libc::O_NONBLOCK)
        .open(host.work.file("alive"))
        .unwrap();

    // On a busy machine, a short lease may be lost before everything has started.
    wait_until!(run.processes().len() >= PROCESSES || !run.is_running());
    let renewals = || {
        proxy
            .requests()
            .iter()
            .filter(|args| args.contains(&REFRESH))
            .count()
    };
    wait_until!(renewals() > variant as usize % 3 || !run.is_running());

    let renewal_interval = ttl / 6;
    thread::sleep(renewal_interval * variant / 6);
    match variant % 3 {
        0 => host.redis().freeze(),
        1 => proxy.set(Mode::BlackHole),
        // The lease is renewed, but tasklock doesn't learn that.
        _ => proxy.set(Mode::SwallowReplies),
    }

    let mut last_seen_alive = Tick::now();
    wait_until!({
        let now = Tick::now();
        let is_dead = matches!(alive.read(&mut [0]), Ok(0));
        if !is_dead {
            last_seen_alive = now;
        }
        is_dead
    });
    let expiry = proxy.last_confirmed().unwrap() + ttl;

    let finished = run.wait();
    finished
        .expect_code(79)
        .expect_in_stderr("lost \"job\" after ");
    assert!(finished.survivors().is_empty());
    (
        last_seen_alive.since(expiry),
        format!("variant {variant}: {finished}"),
    )
}

/// Writes the time in seconds again and again.
const HEARTBEAT: &str = if IS_LINUX {
    "while read now _ < /proc/uptime; do echo $now; sleep 0.05; done"
} else {
    "while date +%s.%N; do sleep 0.05; done"
};

/// The longest time in which the machine gave a heartbeat no CPU.
fn longest_stall(heartbeat: &Running) -> Duration {
    let text = heartbeat.stdout();
    let times: Vec<f64> = text.lines().filter_map(|line| line.parse().ok()).collect();
    let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
    Duration::from_secs_f64(gaps.fold(0.0, f64::max))
}

#[test]
#[ignore = "slow"]
fn every_process_of_a_job_is_dead_before_its_lease_expires_in_an_outage() {
    for (ttl, jobs) in [(Duration::from_secs(5), 6), (Duration::from_secs(1), 3)] {
        // The guarantee only holds while tasklock gets CPU time, so measure how long the machine stalls.
        // There is one heartbeat for each job, because Linux may schedule each session separately.
        let start_heartbeat = |_| Cmd::new("/bin/sh").args(["-c", HEARTBEAT]).start();
        let heartbeats = Vec::from_iter((0..jobs).map(start_heartbeat));

        // Each job loses its server in another way or at another moment.
        let (worst_overrun, output) = thread::scope(|scope| {
            let start_job = |variant| scope.spawn(move || time_alive_after_expiry(ttl, variant));
            let threads = Vec::from_iter((0..jobs).map(start_job));
            threads
                .into_iter()
                .map(|job| job.join().unwrap())
                .max()
                .unwrap()
        });

        let stall = heartbeats.iter().map(longest_stall).max().unwrap();
        assert!(
            worst_overrun <= stall,
            "ttl {ttl:?}: {worst_overrun:?} too late, with {stall:?} without CPU: {output}"
        );
    }
}

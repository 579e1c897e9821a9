//! Injects random faults into many concurrent runs and their store.
//!
//! Two commands must never share a slot, fences must grow, exit codes must be right, and no process or lock
//! may be left behind.
//!
//! The tests do this for a few seconds. `tests/release-checks torture` does it for longer.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rstest::rstest;
use tasklock::sys::Tick;

use self::runs::TorturedRun;
use self::store::TorturedStore;
use crate::support::rng::Rng;
use crate::support::store::{open, status};
use crate::support::{Cmd, PATIENCE, Scratch, process, some_within, wait_until};

mod runs;
mod store;

const NAMES: [&str; 12] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];
/// The lock with several slots.
const SLOTTED: &str = "a";
/// The number of concurrent runs.
const CLIENTS: u64 = 32;
const TTL_MAX: Duration = Duration::from_secs(4);
/// The time from SIGKILL until a lease expires. A run that gets no CPU time for longer may miss the deadline.
const MARGIN: Duration = Duration::from_millis(100);

/// What the threads of a round share.
struct Round {
    store: TorturedStore,
    scratch: Scratch,
    runs: Mutex<Vec<TorturedRun>>,
    is_over: AtomicBool,
    grants: AtomicUsize,
    skips: AtomicUsize,
    /// How often each fault was injected.
    faults: Mutex<BTreeMap<&'static str, usize>>,
    /// When the machine gave this process no CPU time, and for how long.
    gaps: Mutex<Vec<(Tick, Duration)>>,
    breaches: Mutex<Vec<String>>,
}

/// Runs jobs and injects faults for `length`, and returns a description of each broken promise.
fn inject_faults(store: TorturedStore, seed: u64, length: Duration) -> Vec<String> {
    let name = store.name();
    let round = Round {
        store,
        scratch: Scratch::new(),
        runs: Mutex::default(),
        is_over: AtomicBool::new(false),
        grants: AtomicUsize::new(0),
        skips: AtomicUsize::new(0),
        faults: Mutex::default(),
        gaps: Mutex::default(),
        breaches: Mutex::default(),
    };

    thread::scope(|scope| {
        scope.spawn(|| round.watch_cpu());
        for client in 0..CLIENTS {
            let round = &round;
            scope.spawn(move || round.run_jobs(Rng::new(seed, client)));
        }
        let harm_runs = scope.spawn(|| round.harm_runs(Rng::new(seed, 1000)));
        let harm_store = scope.spawn(|| round.harm_store(Rng::new(seed, 2000)));
        thread::sleep(length);
        // On a busy machine, the first failover can outlast a short round. Don't panic here if no
        // job ever starts, because the other threads only exit once the round is over.
        some_within(PATIENCE, || round.has_job_and_fault().then_some(()));
        round.is_over.store(true, Ordering::Relaxed);
        harm_runs.join().unwrap();
        harm_store.join().unwrap();
    });

    round.check_slots();
    round.check_leftovers();

    let has_job_and_fault = round.has_job_and_fault();
    let grants = round.grants.into_inner();
    let skips = round.skips.into_inner();
    let faults = round.faults.into_inner().unwrap();
    println!("{name}, seed {seed}: {grants} grants, {skips} skipped runs, {faults:?}");

    let mut breaches = round.breaches.into_inner().unwrap();
    if !has_job_and_fault {
        breaches.push("the round had no job or no fault, so it shows nothing".to_owned());
    }
    if !breaches.is_empty() {
        print!("{}", round.store.server_logs());
    }
    breaches
}

impl Round {
    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    fn has_job_and_fault(&self) -> bool {
        self.grants.load(Ordering::Relaxed) > 0 && !self.faults.lock().unwrap().is_empty()
    }

    fn report_breach(&self, text: String) {
        self.breaches.lock().unwrap().push(text);
    }

    fn count_fault(&self, fault: &'static str) {
        *self.faults.lock().unwrap().entry(fault).or_default() += 1;
    }

    /// Records the moments in which the machine was too busy to run this process.
    fn watch_cpu(&self) {
        const PAUSE: Duration = Duration::from_millis(10);
        let mut last = Instant::now();
        while !self.is_over() {
            thread::sleep(PAUSE);
            let gap = last.elapsed() - PAUSE;
            last = Instant::now();
            if gap > MARGIN {
                self.gaps.lock().unwrap().push((Tick::now(), gap));
            }
        }
    }

    /// Reports the overlaps and stale fences that `job.sh` has noticed, except those that no lock can prevent.
    fn check_slots(&self) {
        let runs = self.runs.lock().unwrap();
        let gaps = self.gaps.lock().unwrap();
        for line in self.scratch.read("breaches").lines() {
            // A line has the time, the numbers of the two runs, and the kind of breach.
            let fields: Vec<&str> = line.split(' ').collect();
            let at = Tick(Duration::from_secs_f64(fields[0].parse().unwrap()));
            let number = |index: usize| fields[index].parse::<usize>().unwrap();
            let (run, other) = (&runs[number(1)], &runs[number(2)]);

            let had_no_cpu = gaps
                .iter()
                .any(|(gap, _)| *gap < at + MARGIN && at < *gap + TTL_MAX);
            if had_no_cpu
                || [run, other]
                    .iter()
                    .any(|run| run.may_outlive_lock(&self.store))
            {
                continue;
            }
            self.report_breach(format!(
                "{line}\n{run:?}{}\n{other:?}{}",
                self.log(run),
                self.log(other)
            ));
        }
    }

    /// The messages of a run.
    fn log(&self, run: &TorturedRun) -> String {
        format!("\n{}", self.scratch.read(&format!("log-{}", run.number)))
    }

    /// After the last run, all locks become free, and no process is left.
    fn check_leftovers(&self) {
        let url = self.store.url();
        for name in NAMES {
            let last = Cmd::lock(name, &url).args(["--wait", "20s", "--slots", "3"]);
            let last = last.sh("true").run();
            if last.code != Some(0) {
                self.report_breach(format!("{name} does not become free: {last}"));
            }
            let is_free = || {
                let status = status(open(&url).admin(), name);
                let is_empty = status.waiting.is_none_or(|count| count == 0);
                (is_empty && status.held().next().is_none()).then_some(())
            };
            if some_within(TTL_MAX * 2, is_free).is_none() {
                self.report_breach(format!("{name}: {:?}", status(open(&url).admin(), name)));
            }
        }
        let home = format!("HOME={}", self.scratch.path().display());
        wait_until!(process::with_environment(&home).is_empty());
    }
}

/// `tests/release-checks` describes these.
fn from_environment(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

/// Many runs compete for a few locks while they are frozen or killed, and while Redis restarts,
/// fails over or loses replies. A breach is an overlap, a stale fencing token, a wrong exit code or
/// a lock that stays held.
#[rstest]
#[case::lock_files(|_| TorturedStore::local())]
#[case::redis(TorturedStore::redis_with_tls_for_even_seeds)]
#[case::sentinel(|_| TorturedStore::sentinel())]
#[case::cluster(|_| TorturedStore::cluster())]
#[ignore = "slow"]
fn random_faults_cause_no_overlap_wrong_exit_code_or_leftover(
    #[case] start_store: fn(u64) -> TorturedStore,
) {
    let seconds = from_environment("TORTURE_SECONDS", 3);
    let first_seed = from_environment("TORTURE_SEED", 1);

    // Each round of 30 seconds gets a new store, so that a fault doesn't affect all later runs.
    let round_length = Duration::from_secs(seconds.min(30));
    for seed in first_seed..first_seed + seconds.div_ceil(30) {
        let breaches = inject_faults(start_store(seed), seed, round_length);

        assert!(breaches.is_empty(), "seed {seed}:\n{}", breaches.join("\n"));
    }
}

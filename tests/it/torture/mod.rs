//! Starts many runs at a time, and injects faults into them and their store. Two commands are never
//! in one slot, fences grow, exit codes are right, and no process or lock is left behind.
//!
//! The tests do this for a few seconds. `tests/release-checks torture` does it for longer.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use tasklock::sys::Tick;

use self::runs::Run;
use self::store::Store;
use crate::support::rng::Rng;
use crate::support::store::{open, status};
use crate::support::{Cmd, Scratch, process, some_within, wait_until};

mod runs;
mod store;

const NAMES: [&str; 12] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];
/// The lock with several slots.
const SLOTTED: &str = "a";
/// How many runs there are at a time.
const CLIENTS: u64 = 32;
const TTL_MAX: Duration = Duration::from_secs(4);
/// From KILL to the end of a lease. A run that gets no CPU time for longer may miss the deadline.
const MARGIN: Duration = Duration::from_millis(100);

/// What the threads of a round share.
struct Round {
    store: Store,
    scratch: Scratch,
    runs: Mutex<Vec<Run>>,
    is_over: AtomicBool,
    grants: AtomicUsize,
    skips: AtomicUsize,
    /// How often each fault was injected.
    harm: Mutex<BTreeMap<&'static str, usize>>,
    /// When the machine gave this process no CPU time, and for how long.
    gaps: Mutex<Vec<(Tick, Duration)>>,
    breaches: Mutex<Vec<String>>,
}

/// Injects faults for `length`, and prints how often. Fails if a promise was broken.
fn torture(store: Store, seed: u64, length: Duration) {
    let name = store.name();
    let round = Round {
        store,
        scratch: Scratch::new(),
        runs: Mutex::default(),
        is_over: AtomicBool::new(false),
        grants: AtomicUsize::new(0),
        skips: AtomicUsize::new(0),
        harm: Mutex::default(),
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
        round.is_over.store(true, Ordering::Relaxed);
        harm_runs.join().unwrap();
        harm_store.join().unwrap();
    });
    round.check_slots();
    round.check_leftovers();
    let (grants, skips) = (round.grants.into_inner(), round.skips.into_inner());
    let harm = round.harm.into_inner().unwrap();
    println!("{name}, seed {seed}: {grants} grants, {skips} skipped runs, {harm:?}");
    let breaches = round.breaches.into_inner().unwrap();
    assert!(
        breaches.is_empty(),
        "{name}, seed {seed}:\n{}",
        breaches.join("\n")
    );
    assert!(grants > 0 && !harm.is_empty());
}

impl Round {
    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    fn breach(&self, text: String) {
        self.breaches.lock().unwrap().push(text);
    }

    fn harmed(&self, how: &'static str) {
        *self.harm.lock().unwrap().entry(how).or_default() += 1;
    }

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

    /// What the commands noticed, except what no lock can prevent.
    fn check_slots(&self) {
        let runs = self.runs.lock().unwrap();
        let gaps = self.gaps.lock().unwrap();
        for line in self.scratch.read("breaches").lines() {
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
                    .any(|it| it.may_outlive_lock(&self.store))
            {
                continue;
            }
            self.breach(format!(
                "{line}\n{run:?}{}\n{other:?}{}",
                self.log(run),
                self.log(other)
            ));
        }
    }

    /// The messages of a run.
    fn log(&self, run: &Run) -> String {
        format!("\n{}", self.scratch.read(&format!("log-{}", run.number)))
    }

    /// After the last run, all locks become free, and no process is left.
    fn check_leftovers(&self) {
        let url = self.store.url();
        for name in NAMES {
            let last = Cmd::lock(name, &url).args(["--wait", "20s", "--slots", "3"]);
            let last = last.sh("true").run();
            if last.code != Some(0) {
                self.breach(format!("{name} does not become free: {last}"));
            }
            let is_free = || {
                let status = status(open(&url).admin(), name);
                let is_empty = status.waiting.is_none_or(|count| count == 0);
                (is_empty && status.held().next().is_none()).then_some(())
            };
            if some_within(TTL_MAX * 2, is_free).is_none() {
                self.breach(format!("{name}: {:?}", status(open(&url).admin(), name)));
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

fn torture_for_a_while(start: fn(u64) -> Store) {
    let seconds = from_environment("TORTURE_SECONDS", 3);
    let seed = from_environment("TORTURE_SEED", 1);
    // A new store every 30 s, so that earlier faults do not affect all later runs.
    for seed in seed..seed + seconds.div_ceil(30) {
        torture(start(seed), seed, Duration::from_secs(seconds.min(30)));
    }
}

#[test]
fn local() {
    torture_for_a_while(|_| Store::local());
}

#[test]
fn redis() {
    // Every other round with TLS.
    torture_for_a_while(|seed| match seed % 2 {
        0 => Store::redis_with_tls(),
        _ => Store::redis(),
    });
}

#[test]
fn sentinel() {
    torture_for_a_while(|_| Store::sentinel());
}

#[test]
fn cluster() {
    torture_for_a_while(|_| Store::cluster());
}

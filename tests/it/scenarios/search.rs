//! Plays many seeds in parallel, and reports each kind of failure once.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::Instant;

use super::draw::Draw;
use super::history::Pace;
use super::kind::Kind;
use super::play::{Failure, play};
use super::shrink::{confirm, shrink};

pub(super) struct Search<'a> {
    pub(super) program: &'a str,
    pub(super) known: Vec<Kind>,
    /// No new seed is played after this time, but the failures so far are still shrunk.
    pub(super) deadline: Option<Instant>,
    pub(super) threads: usize,
}

#[derive(Default)]
struct Tally {
    seeds: Range<u64>,
    played: usize,
    /// How often each kind has occurred.
    known: BTreeMap<Kind, usize>,
    new: BTreeMap<Kind, usize>,
    being_shrunk: Vec<Kind>,
    /// Failures that turned up while another one with their symptom was being shrunk.
    postponed: Vec<(u64, Failure)>,
    unconfirmed: usize,
}

impl Search<'_> {
    /// Prints each failure as soon as it is shrunk, and returns the kinds that aren't known.
    pub(super) fn run(&self, seeds: Range<u64>) -> Vec<Kind> {
        let first_seed = seeds.start;
        let tally = Mutex::new(Tally {
            seeds,
            known: self.known.iter().map(|kind| (kind.clone(), 0)).collect(),
            ..Tally::default()
        });

        thread::scope(|scope| {
            for _ in 0..self.threads {
                scope.spawn(|| self.work(&tally));
            }
        });

        let tally = tally.into_inner().unwrap();
        println!(
            "Played {} scenarios, from seed {first_seed} on.",
            tally.played
        );
        println!(
            "{} failures didn't recur when they were replayed.",
            tally.unconfirmed
        );
        for (label, kinds) in [("known", &tally.known), ("NEW", &tally.new)] {
            for (kind, count) in kinds {
                println!("{count:5} {label}: {kind}");
            }
        }
        tally.new.into_keys().collect()
    }

    fn work(&self, tally: &Mutex<Tally>) {
        loop {
            let postponed = lock(tally).take_postponed();
            if let Some((seed, failure)) = postponed {
                self.investigate(tally, seed, failure);
                continue;
            }

            if self.deadline.is_some_and(|end| Instant::now() >= end) {
                return;
            }
            let Some(seed) = lock(tally).seeds.next() else {
                return;
            };
            let mut draw = Draw::new(seed);
            let failures = play(self.program, draw.store, Pace::Quick, |history| {
                draw.next_step(history)
            });
            lock(tally).played += 1;

            for failure in failures {
                self.investigate(tally, seed, failure);
            }
        }
    }

    fn investigate(&self, tally: &Mutex<Tally>, seed: u64, failure: Failure) {
        let kind = Kind::of(&failure);
        {
            let mut tally = lock(tally);
            if tally.count_if_seen(&kind) {
                return;
            }
            if tally.is_being_shrunk(&kind) {
                tally.postponed.push((seed, failure));
                return;
            }
            tally.being_shrunk.push(kind.clone());
        }

        let shrunk =
            confirm(self.program, &failure).map(|confirmed| shrink(self.program, confirmed));

        let mut tally = lock(tally);
        tally.being_shrunk.retain(|other| *other != kind);
        match shrunk {
            Some(shrunk) if tally.count_if_seen(&Kind::of(&shrunk)) => {}
            Some(shrunk) => {
                println!("Seed {seed} breaks {}", describe(&shrunk));
                tally.add_new(Kind::of(&shrunk));
            }
            None => {
                println!("Seed {seed} once broke {}", describe(&failure));
                tally.unconfirmed += 1;
            }
        }
    }
}

impl Tally {
    fn count_if_seen(&mut self, kind: &Kind) -> bool {
        let mut seen = self.known.iter_mut().chain(&mut self.new);
        let Some((_, count)) = seen.find(|(seen, _)| seen.covers(kind)) else {
            return false;
        };
        *count += 1;
        true
    }

    /// Adds a kind, which takes the place of any that weren't shrunk as far.
    fn add_new(&mut self, kind: Kind) {
        let covered = self.new.extract_if(.., |other, _| kind.covers(other));
        let count: usize = covered.map(|(_, count)| count).sum();
        self.new.insert(kind, count + 1);
    }

    fn is_being_shrunk(&self, kind: &Kind) -> bool {
        self.being_shrunk
            .iter()
            .any(|other| other.has_symptom_of(kind))
    }

    fn take_postponed(&mut self) -> Option<(u64, Failure)> {
        let is_ready = |(_, failure): &(u64, Failure)| !self.is_being_shrunk(&Kind::of(failure));
        let index = self.postponed.iter().position(is_ready)?;
        Some(self.postponed.remove(index))
    }
}

fn lock(tally: &Mutex<Tally>) -> MutexGuard<'_, Tally> {
    tally.lock().unwrap()
}

pub(super) fn describe(failure: &Failure) -> String {
    let Failure {
        violation,
        scenario,
        transcript,
    } = failure;
    format!(
        "{violation}\n{scenario}  The runs:\n{transcript}  Kind: {}\n",
        Kind::of(failure)
    )
}

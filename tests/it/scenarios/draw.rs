//! Draws the steps of a scenario from a seed.
//!
//! Each seed gets only a few features and mishaps, so that they meet often. Each step is drawn from
//! what is possible at that moment.

use super::history::History;
use super::step::{Flag, Options, Step, StoreSetup, Verb};
use crate::support::rng::Rng;

#[derive(Clone, Copy, PartialEq)]
enum Feature {
    Option(Flag),
    Subcommand(Verb),
}

/// The features with their weights. `--wait` is part of every scenario.
const FEATURES: [(Feature, usize); 19] = [
    (Feature::Option(Flag::Slots), 5),
    (Feature::Option(Flag::Replace), 5),
    (Feature::Option(Flag::MinHold), 2),
    (Feature::Option(Flag::OnceSince), 1),
    (Feature::Option(Flag::OncePer), 1),
    (Feature::Option(Flag::OnceKey), 3),
    (Feature::Option(Flag::StepOf), 4),
    (Feature::Option(Flag::Sequence), 3),
    (Feature::Option(Flag::Notify), 3),
    (Feature::Option(Flag::NotifyAll), 2),
    (Feature::Option(Flag::Inside), 3),
    (Feature::Option(Flag::Script), 2),
    (Feature::Option(Flag::User), 2),
    (Feature::Option(Flag::Stubborn), 1),
    (Feature::Option(Flag::AfterDryRun), 5),
    (Feature::Subcommand(Verb::Stop), 2),
    (Feature::Subcommand(Verb::StopByForce), 1),
    (Feature::Subcommand(Verb::Pause), 2),
    (Feature::Subcommand(Verb::Forget), 1),
];

const MISHAPS_OF_RUNS: [Verb; 4] = [Verb::Terminate, Verb::Kill, Verb::Crash, Verb::Suspend];
const MISHAPS_OF_LOCK_FILES: [Verb; 3] = [
    Verb::DeleteLockFiles,
    Verb::DeleteStateFile,
    Verb::DeleteAllFiles,
];
const MISHAPS_OF_REDIS: [Verb; 9] = [
    Verb::DropConnections,
    Verb::LoseReply,
    Verb::DelayRequest,
    Verb::Restart,
    Verb::LoseData,
    Verb::LoseData,
    Verb::RestoreSnapshot,
    Verb::Flush,
    Verb::Flush,
];

const PIPELINES: [&str; 2] = ["P", "Q"];
const MOST_LIVE_RUNS: usize = 5;

pub(super) struct Draw {
    rng: Rng,
    pub(super) store: StoreSetup,
    features: Vec<Feature>,
    /// The mishaps that are still to come.
    mishaps: Vec<Verb>,
    steps_left: usize,
}

impl Draw {
    /// Even seeds use Redis, and odd seeds use lock files.
    pub(super) fn new(seed: u64) -> Draw {
        let mut rng = Rng::new(seed, 0);
        let is_redis = seed.is_multiple_of(2);

        let mut features = Vec::new();
        let feature_count = 2 + rng.below(3);
        while features.len() < feature_count {
            let feature = pick_weighted(&mut rng, &FEATURES);
            if !features.contains(&feature) {
                features.push(feature);
            }
        }

        // A rerun only differs from other runs beside one of these options.
        let skips_work = [Flag::MinHold, Flag::OnceSince, Flag::OncePer, Flag::OnceKey]
            .into_iter()
            .any(|flag| features.contains(&Feature::Option(flag)));
        if skips_work && rng.one_in(2) {
            features.push(Feature::Option(Flag::Rerun));
        }

        let of_store: &[Verb] = if is_redis {
            &MISHAPS_OF_REDIS
        } else {
            &MISHAPS_OF_LOCK_FILES
        };
        let possible = [&MISHAPS_OF_RUNS, of_store].concat();
        let mishap_count = rng.below(3);
        let mishaps: Vec<Verb> = (0..mishap_count).map(|_| *rng.pick(&possible)).collect();

        // Frequent renewals would hide some faults, so leases are short only if one may have to expire.
        let leaves_no_lease = |verb| {
            matches!(
                verb,
                Verb::Terminate | Verb::Suspend | Verb::LoseData | Verb::Flush
            )
        };
        let may_kill_nested_run = [Flag::Stubborn, Flag::Inside]
            .into_iter()
            .all(|flag| features.contains(&Feature::Option(flag)));
        let store = if !is_redis {
            StoreSetup::LockFiles
        } else if mishaps.iter().copied().all(leaves_no_lease) && !may_kill_nested_run {
            StoreSetup::Redis
        } else {
            StoreSetup::RedisWithShortLeases
        };

        Draw {
            steps_left: 7 + rng.below(8),
            rng,
            store,
            features,
            mishaps,
        }
    }

    pub(super) fn next_step(&mut self, history: &History) -> Option<Step> {
        self.steps_left = self.steps_left.checked_sub(1)?;

        let mut choices = self.choices(history);
        choices.retain(|(step, _)| history.allows(step));
        if choices.is_empty() {
            return None;
        }
        let mut step = pick_weighted(&mut self.rng, &choices);

        let mishap = self.mishaps.iter().position(|&verb| verb == step.verb);
        if let Some(index) = mishap {
            self.mishaps.remove(index);
        }
        step.is_hurried = match step.verb {
            Verb::LoseReply | Verb::DelayRequest => true,
            _ if mishap.is_some() => self.rng.one_in(2),
            _ => self.rng.one_in(10),
        };
        Some(step)
    }

    /// The steps to choose from, with their weights.
    fn choices(&mut self, history: &History) -> Vec<(Step, usize)> {
        let live_runs = history.runs.iter().filter(|run| run.exit.is_none());
        let live_runs: Vec<&str> = live_runs.map(|run| run.name.as_str()).collect();
        let mut choices = Vec::new();

        if live_runs.len() < MOST_LIVE_RUNS {
            // A new run is the likeliest step to run into the effects of a hurried one.
            let is_in_a_hurry = history.steps_of_round(history.now.round).count() > 0;
            let weight = if is_in_a_hurry { 40 } else { 16 };
            choices.push((self.new_run(history), weight));
        }

        for name in &live_runs {
            choices.push((Step::new(Verb::Succeed, name), 7));
            choices.push((Step::new(Verb::Fail, name), 2));
            choices.push((Step::new(Verb::Release, name), 7));
            choices.push((Step::new(Verb::Continue, name), 1));
        }
        choices.push((Step::new(Verb::DeliverRequest, ""), 5));

        for feature in &self.features {
            match *feature {
                Feature::Subcommand(Verb::Pause) if history.previous_status.is_paused => {
                    choices.push((Step::new(Verb::Resume, ""), 6));
                }
                Feature::Subcommand(verb) => choices.push((Step::new(verb, ""), 3)),
                Feature::Option(Flag::StepOf) => {
                    let pipeline = self.rng.pick(&PIPELINES);
                    choices.push((Step::new(Verb::ReleasePipeline, pipeline), 1));
                }
                // A minimum hold would otherwise skip all remaining runs.
                Feature::Option(Flag::MinHold) if history.previous_status.is_in_min_hold => {
                    choices.push((Step::new(Verb::StopByForce, ""), 8));
                }
                Feature::Option(_) => {}
            }
        }

        // The more runs there are, the more a mishap can break.
        for &verb in &self.mishaps {
            if MISHAPS_OF_RUNS.contains(&verb) {
                let weight = if verb == Verb::Suspend { 6 } else { 2 };
                choices.extend(live_runs.iter().map(|name| (Step::new(verb, name), weight)));
            } else if !history.runs.is_empty() {
                choices.push((Step::new(verb, ""), 1 + 2 * live_runs.len()));
                if verb == Verb::LoseData {
                    choices.extend(live_runs.iter().map(|name| (Step::new(verb, name), 2)));
                }
            }
        }
        choices
    }

    fn new_run(&mut self, history: &History) -> Step {
        let mut options = Options::default();
        if !self.rng.one_in(4) {
            options = options.with(Flag::Wait, "");
        }

        for feature in self.features.clone() {
            let Feature::Option(flag) = feature else {
                continue;
            };
            let extended = self.maybe_add(&options, flag, history);
            if history.allows(&Step::run("", extended.clone())) {
                options = extended;
            }
        }

        let name = char::from(b'a' + history.runs.len() as u8);
        Step::run(&name.to_string(), options)
    }

    fn maybe_add(&mut self, options: &Options, flag: Flag, history: &History) -> Options {
        let rng = &mut self.rng;
        let percent = match flag {
            Flag::Notify | Flag::NotifyAll | Flag::AfterDryRun => 100,
            Flag::OnceSince | Flag::OncePer | Flag::OnceKey | Flag::Sequence | Flag::StepOf => 80,
            Flag::Slots | Flag::User | Flag::Inside => 65,
            Flag::MinHold => 30,
            _ => 50,
        };
        if rng.below(100) >= percent {
            return options.clone();
        }

        match flag {
            Flag::Slots => options.with(flag, pick_word(rng, &["2", "2", "2", "3"])),
            Flag::Replace => options.with(flag, pick_word(rng, &["waiting", "running"])),
            Flag::OnceKey => options.with(flag, pick_word(rng, &["x", "y"])),
            Flag::User => options.with(flag, pick_word(rng, &["1", "2"])),
            Flag::Sequence => {
                // The numbers tend to grow, as build numbers do.
                let number = 1 + history.runs.len() / 2 + rng.below(3);
                options.with(flag, &number.to_string())
            }
            Flag::StepOf => {
                let step = options.with(flag, pick_word(rng, &PIPELINES));
                if rng.one_in(3) {
                    step.with(Flag::Keep, "0")
                } else {
                    step
                }
            }
            Flag::Inside => nest(rng, options, history),
            _ => options.with(flag, ""),
        }
    }
}

/// Mostly gives the run `--slots`, because a nested run without them is refused at once.
fn nest(rng: &mut Rng, options: &Options, history: &History) -> Options {
    let parents: Vec<_> = history.working().collect();
    if parents.is_empty() {
        return options.with(Flag::Slots, "2");
    }
    if rng.one_in(3) {
        return options.clone();
    }

    let mut nested = options.with(Flag::Inside, &rng.pick(&parents).name);
    if !rng.one_in(8) {
        nested = nested.with(Flag::Slots, pick_word(rng, &["2", "3"]));
    }
    if rng.one_in(3) {
        nested = nested.with(Flag::ClearedEnvironment, "");
    }
    nested
}

fn pick_weighted<T: Clone>(rng: &mut Rng, choices: &[(T, usize)]) -> T {
    let total = choices.iter().map(|(_, weight)| weight).sum();
    let mut rest = rng.below(total);
    for (choice, weight) in choices {
        if rest < *weight {
            return choice.clone();
        }
        rest -= weight;
    }
    unreachable!("the number is below the sum of the weights")
}

fn pick_word(rng: &mut Rng, words: &[&'static str]) -> &'static str {
    words[rng.below(words.len())]
}

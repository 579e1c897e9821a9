//! Random scenarios of real tasklock processes on one lock, which are checked against the manual.
//!
//! A seed gives the steps (`draw`). The driver (`play`) has them carried out (`stage`), and waits after
//! each step until what it has seen (`history`) agrees with the `rules`. If it never does, the scenario
//! is replayed and shortened (`shrink`), and printed as text (`step`) that
//! [`play_and_expect_no_broken_rule`] accepts.
//!
//! The README.md in this folder explains how to run the scenarios.

use std::env;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use self::history::Pace;
use self::kind::Kind;
use self::play::replay;
use self::search::{Search, describe};
use self::shrink::confirm;
use self::step::Scenario;
use crate::support::rights::needs;
use crate::support::{Scratch, TASKLOCK};

mod command_line;
mod draw;
mod history;
mod kind;
mod planted;
mod play;
mod regressions;
mod rules;
mod search;
mod shrink;
mod stage;
mod status;
mod step;
mod store;

/// As many seeds as take about half a minute.
const FIXED_SEEDS: u64 = 60;

const KNOWN_FAILURES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/it/scenarios/known-failures.txt"
);

/// A copy of the program that every user can execute, and that a new build doesn't replace.
struct Program {
    path: String,
    _directory: Scratch,
}

impl Program {
    fn new() -> Program {
        let original = env::var("SCENARIO_PROGRAM").unwrap_or_else(|_| TASKLOCK.to_string());
        let content = fs::read(&original).unwrap_or_else(|error| panic!("{original}: {error}"));
        Program::with_content(content)
    }

    fn with_content(content: impl AsRef<[u8]>) -> Program {
        let directory = Scratch::new();
        fs::set_permissions(directory.path(), Permissions::from_mode(0o755)).unwrap();
        Program {
            path: directory.program("tasklock", content).display().to_string(),
            _directory: directory,
        }
    }
}

fn number_from_environment(name: &str) -> Option<u64> {
    let text = env::var(name).ok().filter(|text| !text.is_empty())?;
    Some(
        text.parse()
            .unwrap_or_else(|error| panic!("{name}: {error}")),
    )
}

/// Plays a scenario in the form that a failure prints, and panics if it breaks a rule.
#[track_caller]
fn play_and_expect_no_broken_rule(text: &str) {
    needs!(Subreaper);
    let program = Program::new();
    let scenario = Scenario::parse(text);

    let failures = replay(&program.path, &scenario, Pace::Slow);

    let mut descriptions = Vec::new();
    for failure in failures {
        match confirm(&program.path, &failure) {
            Some(confirmed) => descriptions.push(describe(&confirmed)),
            None => println!("These steps once broke {}", describe(&failure)),
        }
    }
    assert!(descriptions.is_empty(), "{}", descriptions.join("\n"));
}

/// Each seed gives a short scenario of real tasklock processes on one lock, with mishaps such as
/// `kill -9` or a Redis restart. After each step, the rules in `rules/mod.rs` must hold: for example,
/// no more jobs run than the lock allows. Any violation that `known-failures.txt` doesn't list fails
/// the test.
#[test]
#[ignore = "slow"]
fn random_scenarios_keep_the_rules() {
    needs!(Subreaper);
    let program = Program::new();
    let known_failures = env::var("SCENARIO_KNOWN").unwrap_or_else(|_| KNOWN_FAILURES.to_owned());

    let seconds = number_from_environment("SCENARIO_SECONDS");
    let first_seed = number_from_environment("SCENARIO_SEED").unwrap_or(0);
    let default_count = if seconds.is_some() {
        u64::MAX
    } else {
        FIXED_SEEDS
    };
    let count = number_from_environment("SCENARIO_COUNT").unwrap_or(default_count);

    let search = Search {
        program: &program.path,
        known: Kind::parse_list(&fs::read_to_string(known_failures).unwrap()),
        deadline: seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds)),
        threads: number_from_environment("SCENARIO_THREADS").unwrap_or(6) as usize,
    };
    let new_kinds = search.run(first_seed..first_seed.saturating_add(count));
    assert!(
        new_kinds.is_empty(),
        "{} kinds of failure are new",
        new_kinds.len()
    );
}

/// A debugging aid that replays the steps that a failed random scenario has printed, such as
/// `on redis; run a; crash a; run b`. It fails if they break a rule in `rules/mod.rs`, such as mutual
/// exclusion.
#[test]
#[ignore = "plays the steps in SCENARIO_STEPS"]
fn given_steps_keep_the_rules() {
    play_and_expect_no_broken_rule(&env::var("SCENARIO_STEPS").expect("SCENARIO_STEPS isn't set"));
}

//! Sorts failures into kinds, so that each fault is shrunk and reported only once.

use std::collections::BTreeSet;
use std::fmt;

use super::play::Failure;
use super::step::{Flag, Verb};

/// A symptom on one store, and the steps and options that it takes to bring the symptom about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Kind {
    store: String,
    symptom: String,
    ingredients: BTreeSet<String>,
}

impl Kind {
    pub(super) fn of(failure: &Failure) -> Kind {
        let mut ingredients = BTreeSet::new();
        for step in &failure.scenario.steps {
            ingredients.insert(step.verb.word());
            ingredients.extend(step.options.flags().map(Flag::word));
        }

        // Nearly every scenario has these.
        for word in [Verb::Run.word(), Verb::Succeed.word(), Flag::Wait.word()] {
            ingredients.remove(word);
        }

        let is_redis = failure.scenario.store.is_redis();
        Kind {
            store: if is_redis { "redis" } else { "lock-files" }.to_owned(),
            symptom: failure.violation.symptom.to_owned(),
            ingredients: ingredients.into_iter().map(str::to_owned).collect(),
        }
    }

    /// Reads lines in the form that `Display` writes, apart from comments.
    pub(super) fn parse_list(text: &str) -> Vec<Kind> {
        let lines = text
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'));
        lines.map(Kind::parse).collect()
    }

    fn parse(line: &str) -> Kind {
        let fields: Vec<&str> = line.split('|').map(str::trim).collect();
        let [store, symptom, ingredients] = fields[..] else {
            panic!("expected STORE | SYMPTOM | INGREDIENTS: {line}");
        };
        Kind {
            store: store.to_owned(),
            symptom: symptom.to_owned(),
            ingredients: ingredients.split_whitespace().map(str::to_owned).collect(),
        }
    }

    pub(super) fn has_symptom_of(&self, other: &Kind) -> bool {
        self.store == other.store && self.symptom == other.symptom
    }

    /// Whether `other` has this symptom and at least these ingredients.
    pub(super) fn covers(&self, other: &Kind) -> bool {
        self.has_symptom_of(other) && self.ingredients.is_subset(&other.ingredients)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} | {} |", self.store, self.symptom)?;
        for ingredient in &self.ingredients {
            write!(f, " {ingredient}")?;
        }
        Ok(())
    }
}

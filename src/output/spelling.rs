//! "Did you mean" suggestions.

use strsim::osa_distance;

/// Returns the candidate that is most similar to `typed`, unless more than a third of the
/// candidate's characters would have to change.
pub fn closest<'a>(typed: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    candidates
        .map(|candidate| (osa_distance(typed, candidate), candidate))
        .filter(|(distance, candidate)| distance * 3 <= candidate.chars().count())
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// Whether two slips of the finger are enough to turn `word` into `typed`.
pub fn is_typo(typed: &str, word: &str) -> bool {
    osa_distance(typed, word) <= 2
}

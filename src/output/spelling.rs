//! "Did you mean" suggestions.

use strsim::osa_distance;

/// Returns the candidate that is most similar to `typed`, unless more than a third of the
/// candidate's characters would have to change.
pub fn closest<'a>(typed: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let length = typed.chars().count();
    let is_close = |distance: usize, candidate: &str| distance * 3 <= candidate.chars().count();

    candidates
        // The distance is slow to compute, and is at least the difference in length.
        .filter(|candidate| is_close(length.abs_diff(candidate.chars().count()), candidate))
        .map(|candidate| (osa_distance(typed, candidate), candidate))
        .filter(|(distance, candidate)| is_close(*distance, candidate))
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// Whether two slips of the finger are enough to turn `word` into `typed`.
pub fn is_typo(typed: &str, word: &str) -> bool {
    osa_distance(typed, word) <= 2
}

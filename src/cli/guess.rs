//! Works out which subcommand someone meant when they typed one that doesn't exist.

use super::topics::{ALIASES, SUBCOMMANDS};
use crate::output::spelling::closest;

/// Subcommand names from other tools, each paired with its tasklock equivalent.
const SYNONYMS: [(&str, &str); 10] = [
    ("kill", "stop"),
    ("cancel", "stop"),
    ("abort", "stop"),
    ("log", "logs"),
    ("tail", "logs"),
    ("ps", "list"),
    ("exec", "run"),
    ("lock", "acquire"),
    ("unpause", "resume"),
    ("statistics", "stats"),
];

/// Returns the subcommand that the user probably meant, if `word` is a synonym or a typo.
pub(super) fn subcommand(word: &str) -> Option<&'static str> {
    let word = word.to_lowercase();
    if let Some((_, subcommand)) = SYNONYMS.iter().find(|(synonym, _)| *synonym == word) {
        return Some(subcommand);
    }

    let names = SUBCOMMANDS.iter().map(|(name, _)| *name);
    let aliases = ALIASES.iter().map(|(alias, _)| *alias);
    closest(&word, names.chain(aliases))
}

/// Whether `arg` is a plain word, and so could be a subcommand. Returns false for paths and for
/// shell syntax, such as `KEY=secret` or a quoted command line.
pub(super) fn is_word(arg: &str) -> bool {
    !arg.is_empty()
        && arg
            .chars()
            .all(|c| c.is_alphanumeric() || "-_.".contains(c))
}

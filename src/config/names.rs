//! Finds lock names that are easily mistaken for other names.

use std::collections::HashMap;

use icu_normalizer::ComposingNormalizerBorrowed;
use tracing::warn;

use crate::model::{EventCode, LockName};
use crate::output::log::ALWAYS;
use crate::output::shell;
use crate::store::{Location, local};
use crate::text::pasted::plain;
use crate::text::printable;

/// Warns about `--name backup.lock` if flock(1) seems to be using the file `backup.lock`.
///
/// tasklock appends `.lock` to the name, so it would lock `backup.lock.lock` and fail to exclude
/// the jobs that use flock. Only the first run warns, because later runs find that
/// `backup.lock.lock` already exists.
pub fn warn_about_file_name(name: &LockName, location: &Location) {
    let Location::Local(Some(directory)) = location else {
        return;
    };

    // The name may also be the full path of a file in the lock directory.
    let flock_file = directory.join(name.as_str());
    let file_name = flock_file.file_name().and_then(|name| name.to_str());
    let Some(intended_name) = file_name.and_then(|name| name.strip_suffix(".lock")) else {
        return;
    };

    let own_file = local::lock_file(directory, name);
    if flock_file.parent() == Some(directory) && flock_file.exists() && !own_file.exists() {
        // The store escapes some characters, so a file such as `10%.lock` belongs to no name.
        let is_reachable = intended_name
            .parse()
            .is_ok_and(|name| local::lock_file(directory, &name) == flock_file);
        let remedy = if is_reachable {
            shell::Suggestion::new("use")
                .option("--name", intended_name, "NAME")
                .to_string()
        } else {
            "keep flock in front of tasklock".to_owned()
        };
        warn!(
            target: ALWAYS,
            event = EventCode::SimilarName.as_str(),
            "\"{name}\" does not lock {}: to share that file with flock, {remedy}",
            printable::path(&flock_file)
        );
    }
}

/// Returns a warning for each name that looks the same as an earlier name.
pub fn lookalikes<'a>(names: impl Iterator<Item = &'a LockName>) -> Vec<String> {
    let mut by_appearance = HashMap::new();
    let mut warnings = Vec::new();

    for name in names {
        if let Some(earlier) = by_appearance.insert(appearance(name), name) {
            warnings.push(format!(
                "\"{earlier}\" and \"{name}\" look alike but are different locks"
            ));
        }
    }
    warnings
}

/// Normalizes a name, so that names that look the same become equal. macOS may encode the é in "Café"
/// as two characters, chat programs replace quotes and dashes, and spaces and invisible characters
/// are easy to overlook.
fn appearance(name: &LockName) -> String {
    let plain = plain(name.as_str());
    let composed = ComposingNormalizerBorrowed::new_nfc().normalize(&plain);
    composed
        .trim_matches(|c: char| c.is_whitespace() || c == '"' || c == '\'')
        .to_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn names_that_look_the_same_have_one_appearance() {
        for (name, plain) in [
            ("backup ", "backup"),
            ("Cafe\u{301}", "Caf\u{e9}"),
            ("深夜", "深夜"),
            ("back\u{200b}up", "backup"),
            ("“backup”", "backup"),
            ("\"backup\"", "backup"),
            ("back\u{2011}up\u{a0}1", "back-up 1"),
            ("bob’s", "bob's"),
        ] {
            assert_eq!(appearance(&name.parse().unwrap()), plain, "{name:?}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_name_that_was_pasted_is_traced_back_to_the_one_that_was_typed(
            typed in "[a-z]([a-z0-9' .-]{0,20}[a-z0-9])?",
            invisible in select(vec!["", "\u{200b}", "\u{feff}", "\u{ad}", "\u{2060}", "\u{200e}"]),
            space in select(vec![" ", "\u{a0}", "\u{2009}", "\u{202f}", "\u{3000}"]),
            dash in select(vec!["-", "‐", "\u{2011}", "–", "—", "−"]),
            apostrophe in select(vec!["'", "’", "‘"]),
            (open, close) in select(vec![("", ""), ("“", "”"), ("„", "“"), ("«", "»"), ("\"", "\""), (" ", "\u{a0}")]),
            at in any::<prop::sample::Index>(),
        ) {
            let mut pasted = typed.replace(' ', space).replace('-', dash).replace('\'', apostrophe);
            let ends: Vec<_> = pasted.char_indices().map(|(at, _)| at).collect();
            pasted.insert_str(*at.get(&ends), invisible);
            let pasted: LockName = format!("{open}{pasted}{close}").parse().unwrap();
            let typed: LockName = typed.parse().unwrap();
            prop_assert_eq!(appearance(&pasted), appearance(&typed));
        }

        #[test]
        fn any_text_is_a_name_that_stays_as_typed_or_an_error(text in "[ a{é\u{301}\n]{0,5}|\\PC{0,210}") {
            match text.parse::<LockName>() {
                Ok(name) => prop_assert_eq!(name.as_str(), &text),
                Err(error) => prop_assert!(error.to_string().starts_with("a lock name must ")),
            }
        }
    }
}

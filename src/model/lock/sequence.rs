//! Build numbers (`--sequence`), which keep an older deployment from running after a newer one.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::text::printable::escape;

/// Numbers are limited to 14 digits, because Lua's JSON encoder rounds longer numbers.
const NUMBER_MAX: u64 = 99_999_999_999_999;
/// Source names have to stay short, because every request for a lock reads all of them.
const SOURCE_MAX_BYTES: usize = 200;

/// A build number and its source, such as the project that the build belongs to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sequence {
    /// The source's name, or an empty string if the user didn't give one. All runs without a named
    /// source are compared with each other.
    pub source: String,
    pub number: u64,
}

impl Sequence {
    /// Whether this is a later build than `other`. Builds from different sources can't be compared.
    pub fn is_after(&self, other: &Sequence) -> bool {
        self.source == other.source && self.number > other.number
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSequence {
    #[error(
        "expected [SOURCE:]N, where N is a number from 0 to {NUMBER_MAX}; is an environment \
         variable unset?"
    )]
    Number,
    #[error("the SOURCE before the colon is empty; is an environment variable unset?")]
    EmptySource,
    #[error("SOURCE must have at most {SOURCE_MAX_BYTES} bytes and no control characters")]
    Source,
}

/// Parses `[SOURCE:]N`. The source may itself contain colons.
impl FromStr for Sequence {
    type Err = InvalidSequence;

    fn from_str(text: &str) -> Result<Sequence, InvalidSequence> {
        let (source, digits) = match text.rsplit_once(':') {
            Some(("", _)) => return Err(InvalidSequence::EmptySource),
            Some(parts) => parts,
            None => ("", text),
        };
        if source.len() > SOURCE_MAX_BYTES || source.contains(char::is_control) {
            return Err(InvalidSequence::Source);
        }

        // `parse` alone would accept a plus sign.
        let has_only_digits = digits.bytes().all(|byte| byte.is_ascii_digit());
        match digits.parse() {
            Ok(number) if has_only_digits && number <= NUMBER_MAX => Ok(Sequence {
                source: source.to_owned(),
                number,
            }),
            _ => Err(InvalidSequence::Number),
        }
    }
}

impl fmt::Display for Sequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.source.is_empty() {
            write!(f, "{}", self.number)
        } else {
            write!(f, "{}:{}", escape(&self.source), self.number)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sequence_is_a_number_after_an_optional_source() {
        for (text, source, number) in [
            ("0", "", 0),
            ("shop/api:007", "shop/api", 7),
            ("gitlab:42:99999999999999", "gitlab:42", NUMBER_MAX),
        ] {
            let source = source.to_owned();
            assert_eq!(text.parse(), Ok(Sequence { source, number }));
        }
    }

    #[test]
    fn a_malformed_sequence_suggests_an_unset_variable() {
        for text in [
            "",
            ":",
            "shop:",
            ":5",
            "shop",
            "$N",
            "+5",
            "-1",
            "1.5",
            " 5",
            "100000000000000",
        ] {
            let error = text.parse::<Sequence>().unwrap_err();
            assert!(error.to_string().contains("unset"), "{text:?}");
        }
    }
}

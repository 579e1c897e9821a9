//! The two values that identify a lock's holder: a secret token, and a public fencing token.

use std::str::FromStr;
use std::{fmt, io};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::model::record::NUMBER_MAX;
use crate::sys::random;

/// How many hexadecimal digits [`random_id`] returns.
const ID_LENGTH: usize = 16;

/// The secret that proves ownership of a lock. It is 32 random hexadecimal digits, unless the caller
/// of `tasklock acquire` supplies a token.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(String);

impl Token {
    pub const MIN_LENGTH: usize = 8;
    const MAX_LENGTH: usize = 128;

    pub fn random() -> io::Result<Token> {
        Ok(Token(random_id()? + &random_id()?))
    }

    /// Whether `text` has the form of a token that [`Token::random`] generates.
    pub fn looks_generated(text: &str) -> bool {
        text.len() == 2 * ID_LENGTH && text.chars().all(|c| matches!(c, '0'..='9' | 'a'..='f'))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

#[derive(Debug, thiserror::Error)]
pub enum InvalidToken {
    #[error("a token must be 8 to 128 characters from A-Z a-z 0-9 . _ -")]
    Malformed,
    #[error("pass only the first word that acquire printed; the second is the fencing token")]
    FollowedByFence,
}

impl FromStr for Token {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<Token, InvalidToken> {
        let has_valid_length = (Token::MIN_LENGTH..=Token::MAX_LENGTH).contains(&text.len());
        if has_valid_length && text.chars().all(is_token_character) {
            return Ok(Token(text.to_owned()));
        }

        match text.split_once(' ') {
            Some((_, rest)) if Fence::looks_granted(rest.trim_end()) => {
                Err(InvalidToken::FollowedByFence)
            }
            _ => Err(InvalidToken::Malformed),
        }
    }
}

fn is_token_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '-' | '_')
}

/// Hides the token, so that it can't leak through a debug message.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(…)")
    }
}

/// Returns 64 random bits as lowercase hexadecimal digits.
pub fn random_id() -> io::Result<String> {
    Ok(format!("{:0ID_LENGTH$x}", random::number()?))
}

/// A fencing token: a number that increases each time a lock is granted. With `--slots`, each slot
/// has its own increasing sequence.
///
/// It is written as a JSON string, because Lua's JSON encoder rounds numbers that have more than 14
/// digits. When reading, we accept a JSON number too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "String")]
pub struct Fence(pub u64);

impl Fence {
    /// Whether `text` has the form of a fencing token that a store grants. Those start at the time in
    /// microseconds, which has 16 digits.
    pub fn looks_granted(text: &str) -> bool {
        text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_digit())
    }
}

impl TryFrom<Value> for Fence {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Fence, Self::Error> {
        let number = match value {
            Value::String(digits) => digits.parse().ok(),
            other => other.as_u64(),
        };
        number
            .filter(|number| *number <= NUMBER_MAX)
            .map(Fence)
            .ok_or("not a fencing token")
    }
}

impl From<Fence> for String {
    fn from(fence: Fence) -> String {
        fence.to_string()
    }
}

impl fmt::Display for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

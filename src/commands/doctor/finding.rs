//! The result of one `tasklock doctor` check.

use std::path::Path;

use crate::exit::Code;
use crate::model::{StoreError, StoreErrorKind};
use crate::output::style::Tone;

/// Where the tasklock packages install the Redis setup guide.
const REDIS_GUIDE: &str = "/usr/share/doc/tasklock/docs/redis.md";

pub struct Finding {
    pub level: Level,
    pub text: String,
    /// How to fix the problem. This is empty if there is nothing to suggest.
    pub advice: String,
}

/// How serious a finding is. Findings are printed in the order of these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// The problem would make every run fail with this exit code.
    Error(Code),
    Warning,
    /// The check couldn't be carried out.
    Unknown,
    /// The setup is common and usually good enough, but it has a limit that the user should know.
    Note,
    Ok,
}

impl Finding {
    pub fn new(level: Level, text: impl Into<String>, advice: impl Into<String>) -> Finding {
        Finding {
            level,
            text: text.into(),
            advice: advice.into(),
        }
    }

    pub fn ok(text: impl Into<String>) -> Finding {
        Finding::new(Level::Ok, text, "")
    }

    pub fn note(text: impl Into<String>) -> Finding {
        Finding::new(Level::Note, text, "")
    }

    pub fn unknown(text: impl Into<String>) -> Finding {
        Finding::new(Level::Unknown, text, "")
    }

    pub fn warning(text: impl Into<String>, advice: impl Into<String>) -> Finding {
        Finding::new(Level::Warning, text, advice)
    }

    pub fn error(error: StoreError) -> Finding {
        // The messages of the other errors include any advice that there is.
        let advice = match error.kind {
            StoreErrorKind::NotReplicated => "bring the missing replica back, or lower --replicas",
            _ => "",
        };
        Finding::new(Level::Error(error.kind.into()), error.message, advice)
    }
}

impl Level {
    /// The word in front of a finding.
    pub fn label(self) -> &'static str {
        match self {
            Level::Note => "note",
            level => level.name(),
        }
    }

    pub fn tone(self) -> Tone {
        match self {
            Level::Error(_) => Tone::Bad,
            Level::Warning | Level::Unknown => Tone::Unclear,
            Level::Note => Tone::Running,
            Level::Ok => Tone::Good,
        }
    }

    /// The `level` in JSON, where scripts expect "ok" for anything that needs no action.
    pub fn name(self) -> &'static str {
        match self {
            Level::Error(_) => "error",
            Level::Warning => "warning",
            Level::Unknown => "unknown",
            Level::Note | Level::Ok => "ok",
        }
    }
}

/// Adds a pointer to a section of the Redis guide to `advice`, if the guide is installed. The bare
/// binary comes without it, so `advice` has to be enough by itself.
pub fn see(advice: &str, heading: &str) -> String {
    if Path::new(REDIS_GUIDE).exists() {
        format!("{advice} (see \"{heading}\" in {REDIS_GUIDE})")
    } else {
        advice.to_owned()
    }
}

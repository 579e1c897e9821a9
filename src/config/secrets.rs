//! Finds passwords and private keys in text, and in files that other users can read.

use std::path::{Path, PathBuf};

use super::input::{Exposure, Reader};
use super::url::{self, Password};
use crate::model::Failure;
use crate::output::shell;
use crate::text::printable;
use crate::text::secrets::search::search_ranges;

/// A world-readable file that contains a secret.
pub struct PublicSecret {
    path: PathBuf,
    kind: SecretKind,
    pub exposure: Exposure,
}

#[derive(Clone, Copy)]
pub(super) enum SecretKind {
    Password,
    PrivateKey,
}

impl PublicSecret {
    /// Checks whether the file at `path` exposes a secret of this `kind`. Returns `None` if the
    /// file is private, has no such secret, or can't be read as text.
    pub(super) fn find(path: &Path, kind: SecretKind, reader: &Reader) -> Option<PublicSecret> {
        let input = reader.read(path).ok()??;
        let text = input.text()?;

        let has_secret = match kind {
            SecretKind::Password => has_password(&text),
            SecretKind::PrivateKey => text.contains("PRIVATE KEY"),
        };
        if !has_secret || input.exposure == Exposure::Private {
            return None;
        }

        Some(PublicSecret {
            path: path.to_owned(),
            kind,
            exposure: input.exposure,
        })
    }

    pub fn problem(&self) -> String {
        let path = printable::path(&self.path);
        match self.kind {
            SecretKind::Password => format!("other users can read the password in {path}"),
            SecretKind::PrivateKey => format!("other users can read the private key in {path}"),
        }
    }

    pub fn remedy(&self) -> String {
        shell::Suggestion::new("chmod 600")
            .operand(&self.path.to_string_lossy(), "FILE")
            .to_string()
    }
}

/// Refuses a file that contains a password and is world-readable, if the current user owns the file
/// and can therefore fix its permissions.
///
/// This accepts some files that [`has_password`] flags, because refusing them would stop existing
/// installations: those with the URL options `password=` and `sentinel_password=`, or with a quote
/// in the password. `config` and `doctor` report those files instead.
pub(super) fn refuse_public_password(
    path: &Path,
    exposure: Exposure,
    text: &str,
) -> Result<(), Failure> {
    let is_refused = |url| {
        matches!(
            url::password(url),
            Some(Password::InLogin | Password::InPass)
        )
    };
    if exposure != Exposure::PublicAndOurs || !urls_in(text).any(is_refused) {
        return Ok(());
    }

    let secret = PublicSecret {
        path: path.to_owned(),
        kind: SecretKind::Password,
        exposure,
    };
    Err(Failure::config(format!(
        "{}: {}",
        secret.problem(),
        secret.remedy()
    )))
}

/// Whether `text` is or contains a URL with a password.
pub(super) fn has_password(text: &str) -> bool {
    // A store's password may contain the quotes and spaces at which `urls_in` stops.
    url::is_store_url_with_password(text)
        || text.lines().any(url::is_store_url_with_password)
        || urls_in(text).any(|url| url::password(url).is_some())
}

/// The URLs in a longer text, where each ends at whitespace, a quote or an angle bracket.
fn urls_in(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| c.is_whitespace() || "\"'<>`".contains(c));
    words.flat_map(urls_in_word)
}

fn urls_in_word(word: &str) -> Vec<&str> {
    let is_scheme = |c: char| c.is_ascii_alphanumeric() || c == '+';
    let starts: Vec<_> = word
        .match_indices("://")
        .map(|(end_of_scheme, _)| word[..end_of_scheme].trim_end_matches(is_scheme).len())
        .collect();

    search_ranges(&starts, word.len())
        .map(|range| &word[range])
        .collect()
}

//! Reads and names the files that hold a secret.
//!
//! The secret itself may be given in place of its file's path, for example through a Kubernetes
//! `secretKeyRef`. So a message shows such a path only as far as it exists.

use std::env;
use std::path::{Path, PathBuf};

use super::input::{Input, Reader};
use crate::cli::options::{PASSWORD_FILE, RunOption, TLS_KEY, URL_FILE};
use crate::text::printable;

/// The options that name such a file.
pub(super) const OPTIONS: [&RunOption; 3] = [&PASSWORD_FILE, &TLS_KEY, &URL_FILE];

/// What a message may show of `path`, as in `/run/secrets/…`.
pub(super) fn shown(path: &Path) -> PathBuf {
    match existing_ancestor(path) {
        ancestor if ancestor == path => path.to_owned(),
        ancestor => ancestor.join("…"),
    }
}

/// Returns the file's content, or a message that says why it can't be read.
pub(super) fn read(path: &Path, reader: &Reader) -> Result<Input, String> {
    let shown = printable::path(&shown(path));
    let tilde_hint = printable::tilde_hint(path);
    let problem = match reader.read(path) {
        Ok(Some(input)) => return Ok(input),
        Ok(None) => format!("no such file: {shown}{tilde_hint}"),
        Err(error) => format!("cannot read {shown}: {}", error.reason()),
    };

    if tilde_hint.is_empty() && is_entirely_hidden(path) {
        return Err(format!(
            "{problem}; this option takes a file's path, which is shown only as far as it exists"
        ));
    }
    Err(problem)
}

/// Whether [`shown`] may leave nothing of what the user wrote. We have made a relative path absolute.
fn is_entirely_hidden(path: &Path) -> bool {
    let ancestor = existing_ancestor(path);
    let is_working_directory = env::current_dir().is_ok_and(|directory| directory == ancestor);
    ancestor != path && (ancestor.parent().is_none() || is_working_directory)
}

/// Returns `path` itself if it exists, and an empty path if no part of it does.
fn existing_ancestor(path: &Path) -> &Path {
    let mut ancestors = path.ancestors();
    let existing = ancestors.find(|ancestor| ancestor.symlink_metadata().is_ok());
    existing.unwrap_or(Path::new(""))
}

//! Spellings that exist only so that old scripts and configuration files keep working.
//!
//! None of them appears in the help or the documentation. `tests/it/cli/legacy_options.rs` tests them.

use std::path::PathBuf;

/// Another spelling of `--wait forever`.
pub(super) const FOREVER: &str = "infinity";

/// Expands the shorthand `fd:N` to `/dev/fd/N`. Any other path is returned unchanged.
pub fn expand_descriptor(path: PathBuf) -> PathBuf {
    let number = path.to_str().and_then(|text| text.strip_prefix("fd:"));
    match number.map(str::parse::<u32>) {
        Some(Ok(number)) => format!("/dev/fd/{number}").into(),
        _ => path,
    }
}

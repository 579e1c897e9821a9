//! Adds the password of `--password-file` to a login whose URL has none.

use std::path::{Path, PathBuf};

use super::error::InvalidSetting;
use crate::cli::options::PASSWORD_FILE;
use crate::config::input::Reader;
use crate::config::secret_file;
use crate::store::redis::{Login, LoginHint};
use crate::text::printable;

/// What the settings say about a password file for one URL.
#[derive(Clone, Debug, Default)]
pub enum PasswordFile {
    #[default]
    None,
    /// The file has a lower precedence than the URL, so its password may be that of another server.
    Hidden(PathBuf),
    /// An enclosing run has passed on a file, but for another server.
    Withheld,
    Visible(PathBuf, Reader),
}

impl PasswordFile {
    /// Completes the `login` from a URL. The file is only read if its password is needed.
    pub(super) fn complete(&self, mut login: Login) -> Result<Login, InvalidSetting> {
        let has_password = login.password.as_ref().is_some_and(|text| !text.is_empty());

        match self {
            PasswordFile::None => {}
            PasswordFile::Withheld if has_password => {}
            PasswordFile::Withheld => login.hint = Some(LoginHint::WithheldFile),
            PasswordFile::Hidden(path) | PasswordFile::Visible(path, _) if has_password => {
                login
                    .hint
                    .get_or_insert(LoginHint::OverriddenFile(secret_file::shown(path)));
            }
            PasswordFile::Hidden(path) => {
                login.hint = Some(LoginHint::HiddenFile(secret_file::shown(path)))
            }
            PasswordFile::Visible(path, reader) => {
                login.password = Some(read(path, reader)?);
                login.hint = Some(LoginHint::FromFile(path.clone()));
            }
        }
        Ok(login)
    }
}

/// A password can contain anything, so nothing is trimmed except for the line ending that an editor adds.
fn read(path: &Path, reader: &Reader) -> Result<String, InvalidSetting> {
    let shown = printable::path(path);
    let invalid = |problem: String| InvalidSetting::new(&PASSWORD_FILE, problem);

    let input = secret_file::read(path, reader).map_err(invalid)?;
    let text = input.text().ok_or_else(|| {
        invalid(format!(
            "{shown} is not valid UTF-8: save it in that encoding"
        ))
    })?;

    match text.strip_suffix('\n').unwrap_or(&text) {
        "" => Err(invalid(format!("{shown} is empty"))),
        password => Ok(password.to_owned()),
    }
}

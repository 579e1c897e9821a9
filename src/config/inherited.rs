//! What a nested tasklock has to know about the store settings that it inherits.
//!
//! A run passes its store on in ordinary environment variables such as `TASKLOCK_URL`, which look as if
//! the user had set them. So it also passes on an [`Inheritance`], which says which of them are the run's
//! own, and what they have replaced. The run's password file travels only there, together with its server.

use std::collections::BTreeMap;
use std::env;
use std::ffi::{OsStr, OsString};

use serde::{Deserialize, Serialize};

use super::setting::{RawSetting, Source};
use crate::cli::options::{self, RunOption};
use crate::store::Location;
use crate::sys::spawn::Variable;
use crate::text::pasted::unquote;
use crate::text::secrets::redact::hide_credentials;

/// The environment variable with the [`Inheritance`] as JSON, which never contains a password.
const VARIABLE: &str = "_TASKLOCK_INHERITED";

/// The options that decide where a lock is. `--url` stands for `--url-file` too.
pub(super) static SELECTING: [&RunOption; 3] =
    [&options::URL, &options::KEY_PREFIX, &options::CONFIG];

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Inheritance {
    /// The environment variables that enclosing runs have set, by the key of their [`SELECTING`] option.
    overrides: BTreeMap<String, Override>,
    /// The password files of enclosing runs, by [server](Location::server).
    password_files: BTreeMap<String, PassedFile>,
    /// Whether an enclosing run has removed the user's TASKLOCK_PASSWORD_FILE.
    pub has_removed_password_file: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct PassedFile {
    pub path: OsString,
    /// The file that the configuration has for the run's URL, and that `path` stands in for.
    pub replaces: Option<OsString>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Override {
    /// A digest of the value that the run has set. Any other value is the user's.
    digest: String,
    pub original: Option<Original>,
}

/// An environment variable that a run has replaced.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Original {
    pub name: String,
    /// The value without any credentials. For TASKLOCK_URL_FILE, this is the URL in the file.
    pub value: OsString,
}

impl Inheritance {
    pub(super) fn from_environment() -> Inheritance {
        Inheritance::parse(env::var_os(VARIABLE).as_deref())
    }

    fn parse(json: Option<&OsStr>) -> Inheritance {
        let json = json.unwrap_or_default().as_encoded_bytes();
        serde_json::from_slice(json).unwrap_or_default()
    }

    pub(super) fn to_variable(&self) -> Variable {
        let is_empty = *self == Inheritance::default();
        let json = serde_json::to_string(self).ok();
        let value = if is_empty { None } else { json };
        (VARIABLE.to_owned(), value.map(OsString::from))
    }

    /// Returns the override if `setting` is an environment variable that an enclosing run has set.
    pub(super) fn find_override(&self, setting: &RawSetting) -> Option<&Override> {
        let found = self.overrides.get(setting.option().choice().key)?;
        let is_unchanged =
            setting.origin.source == Source::Variable && found.digest == digest(setting);
        is_unchanged.then_some(found)
    }

    /// Notes that this run passes on `setting` in place of `original`.
    pub(super) fn add_override(&mut self, setting: &RawSetting, original: Option<Original>) {
        let digest = digest(setting);
        let key = setting.option().choice().key.to_owned();
        self.overrides.insert(key, Override { digest, original });
    }

    pub(super) fn has_password_files(&self) -> bool {
        !self.password_files.is_empty()
    }

    pub(super) fn password_file_for(&self, location: &Location) -> Option<&PassedFile> {
        self.password_files.get(&location.server()?)
    }

    /// Passes on the password file that `location` uses, if any.
    pub(super) fn add_password_file(&mut self, location: &Location, replaces: Option<OsString>) {
        if let Some(server) = location.server()
            && let Some((path, _)) = location.password_file()
        {
            let path = path.into();
            self.password_files
                .insert(server, PassedFile { path, replaces });
        }
    }
}

/// The [`Inheritance`] for a hook that gets these `exports`. It has no overrides, because a tasklock in
/// the hook would lose the alert if it were refused.
pub fn inheritance_for_hook(exports: &[Variable]) -> Variable {
    let mut inheritance = match exports.iter().find(|(name, _)| name == VARIABLE) {
        Some((_, json)) => Inheritance::parse(json.as_deref()),
        None => Inheritance::from_environment(),
    };
    inheritance.overrides.clear();
    inheritance.to_variable()
}

/// A nested run strips quotes and spaces from most environment variables, so they are left out here.
/// So is a password, which could be guessed from its digest.
fn digest(setting: &RawSetting) -> String {
    let value = hide_credentials(unquote(&setting.text()));
    let text = format!("{}={value}", setting.option().key);
    sha1_smol::Sha1::from(text).digest().to_string()
}

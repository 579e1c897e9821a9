//! Tells the store settings that a run has passed on from those of the user.
//!
//! A run with `--url` passes its store on in `TASKLOCK_URL`, which looks as if the user had set it. So the
//! run also notes that it has overridden that variable, and what was in it. With [`Overrides::undo`], a
//! nested run can then work out where its lock would be without the runs around it.

use std::collections::BTreeMap;
use std::ffi::OsString;

use serde::{Deserialize, Serialize};

use crate::cli::options::{self, RunOption};
use crate::config::setting::{RawSetting, Source};
use crate::store::Location;
use crate::text::pasted::unquote;
use crate::text::secrets::redact::hide_credentials;

/// The options that decide where a lock is. `--url` stands for `--url-file` too.
pub static SELECTING: [&RunOption; 3] = [&options::URL, &options::KEY_PREFIX, &options::CONFIG];

/// The environment variables that enclosing runs have set, by the key of their [`SELECTING`] option.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Overrides(BTreeMap<String, Override>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Override {
    /// A digest of the value that the run has set. Any other value is the user's.
    digest: String,
    /// What the variable would be without the run. For `TASKLOCK_URL_FILE`, this is the URL in the file.
    /// A URL has no credentials here.
    original_value: Option<OsString>,
}

/// An environment variable that a run is about to override.
pub struct Replaced<'a> {
    pub variable: &'a RawSetting,
    /// The store that the variable selects, if it is a URL or a URL file, and is valid.
    pub store: Option<Location>,
}

impl Overrides {
    /// Whether `setting` is an environment variable that an enclosing run has set.
    pub fn contains(&self, setting: &RawSetting) -> bool {
        self.find(setting).is_some()
    }

    /// What `variable` would be without the enclosing runs, or `None` if it would be unset.
    pub fn undo(&self, variable: &RawSetting) -> Option<RawSetting> {
        let Some(found) = self.find(variable) else {
            return Some(variable.clone());
        };
        let option = variable.option().choice();
        let value = found.original_value.clone()?;
        Some(RawSetting::new(option, value, Source::Variable))
    }

    /// Notes that this run, whose own lock is in `location`, passes on `setting`.
    pub fn add(
        &mut self,
        setting: &RawSetting,
        replaced: Option<Replaced<'_>>,
        location: &Location,
    ) {
        let entry = Override {
            digest: digest(setting),
            original_value: replaced.and_then(|replaced| self.original_value(replaced, location)),
        };
        self.0
            .insert(setting.option().choice().key.to_owned(), entry);
    }

    /// Normally, the original is the user's own value, even below several runs. But if this run replaces an
    /// enclosing run's Redis with a lock directory, that Redis counts as the original, because the inner
    /// locks would otherwise be there.
    fn original_value(&self, replaced: Replaced<'_>, location: &Location) -> Option<OsString> {
        let Replaced { variable, store } = replaced;
        let is_url = *variable.option().choice() == options::URL;
        let hides_redis =
            is_url && location.is_local() && !store.as_ref().is_some_and(Location::is_local);

        match self.find(variable) {
            Some(outer) if !hides_redis => outer.original_value.clone(),
            // An invalid URL becomes an empty one, which is invalid too, but can't contain a password.
            _ if is_url => Some(
                store
                    .map(|store| store.to_string())
                    .unwrap_or_default()
                    .into(),
            ),
            _ => variable.value.clone().ok(),
        }
    }

    fn find(&self, setting: &RawSetting) -> Option<&Override> {
        let found = self.0.get(setting.option().choice().key)?;
        let is_unchanged =
            setting.origin.source == Source::Variable && found.digest == digest(setting);
        is_unchanged.then_some(found)
    }
}

/// A nested run strips quotes and spaces from most environment variables, so they are left out here.
/// So is a password, which could be guessed from its digest.
fn digest(setting: &RawSetting) -> String {
    let value = hide_credentials(unquote(&setting.text()));
    let text = format!("{}={value}", setting.option().key);
    sha1_smol::Sha1::from(text).digest().to_string()
}

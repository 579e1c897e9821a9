//! Picks the highest-precedence setting for each option.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use super::setting::{Origin, RawSetting, Setting};
use crate::cli::options::{self, InvalidOption, RawValues, RunOption, ValueKind};
use crate::model::Failure;

/// The raw settings that are in effect for one lock. Defaults aren't included.
#[derive(Debug, Default)]
pub(super) struct Merged {
    /// The winning setting for each *choice*. A choice is usually a single option, but alternatives
    /// such as `url` and `url-file` form one choice and override each other. See
    /// [`RunOption::choice`].
    by_choice: BTreeMap<&'static str, RawSetting>,
    /// A password file that doesn't apply, because it has a lower precedence than the URL.
    hidden_password_file: Option<PathBuf>,
}

impl Merged {
    /// Merges `layers`, which must be ordered from highest to lowest precedence. Fails if one layer
    /// sets two alternatives, unless a higher layer overrides them.
    pub(super) fn new(layers: &[&[RawSetting]]) -> Result<Merged, Failure> {
        let mut by_choice = BTreeMap::new();
        let mut hidden_password_file = None;

        for layer in layers {
            let mut winners = BTreeMap::new();
            for setting in *layer {
                let choice = setting.option().choice().key;
                if by_choice.contains_key(choice) {
                    continue;
                }
                // This password may be meant for another server than that of the URL in a higher layer.
                if *setting.option() == options::PASSWORD_FILE
                    && by_choice.contains_key(options::URL.key)
                {
                    hidden_password_file = hidden_password_file.or(setting.value.clone().ok());
                    continue;
                }
                if let Some(other) = winners.insert(choice, setting.clone()) {
                    let problem = format!("{} is also set (remove one of them)", setting.origin);
                    return Err(other.origin.failure(problem));
                }
            }
            by_choice.append(&mut winners);
        }

        let merged = Merged {
            by_choice,
            hidden_password_file: hidden_password_file.map(PathBuf::from),
        };
        merged.refuse_empty_url()?;
        merged.refuse_passwords_in_identifiers()?;
        Ok(merged)
    }

    /// An empty URL usually means that a CI secret is missing. Treating it as unset would silently
    /// turn a distributed lock into a local one.
    fn refuse_empty_url(&self) -> Result<(), Failure> {
        let problem = "the value is empty (set it, or remove it)";
        match self.get_choice(&options::URL) {
            Some(url) if url.value == Ok(OsString::new()) => Err(url.origin.failure(problem)),
            _ => Ok(()),
        }
    }

    /// The key prefix is left to the store's settings, because lock files ignore it.
    fn refuse_passwords_in_identifiers(&self) -> Result<(), Failure> {
        for setting in self.by_choice.values() {
            let option = setting.option();
            if option.kind == ValueKind::Identifier && *option != options::KEY_PREFIX {
                setting.origin.refuse_store_password(&setting.text())?;
            }
        }
        Ok(())
    }

    /// Returns the effective setting for `option`, if there is one.
    pub(super) fn get(&self, option: &'static RunOption) -> Option<&RawSetting> {
        self.get_choice(option)
            .filter(|setting| setting.option() == option)
    }

    /// Like [`Merged::get`], but also matches the option's alternative. For example, asking for
    /// `url` may return the `url-file` setting.
    pub(super) fn get_choice(&self, option: &'static RunOption) -> Option<&RawSetting> {
        self.by_choice.get(option.choice().key)
    }

    /// The settings as if only these `options` were set.
    pub(super) fn only(&self, options: &[&RunOption]) -> Merged {
        let mut by_choice = self.by_choice.clone();
        by_choice.retain(|_, setting| options.contains(&setting.option()));
        Merged {
            by_choice,
            hidden_password_file: None,
        }
    }

    pub(super) fn hidden_password_file(&self) -> Option<&Path> {
        self.hidden_password_file.as_deref()
    }

    pub(super) fn insert(&mut self, setting: RawSetting) {
        self.by_choice
            .insert(setting.option().choice().key, setting);
    }

    pub(super) fn remove(&mut self, option: &'static RunOption) {
        self.by_choice.remove(option.choice().key);
    }

    pub(super) fn origin(&self, option: &'static RunOption) -> Option<&Origin> {
        self.get(option).map(|setting| &setting.origin)
    }

    /// Pairs the parsed `value` of `option` with its origin. Returns `None` if it isn't set.
    pub(super) fn with_origin<T>(
        &self,
        option: &'static RunOption,
        value: Option<T>,
    ) -> Option<Setting<T>> {
        Some(Setting {
            value: value?,
            origin: self.origin(option)?.clone(),
        })
    }

    /// Parses the settings with a function such as `StoreArgs::read`. An error names the place where
    /// the invalid value was set.
    pub(super) fn parse<T>(
        &self,
        read: impl FnOnce(&Merged) -> Result<T, InvalidOption>,
    ) -> Result<T, Failure> {
        read(self).map_err(
            |InvalidOption { option, problem }| match self.origin(option) {
                Some(origin) => origin.blame(format!("{origin}{problem}")),
                None => Failure::usage(format!("--{}{problem}", option.key)).about(option.key),
            },
        )
    }
}

impl RawValues for Merged {
    fn raw(&self, option: &'static RunOption) -> Option<OsString> {
        let value = self.get(option)?.value.as_ref().ok()?;

        // An empty list overrides the lists in other files, and leaves no item to parse.
        let is_empty_list = option.kind == ValueKind::List && value.is_empty();
        (!is_empty_list).then(|| value.clone())
    }

    fn why_unreadable(&self, option: &'static RunOption) -> Option<&str> {
        Some(self.get(option)?.value.as_ref().err()?)
    }
}

//! Passes a run's password file on to the nested runs that use the same server.
//!
//! The file can't travel in `TASKLOCK_PASSWORD_FILE`, because a nested run with another URL would send the
//! password to that server.

use std::collections::BTreeMap;
use std::ffi::OsString;

use serde::{Deserialize, Serialize};

use crate::cli::options::PASSWORD_FILE;
use crate::config::setting::{RawSetting, Source};
use crate::store::Location;

/// The password files of the enclosing runs, by [server](Location::server).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PasswordFiles(BTreeMap<String, PassedFile>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct PassedFile {
    path: OsString,
    /// The file that the configuration has for the run's URL, and that `path` stands in for.
    replaces: Option<OsString>,
}

impl PasswordFiles {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Passes on the password file that `location` uses, if any, in place of the `configured` one.
    pub fn add(&mut self, location: &Location, configured: Option<OsString>) {
        if let Some(server) = location.server()
            && let Some((path, _)) = location.password_file()
        {
            let file = PassedFile {
                path: path.into(),
                replaces: configured,
            };
            self.0.insert(server, file);
        }
    }

    /// The file that was passed on for the server of `location`. It applies if the nested run has no file
    /// of its `own`, or has the configured one that the enclosing run has replaced.
    pub fn find(&self, location: &Location, own: Option<&RawSetting>) -> Option<RawSetting> {
        let passed = self.0.get(&location.server()?)?;
        let applies = own.is_none_or(|own| {
            own.origin.is_file() && own.value.as_ref().ok() == passed.replaces.as_ref()
        });
        applies.then(|| RawSetting::new(&PASSWORD_FILE, passed.path.clone(), Source::EnclosingRun))
    }
}

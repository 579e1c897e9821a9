//! The environment that a command hook would get, from which a webhook takes its proxy and its CAs.

use std::env;
use std::ffi::OsString;

use rustls::pki_types::CertificateDer;

use crate::sys::host;
use crate::sys::spawn::Variable;

/// Our own environment with some changes.
pub(super) struct Environment(pub Vec<Variable>);

impl Environment {
    /// The name and value of the first of these environment variables that isn't empty.
    pub(super) fn first_of(&self, names: &[&'static str]) -> Option<(&'static str, String)> {
        names.iter().find_map(|&name| {
            let value = self.get(name).filter(|value| !value.is_empty())?;
            Some((name, value.into_string().ok()?))
        })
    }

    pub(super) fn trusted_certificates(&self) -> Vec<CertificateDer<'static>> {
        let file = self.get("SSL_CERT_FILE").filter(|file| !file.is_empty());
        let directories = self.get("SSL_CERT_DIR").filter(|list| !list.is_empty());
        if file.is_none() && directories.is_none() {
            return host::trusted_certificates();
        }
        host::certificates_in(file.as_deref(), directories.as_deref())
    }

    fn get(&self, name: &str) -> Option<OsString> {
        match self.0.iter().rfind(|(changed, _)| changed == name) {
            Some((_, value)) => value.clone(),
            None => env::var_os(name),
        }
    }
}

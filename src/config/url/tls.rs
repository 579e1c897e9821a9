//! Loads the files that the TLS options name.

use std::path::{Path, PathBuf};

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::error::{InvalidSetting, UrlError};
use crate::cli::options::{RunOption, TLS_CA, TLS_CERT, TLS_KEY, URL};
use crate::config::input::Reader;
use crate::config::secret_file;
use crate::sys::host;
use crate::text::printable;
use crate::tls::pem::{self, PemError};
use crate::tls::{ClientIdentity, Policy, Tls, TlsSetupError};

/// The options `--tls-ca`, `--tls-cert`, `--tls-key` and `--tls-insecure`.
#[derive(Clone, Debug, Default)]
pub struct TlsFiles {
    pub ca: Option<PathBuf>,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub insecure: bool,
    pub reader: Reader,
}

impl TlsFiles {
    /// Whether none of the options is set.
    pub(super) fn is_empty(&self) -> bool {
        self.ca.is_none() && self.cert.is_none() && self.key.is_none() && !self.insecure
    }

    /// Reads the files, and builds the TLS settings for a URL with the given `hosts`.
    pub(super) fn load(&self, hosts: &[&str]) -> Result<Tls, InvalidSetting> {
        let policy = self.load_policy(hosts)?;
        let identity = self.load_identity()?;
        Ok(Tls::new(policy, identity)?)
    }

    /// Loads the CA certificates from `--tls-ca`, or else from the system. With `--tls-insecure`,
    /// nothing is loaded and any server certificate is accepted.
    fn load_policy(&self, hosts: &[&str]) -> Result<Policy, InvalidSetting> {
        if self.insecure {
            return Ok(Policy::Insecure);
        }

        let url_hosts = hosts.iter().map(|&host| host.to_owned()).collect();
        Ok(match &self.ca {
            Some(path) => Policy::RedisWithCa {
                chosen_certificates: read_certificates(&TLS_CA, path, &self.reader)?,
                url_hosts,
            },
            None => Policy::Redis {
                system_certificates: host::trusted_certificates(),
                url_hosts,
            },
        })
    }

    /// Loads the client certificate and key for mutual TLS. Fails if only one of the two is set.
    fn load_identity(&self) -> Result<Option<ClientIdentity>, InvalidSetting> {
        let (cert, key) = match (&self.cert, &self.key) {
            (Some(cert), Some(key)) => (cert, key),
            (None, None) => return Ok(None),
            _ => return Err(UrlError::IncompleteClientIdentity.into()),
        };

        let chain = read_certificates(&TLS_CERT, cert, &self.reader)?;
        let key = read_private_key(key, &self.reader)?;
        Ok(Some(ClientIdentity::new(chain, &key)?))
    }
}

impl From<TlsSetupError> for InvalidSetting {
    fn from(error: TlsSetupError) -> InvalidSetting {
        let option = match error {
            TlsSetupError::UnusableCa => &TLS_CA,
            TlsSetupError::UnsupportedKey | TlsSetupError::KeyMismatch => &TLS_KEY,
            TlsSetupError::Library(_) => &URL,
        };
        InvalidSetting::new(option, error)
    }
}

/// Reads the certificates in the file at `path`, and fails if there are none. An error blames
/// `option`.
pub fn read_certificates(
    option: &'static RunOption,
    path: &Path,
    reader: &Reader,
) -> Result<Vec<CertificateDer<'static>>, InvalidSetting> {
    let content = read_file(option, path, reader)?;
    pem::certificates(&content).map_err(|error| invalid_content(option, path, error))
}

fn read_private_key(
    path: &Path,
    reader: &Reader,
) -> Result<PrivateKeyDer<'static>, InvalidSetting> {
    let input = secret_file::read(path, reader)
        .map_err(|problem| InvalidSetting::new(&TLS_KEY, problem))?;
    pem::private_key(&input.lossy_text()).map_err(|error| invalid_content(&TLS_KEY, path, error))
}

fn read_file(
    option: &'static RunOption,
    path: &Path,
    reader: &Reader,
) -> Result<String, InvalidSetting> {
    match reader.read(path) {
        Ok(Some(input)) => Ok(input.lossy_text()),
        Ok(None) => {
            let message = format!(
                "no such file: {}{}",
                printable::path(path),
                printable::tilde_hint(path)
            );
            Err(InvalidSetting::new(option, message))
        }
        Err(error) => Err(InvalidSetting::new(option, error)),
    }
}

fn invalid_content(option: &'static RunOption, path: &Path, error: PemError) -> InvalidSetting {
    let path = printable::path(path);
    let message = match error {
        PemError::EncryptedKey => format!(
            "the key in {path} is encrypted: decrypt it with openssl pkey -in {path} -out NEW_FILE"
        ),
        _ => format!("{path} has {error}"),
    };
    InvalidSetting::new(option, message)
}

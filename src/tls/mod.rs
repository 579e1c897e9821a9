//! The client side of TLS, for Redis and for webhooks.
//!
//! Start with [`Policy`] in `verifier.rs`, which says who accepts which certificates.

mod certificate;
mod defects;
pub mod pem;
mod verifier;

use std::sync::Arc;

use rustls::crypto::ring;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, Error};

pub use self::certificate::expires_soon;
use self::certificate::public_key;
pub use self::defects::{TlsAdvice, describe_certificate_defect};
pub use self::verifier::Policy;
use self::verifier::provider;

/// Why the given certificates or key can't be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsSetupError {
    #[error("the certificates in this file cannot be used")]
    UnusableCa,
    #[error("the private key is damaged or not supported: use a P-256, P-384 or RSA key")]
    UnsupportedKey,
    #[error("this key does not match the client certificate")]
    KeyMismatch,
    /// rustls rejected the configuration. Contains its error message.
    #[error("{0}")]
    Library(String),
}

/// A client certificate with its private key.
pub struct ClientIdentity(CertifiedKey);

impl ClientIdentity {
    /// Checks that `key` belongs to the first certificate of `chain`.
    ///
    /// We can't leave this check to rustls's `with_client_auth_cert`, because that method refuses
    /// X.509 v1 certificates. Servers accept those, and `openssl x509 -req` creates them by
    /// default.
    pub fn new(
        chain: Vec<CertificateDer<'static>>,
        key: &PrivateKeyDer<'_>,
    ) -> Result<ClientIdentity, TlsSetupError> {
        let key = ring::sign::any_supported_type(key).map_err(|_| TlsSetupError::UnsupportedKey)?;

        // If we can't parse the certificate, skip the check and let the server decide.
        if let Some(certified_key) = chain.first().and_then(|leaf| public_key(leaf))
            && let Some(own_key) = key.public_key()
            && certified_key != own_key.as_ref()
        {
            return Err(TlsSetupError::KeyMismatch);
        }

        Ok(ClientIdentity(CertifiedKey::new(chain, key)))
    }
}

/// The TLS settings for a webhook, or for all servers of a store.
#[derive(Clone, Debug)]
pub struct Tls {
    config: Arc<ClientConfig>,
    is_insecure: bool,
}

impl Tls {
    pub fn new(policy: Policy, identity: Option<ClientIdentity>) -> Result<Tls, TlsSetupError> {
        let is_insecure = matches!(policy, Policy::Insecure);
        let verifier = policy.into_verifier().ok_or(TlsSetupError::UnusableCa)?;

        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsSetupError::Library(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let config = match identity {
            Some(ClientIdentity(key)) => {
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key)))
            }
            None => builder.with_no_client_auth(),
        };

        Ok(Tls {
            config: Arc::new(config),
            is_insecure,
        })
    }

    /// Whether server certificates are accepted without verification (`--tls-insecure`).
    pub fn is_insecure(&self) -> bool {
        self.is_insecure
    }

    pub fn start_session(&self, host: &str) -> Result<ClientConnection, Error> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| Error::General("the host name is not valid".to_owned()))?;
        ClientConnection::new(Arc::clone(&self.config), name)
    }
}

//! Decides which server certificates to accept, and which client certificate to present.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CertificateError, ClientConfig, ClientConnection, DigitallySignedStruct, Error, RootCertStore,
    SignatureScheme,
};

use super::certificate::{common_names, email_addresses, may_vouch_for, public_key};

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

/// Which server certificates to accept.
pub enum Trust {
    /// Certificates signed by one of the listed system CAs. If the list is empty, Mozilla's root
    /// CAs are used instead.
    System(Vec<CertificateDer<'static>>),
    /// The certificates from `--tls-ca`, and certificates signed by them.
    Custom(Vec<CertificateDer<'static>>),
    /// Any certificate at all (`--tls-insecure`).
    Anything,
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

/// The TLS settings for all servers of a store.
#[derive(Clone, Debug)]
pub struct Tls {
    config: Arc<ClientConfig>,
    is_insecure: bool,
}

impl Tls {
    /// Builds the settings. `url_hosts` are the hosts in the store URL. A server that we reach by
    /// IP address may present a certificate for any of those hosts.
    pub fn new(
        trust: Trust,
        identity: Option<ClientIdentity>,
        url_hosts: &[&str],
    ) -> Result<Tls, TlsSetupError> {
        let is_insecure = matches!(trust, Trust::Anything);
        let verifier: Arc<dyn ServerCertVerifier> = match trust {
            Trust::System(authorities) => {
                let roots = system_roots(authorities);
                Arc::new(Verifier::new(roots, Vec::new(), url_hosts)?)
            }
            Trust::Custom(certificates) => {
                let roots = root_store(certificates.clone());
                Arc::new(Verifier::new(roots, certificates, url_hosts)?)
            }
            Trust::Anything => Arc::new(AcceptAnything),
        };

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

/// Returns ring as the cryptography provider. The rustls default, aws-lc-rs, would add post-quantum
/// algorithms, but it makes the binary 14% larger and takes a minute longer to build.
#[expect(deprecated, reason = "ring has no post-quantum algorithms")]
fn provider() -> Arc<CryptoProvider> {
    use ring::kx_group::{SECP256R1, SECP384R1, X25519};

    // The handshake starts with a key for the first group. With the provider's own first choice, P-384,
    // OpenSSL 3.5 asks for an X25519 key instead, which costs every connection a round trip.
    Arc::new(CryptoProvider {
        kx_groups: vec![X25519, SECP256R1, SECP384R1],
        ..ring::default_provider()
    })
}

fn root_store(authorities: Vec<CertificateDer<'static>>) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities);
    roots
}

fn system_roots(authorities: Vec<CertificateDer<'static>>) -> RootCertStore {
    let mut roots = root_store(authorities);
    if roots.is_empty() {
        roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
    }
    roots
}

/// rustls's standard verification, with three exceptions for common Redis setups:
///
/// - A server that we reach by IP address may have a certificate for a host in the URL.
/// - A certificate that is itself listed in `--tls-ca` needs no CA and no matching name.
/// - A certificate from a CA in `--tls-ca` may name the host only in its common name.
#[derive(Debug)]
struct Verifier {
    standard: Arc<WebPkiServerVerifier>,
    /// The certificates from `--tls-ca`, if that option is set.
    custom_certificates: Vec<CertificateDer<'static>>,
    url_hosts: Vec<ServerName<'static>>,
}

impl Verifier {
    fn new(
        roots: RootCertStore,
        custom_certificates: Vec<CertificateDer<'static>>,
        url_hosts: &[&str],
    ) -> Result<Verifier, TlsSetupError> {
        let standard = WebPkiServerVerifier::builder_with_provider(roots.into(), provider())
            .build()
            .map_err(|_| TlsSetupError::UnusableCa)?;
        let url_hosts = url_hosts
            .iter()
            .filter_map(|&host| ServerName::try_from(host.to_owned()).ok())
            .collect();

        Ok(Verifier {
            standard,
            custom_certificates,
            url_hosts,
        })
    }

    /// Whether to accept `certificate` because of `--tls-ca`, even though standard verification
    /// failed with `defect`.
    fn is_excused(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
        defect: &CertificateError,
    ) -> bool {
        use CertificateError::{ExpiredContext, NotValidYetContext};

        // The user has pinned this exact certificate, so it needs neither a CA nor a matching name.
        if self.custom_certificates.contains(certificate) {
            return !matches!(defect, ExpiredContext { .. } | NotValidYetContext { .. });
        }

        lacks_alternative_names(defect)
            && self.is_valid_by_common_name(certificate, intermediates, name, now)
    }

    /// Some certificates, such as Google Memorystore's, name the host only in the common name, which
    /// rustls ignores. We accept those if the user has chosen the CA.
    fn is_valid_by_common_name(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> bool {
        let host = name.to_str().to_ascii_lowercase();
        let mut hosts = common_names(certificate).unwrap_or_default();
        if !hosts.contains(&host) {
            return false;
        }

        // rustls doesn't apply name constraints to common names either. OpenSSL applies them to
        // every common name that looks like a host name, and to the subject's email addresses. So
        // verify the certificate once more, using only the CAs that may vouch for all of those names.
        hosts.retain(|other| *other == host || other.contains('.'));
        let Some(emails) = email_addresses(certificate) else {
            return false;
        };
        let names = [hosts, emails].concat();
        let may_vouch = |ca: &&CertificateDer<'_>| names.iter().all(|name| may_vouch_for(ca, name));
        let roots = self.custom_certificates.iter().filter(may_vouch);
        let intermediates: Vec<_> = intermediates.iter().filter(may_vouch).cloned().collect();

        let roots = root_store(roots.cloned().collect());
        let builder = WebPkiServerVerifier::builder_with_provider(roots.into(), provider());
        let Ok(verifier) = builder.build() else {
            return false;
        };
        let result = verifier.verify_server_cert(certificate, &intermediates, name, &[], now);
        matches!(result, Err(Error::InvalidCertificate(defect)) if lacks_alternative_names(&defect))
    }
}

/// rustls checks the name last, so this defect implies that the signatures and the dates are valid.
fn lacks_alternative_names(defect: &CertificateError) -> bool {
    matches!(defect, CertificateError::NotValidForNameContext { presented, .. } if presented.is_empty())
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verify_for = |name| {
            self.standard
                .verify_server_cert(certificate, intermediates, name, ocsp, now)
        };
        let error = match verify_for(name) {
            Ok(verified) => return Ok(verified),
            Err(error) => error,
        };

        // Cluster nodes and Sentinels refer to servers by IP address, but the certificates are
        // often issued for a host name. Try the host names from the URL as well.
        if matches!(name, ServerName::IpAddress(_))
            && let Some(verified) = self.url_hosts.iter().find_map(|host| verify_for(host).ok())
        {
            return Ok(verified);
        }

        match &error {
            Error::InvalidCertificate(defect)
                if self.is_excused(certificate, intermediates, name, now, defect) =>
            {
                Ok(ServerCertVerified::assertion())
            }
            _ => Err(error),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}

/// The verifier for [`Trust::Anything`]. It doesn't even check handshake signatures, because rustls
/// can't extract the public key from some certificates that real servers use.
#[derive(Debug)]
struct AcceptAnything;

impl ServerCertVerifier for AcceptAnything {
    fn verify_server_cert(
        &self,
        _certificate: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}

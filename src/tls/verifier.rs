//! Decides whether to accept a server's certificate.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::certificate::{common_names, email_addresses, is_self_issued, may_vouch_for};

/// Which server certificates to accept. Except with `Insecure`, a certificate is always accepted if it
/// is current, comes from a trusted CA and has the server among its subject alternative names. Each
/// policy says what else it accepts.
///
/// If the system has no certificates, as in an empty container, Mozilla's root CAs are trusted instead.
#[derive(Debug)]
pub enum Policy {
    /// A server that we reach by IP address may have a certificate for any host in the store's URL.
    Redis {
        system_certificates: Vec<CertificateDer<'static>>,
        url_hosts: Vec<String>,
    },
    /// Like `Redis`, but the user has chosen the certificates for this store, with `--tls-ca`:
    ///
    /// - A certificate that is itself listed needs no CA and no matching name.
    /// - A certificate from a listed CA may name the host only in its common name.
    RedisWithCa {
        chosen_certificates: Vec<CertificateDer<'static>>,
        url_hosts: Vec<String>,
    },
    /// A certificate that the system lists needs no CA. It still has to name the host, because it may have
    /// been installed for any other server. If it is self-signed, its common name is enough.
    Webhook {
        system_certificates: Vec<CertificateDer<'static>>,
    },
    /// Any certificate at all (`--tls-insecure`).
    Insecure,
}

impl Policy {
    /// Returns `None` if none of the policy's CAs can be used.
    pub(super) fn into_verifier(self) -> Option<Arc<dyn ServerCertVerifier>> {
        let roots = match &self {
            Policy::Redis {
                system_certificates,
                ..
            }
            | Policy::Webhook {
                system_certificates,
            } => system_roots(system_certificates.clone()),
            Policy::RedisWithCa {
                chosen_certificates,
                ..
            } => root_store(chosen_certificates.clone()),
            Policy::Insecure => return Some(Arc::new(AcceptAnything)),
        };

        let builder = WebPkiServerVerifier::builder_with_provider(roots.into(), provider());
        Some(Arc::new(Verifier {
            standard: builder.build().ok()?,
            policy: self,
        }))
    }
}

/// Returns ring as the cryptography provider. The rustls default, aws-lc-rs, would add post-quantum
/// algorithms, but it makes the binary 14% larger and takes a minute longer to build.
#[expect(deprecated, reason = "ring has no post-quantum algorithms")]
pub(super) fn provider() -> Arc<CryptoProvider> {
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

/// rustls's standard verification, with the exceptions that the policy allows.
#[derive(Debug)]
struct Verifier {
    standard: Arc<WebPkiServerVerifier>,
    policy: Policy,
}

/// Whether to accept `certificate` because of `--tls-ca`, even though standard verification
/// failed with `defect`.
fn is_excused_by_tls_ca(
    chosen_certificates: &[CertificateDer<'static>],
    certificate: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    name: &ServerName<'_>,
    now: UnixTime,
    defect: &CertificateError,
) -> bool {
    use CertificateError::{ExpiredContext, NotValidYetContext};

    // The user has pinned this exact certificate, so it needs neither a CA nor a matching name.
    if chosen_certificates.contains(certificate) {
        return !matches!(defect, ExpiredContext { .. } | NotValidYetContext { .. });
    }

    lacks_alternative_names(defect)
        && is_valid_by_common_name(chosen_certificates, certificate, intermediates, name, now)
}

/// Some certificates, such as Google Memorystore's, name the host only in the common name, which
/// rustls ignores. We accept those if the user has chosen the CA.
fn is_valid_by_common_name(
    chosen_certificates: &[CertificateDer<'static>],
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
    let roots = chosen_certificates.iter().filter(may_vouch);
    let intermediates: Vec<_> = intermediates.iter().filter(may_vouch).cloned().collect();

    let roots = root_store(roots.cloned().collect());
    let builder = WebPkiServerVerifier::builder_with_provider(roots.into(), provider());
    let Ok(verifier) = builder.build() else {
        return false;
    };
    let result = verifier.verify_server_cert(certificate, &intermediates, name, &[], now);
    matches!(result, Err(Error::InvalidCertificate(defect)) if lacks_alternative_names(&defect))
}

/// Verifies a webhook's certificate that the system itself lists, after standard verification has failed
/// with `defect`.
fn verify_listed_certificate(
    certificate: &CertificateDer<'_>,
    name: &ServerName<'_>,
    defect: &CertificateError,
) -> Result<(), Error> {
    use CertificateError::{Expired, ExpiredContext, NotValidYetContext};

    // rustls checks the dates first and the name last, so any other defect may hide a wrong name.
    if matches!(
        defect,
        Expired | ExpiredContext { .. } | NotValidYetContext { .. }
    ) {
        return Err(defect.clone().into());
    }

    match verify_server_name(&ParsedCertificate::try_from(certificate)?, name) {
        Err(Error::InvalidCertificate(defect))
            if lacks_alternative_names(&defect)
                && is_self_issued(certificate)
                && has_common_name(certificate, name) =>
        {
            Ok(())
        }
        verdict => verdict,
    }
}

/// A wildcard stands for the first label of a host name, and never for part of an IP address.
fn has_common_name(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    let common_names = common_names(certificate).unwrap_or_default();
    let host = name.to_str().to_ascii_lowercase();

    if let ServerName::DnsName(_) = name
        && let Some((_, domain)) = host.split_once('.')
        && common_names.contains(&format!("*.{domain}"))
    {
        return true;
    }
    common_names.contains(&host)
}

/// Standard verification checks the name last, so there this defect implies valid signatures and dates.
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
        let verify_for = |name: &ServerName<'_>| {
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
            && let Policy::Redis { url_hosts, .. } | Policy::RedisWithCa { url_hosts, .. } =
                &self.policy
        {
            let mut hosts = url_hosts
                .iter()
                .filter_map(|host| ServerName::try_from(host.as_str()).ok());
            if let Some(verified) = hosts.find_map(|host| verify_for(&host).ok()) {
                return Ok(verified);
            }
        }

        let Error::InvalidCertificate(defect) = &error else {
            return Err(error);
        };
        match &self.policy {
            Policy::RedisWithCa {
                chosen_certificates: chosen,
                ..
            } if is_excused_by_tls_ca(chosen, certificate, intermediates, name, now, defect) => {
                Ok(ServerCertVerified::assertion())
            }
            Policy::Webhook {
                system_certificates,
            } if system_certificates.contains(certificate) => {
                verify_listed_certificate(certificate, name, defect)?;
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

/// The verifier for [`Policy::Insecure`]. It doesn't even check handshake signatures, because rustls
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

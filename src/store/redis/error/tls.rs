//! The messages for TLS failures.

use std::time::Duration;

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError};

use crate::model::duration::show_duration;
use crate::store::redis::client::{Server, Topology};

/// How the user can make a certificate trusted.
pub struct TlsAdvice {
    pub trust_ca: &'static str,
    /// A pinned certificate is accepted even if no CA has signed it or its host name doesn't match.
    pub pin: &'static str,
}

const STORE_ADVICE: TlsAdvice = TlsAdvice {
    trust_ca: "set --tls-ca to the certificate of the CA that signed it",
    pin: "set --tls-ca to a copy of this certificate",
};

/// The message for a failed handshake with `server`.
pub fn describe(server: &Server, error: &rustls::Error) -> String {
    use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage, PeerIncompatible};

    match error {
        InvalidCertificate(defect) => format!(
            "cannot trust {server}: {}",
            describe_certificate_defect(defect, &STORE_ADVICE)
        ),
        InvalidMessage(_) => format!(
            "{server} does not use TLS ({})",
            suggest_other_scheme(server)
        ),
        PeerIncompatible(_)
        | AlertReceived(
            AlertDescription::ProtocolVersion | AlertDescription::InsufficientSecurity,
        ) => format!(
            "{server} and tasklock have no TLS version, cipher or key exchange in common (allow TLS \
             1.3, or TLS 1.2 with ECDHE and AES-GCM or ChaCha20, and the group X25519, P-256 or P-384)"
        ),
        AlertReceived(AlertDescription::UnrecognisedName) => {
            format!("{server} rejected the connection: {error} (is the host name right?)")
        }
        // Servers use many different alerts for a missing client certificate, including the generic
        // "handshake failure", so that is the best guess for any other alert.
        AlertReceived(_) => format!(
            "{server} rejected the connection: {error} (set --tls-cert and --tls-key to a client \
             certificate that it accepts)"
        ),
        _ => format!("cannot connect to {server}: {error}"),
    }
}

/// Suggests switching between `redis://` and `rediss://`, for when the URL and the server disagree
/// about TLS.
pub fn suggest_other_scheme(server: &Server) -> String {
    let suffix = server.topology().scheme_suffix();
    let advice = if server.has_tls() {
        format!("without TLS, use redis{suffix}:// in the URL")
    } else {
        format!("for TLS, use rediss{suffix}:// in the URL")
    };

    if server.topology() != Topology::Sentinel {
        advice
    } else if server.has_tls() {
        format!("{advice}; with TLS, the Sentinels need a tls-port, too")
    } else {
        format!("{advice}; the Sentinels must use TLS too")
    }
}

/// Says in plain words what is wrong with a server's certificate.
pub fn describe_certificate_defect(defect: &CertificateError, advice: &TlsAdvice) -> String {
    use CertificateError::{
        BadSignature, ExpiredContext, InvalidPurposeContext, NotValidForNameContext,
        NotValidYetContext, Other, UnknownIssuer,
    };

    match defect {
        ExpiredContext { time, not_after } => {
            let age = show_time_between(not_after, time);
            format!("its certificate expired {age} ago (renew it)")
        }
        NotValidYetContext { time, not_before } => {
            let wait = show_time_between(time, not_before);
            format!("its certificate only becomes valid in {wait} (is this host's clock right?)")
        }
        UnknownIssuer => format!(
            "its certificate is not signed by a trusted CA ({})",
            advice.trust_ca
        ),
        BadSignature => format!(
            "its certificate has a signature that no trusted CA has made ({})",
            advice.trust_ca
        ),
        NotValidForNameContext {
            expected,
            presented,
        } => describe_wrong_name(&expected.to_str(), presented, advice.pin),
        InvalidPurposeContext { .. } => {
            "its certificate is not for servers (sign one with extendedKeyUsage=serverAuth)"
                .to_owned()
        }
        // rustls has no variants for these webpki errors, so we have to match them by name.
        Other(other) => match other.to_string().as_str() {
            "CaUsedAsEndEntity" => format!("its certificate is self-signed ({})", advice.pin),
            "UnsupportedCertVersion" => {
                "its certificate uses the old X.509 v1 format: reissue it as v3".to_owned()
            }
            reason => format!("its certificate cannot be used: {reason}"),
        },
        _ => format!("its certificate cannot be used: {defect:?}"),
    }
}

fn describe_wrong_name(expected: &str, presented: &[String], pin_advice: &str) -> String {
    let names: Vec<&str> = presented.iter().map(|name| bare_name(name)).collect();
    let actual = if names.is_empty() {
        "names no host".to_owned()
    } else {
        format!("is for {}", names.join(", "))
    };

    format!(
        "its certificate is not valid for name {expected}: it {actual} ({pin_advice}, or sign one \
         with subjectAltName=DNS:HOST or IP:ADDRESS)"
    )
}

/// Extracts `example.com` from `DnsName("example.com")`. rustls provides a certificate's names only
/// in this debug format.
fn bare_name(presented: &str) -> &str {
    let name = presented
        .split_once('(')
        .map_or(presented, |(_kind, name)| name);
    name.trim_end_matches(')').trim_matches('"')
}

fn show_time_between(earlier: &UnixTime, later: &UnixTime) -> String {
    let seconds = later.as_secs().saturating_sub(earlier.as_secs());
    show_duration(Duration::from_secs(seconds))
}

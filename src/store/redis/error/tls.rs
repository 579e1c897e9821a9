//! The messages for TLS failures.

use rustls::AlertDescription;

use crate::store::redis::client::{Server, Topology};
use crate::tls::{TlsAdvice, describe_certificate_defect};

const STORE_ADVICE: TlsAdvice = TlsAdvice {
    trust_ca: "set --tls-ca to the certificate of the CA that signed it",
    pin: "set --tls-ca to a copy of this certificate",
    pin_excuses_name: true,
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

//! The messages for a certificate that was refused.

use std::time::Duration;

use rustls::CertificateError;
use rustls::pki_types::UnixTime;

use crate::text::duration::show_duration;

/// How the user can make a certificate trusted.
pub struct TlsAdvice {
    pub trust_ca: &'static str,
    /// A pinned certificate is accepted even if no CA has signed it.
    pub pin: &'static str,
    /// Whether a pinned certificate is also accepted for a host that it doesn't name.
    pub pin_excuses_name: bool,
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
        } => describe_wrong_name(&expected.to_str(), presented, advice),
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

fn describe_wrong_name(expected: &str, presented: &[String], advice: &TlsAdvice) -> String {
    let names: Vec<&str> = presented.iter().map(|name| bare_name(name)).collect();
    let actual = if names.is_empty() {
        "names no host".to_owned()
    } else {
        format!("is for {}", names.join(", "))
    };
    let pin_or = if advice.pin_excuses_name {
        format!("{}, or ", advice.pin)
    } else {
        String::new()
    };

    format!(
        "its certificate is not valid for name {expected}: it {actual} ({pin_or}sign one \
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

//! Reads the certificate fields that rustls doesn't expose. All certificates here are DER-encoded.

use std::net::IpAddr;
use std::time::{Duration, UNIX_EPOCH};

use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::rfc3280::EMAIL_ADDRESS;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::{Decode, Encode, Tag, Tagged};
use x509_cert::ext::pkix::NameConstraints;
use x509_cert::ext::pkix::constraints::name::GeneralSubtree;
use x509_cert::ext::pkix::name::GeneralName;

/// The `Raw` profile accepts certificates that break minor rules of RFC 5280, as OpenSSL does.
type Certificate = CertificateInner<Raw>;

/// The common names (CN) in the certificate's subject, in lowercase. Returns `None` if we can't
/// read all of them.
pub fn common_names(certificate: &[u8]) -> Option<Vec<String>> {
    subject_fields(certificate, COMMON_NAME)
}

/// Like [`common_names`], for the email addresses in the subject.
pub fn email_addresses(certificate: &[u8]) -> Option<Vec<String>> {
    subject_fields(certificate, EMAIL_ADDRESS)
}

fn subject_fields(certificate: &[u8], kind: ObjectIdentifier) -> Option<Vec<String>> {
    use Tag::{Ia5String, PrintableString, TeletexString, Utf8String};

    let certificate = Certificate::from_der(certificate).ok()?;
    let subject = certificate.tbs_certificate().subject();

    let mut names = Vec::new();
    for name in subject.iter().filter(|field| field.oid == kind) {
        // The other string types use several bytes per character.
        let tag = name.value.tag();
        if !matches!(
            tag,
            Ia5String | PrintableString | TeletexString | Utf8String
        ) {
            return None;
        }
        names.push(String::from_utf8_lossy(name.value.value()).to_ascii_lowercase());
    }
    Some(names)
}

/// Whether the certificate names its own subject as its issuer, as a self-signed certificate does.
pub fn is_self_issued(certificate: &[u8]) -> bool {
    Certificate::from_der(certificate).is_ok_and(|certificate| {
        let fields = certificate.tbs_certificate();
        fields.issuer() == fields.subject()
    })
}

/// Whether the name constraints of the certificate `authority` let it vouch for `name`, which is a
/// host or an email address in lowercase.
pub fn may_vouch_for(authority: &[u8], name: &str) -> bool {
    let Ok(authority) = Certificate::from_der(authority) else {
        return false;
    };
    let constraints: NameConstraints = match authority.tbs_certificate().get_extension() {
        Ok(Some((_is_critical, constraints))) => constraints,
        Ok(None) => return true,
        Err(_) => return false,
    };
    let permitted = constraints.permitted_subtrees.unwrap_or_default();
    let excluded = constraints.excluded_subtrees.unwrap_or_default();

    // Each kind of constraint only limits names of its own kind. OpenSSL treats every common name
    // as a DNS name, so an IP address has to satisfy both kinds.
    let kinds: &[fn(&GeneralSubtree, &str) -> Option<bool>] = if name.contains('@') {
        &[is_in_mailboxes]
    } else {
        &[is_in_domain, is_in_network]
    };
    kinds.iter().all(|is_in| {
        let matches = |subtrees: &[GeneralSubtree]| -> Vec<bool> {
            let subtrees = subtrees.iter();
            subtrees
                .filter_map(|subtree| is_in(subtree, name))
                .collect()
        };
        let permissions = matches(&permitted);
        let is_permitted = permissions.is_empty() || permissions.contains(&true);
        is_permitted && !matches(&excluded).contains(&true)
    })
}

/// Returns `None` if `subtree` isn't a domain. `dev.test` includes itself and its subdomains, and
/// `.dev.test` only the subdomains.
fn is_in_domain(subtree: &GeneralSubtree, host: &str) -> Option<bool> {
    let GeneralName::DnsName(domain) = &subtree.base else {
        return None;
    };
    let domain = domain.as_str().to_ascii_lowercase();

    let Some(labels) = host.trim_end_matches('.').strip_suffix(&domain) else {
        return Some(false);
    };
    let is_at_label = labels.is_empty() || labels.ends_with('.') || domain.starts_with('.');
    Some(domain.is_empty() || is_at_label)
}

/// Returns `None` if `subtree` isn't about email. It is a whole address, a host, or with a leading
/// dot, all subdomains.
fn is_in_mailboxes(subtree: &GeneralSubtree, email: &str) -> Option<bool> {
    let GeneralName::Rfc822Name(pattern) = &subtree.base else {
        return None;
    };
    let pattern = pattern.as_str().to_ascii_lowercase();

    let (_, host) = email.rsplit_once('@')?;
    Some(
        pattern == email
            || pattern == host
            || (pattern.starts_with('.') && host.ends_with(&pattern)),
    )
}

/// Returns `None` unless `subtree` is a network and `host` is an IP address.
fn is_in_network(subtree: &GeneralSubtree, host: &str) -> Option<bool> {
    let GeneralName::IpAddress(network) = &subtree.base else {
        return None;
    };
    let address = match host.parse().ok()? {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };

    // The constraint is an address followed by a mask of the same length.
    let network = network.as_bytes();
    if network.len() != address.len() * 2 {
        return Some(false);
    }
    let (base, mask) = network.split_at(address.len());
    Some((0..address.len()).all(|index| (address[index] ^ base[index]) & mask[index] == 0))
}

/// The subject's public key as a DER-encoded SubjectPublicKeyInfo, if the certificate can be
/// parsed.
pub fn public_key(certificate: &[u8]) -> Option<Vec<u8>> {
    let certificate = Certificate::from_der(certificate).ok()?;
    let key = certificate.tbs_certificate().subject_public_key_info();
    key.to_der().ok()
}

/// If a certificate is overdue for renewal, returns the time left until it expires. Returns `None`
/// otherwise. An expired or unparsable certificate also gives `None`, because the TLS handshake
/// reports those problems.
///
/// A certificate is overdue if its remaining time is both under two weeks and under a fifth of its
/// lifetime. The second condition avoids constant warnings about short-lived certificates, such as
/// those that last a week and are renewed automatically with a third of their lifetime left.
pub fn expires_soon(certificate: &[u8]) -> Option<Duration> {
    const RENEWAL_MAX: Duration = Duration::from_hours(14 * 24);

    let certificate = Certificate::from_der(certificate).ok()?;
    let validity = certificate.tbs_certificate().validity();
    let not_before = validity.not_before.to_unix_duration();
    let not_after = validity.not_after.to_unix_duration();

    let lifetime = not_after.checked_sub(not_before)?;
    let time_left = not_after.checked_sub(UNIX_EPOCH.elapsed().ok()?)?;
    let is_overdue = time_left < RENEWAL_MAX.min(lifetime / 5);
    is_overdue.then_some(time_left)
}

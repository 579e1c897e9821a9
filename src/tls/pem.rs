//! Extracts certificates and private keys from PEM files, even if pasting has damaged the line breaks
//! or the hyphens.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_cert::der::Decode;
use x509_cert::der::asn1::AnyRef;

use crate::text::pasted::decode;

const CERTIFICATE_LABELS: [&str; 3] = ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"];

/// What is wrong with a PEM file. The error never quotes the file, which may contain a private key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    #[error("no certificate in PEM format")]
    NoCertificate,
    #[error("a damaged certificate")]
    DamagedCertificate,
    #[error("no private key in PEM format")]
    NoKey,
    #[error("a damaged private key")]
    DamagedKey,
    #[error("an encrypted private key")]
    EncryptedKey,
}

/// Returns all certificates in a file. It is an error if there are none.
pub fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let text = repair(file);

    let mut certificates = Vec::new();
    for section in sections(&text) {
        if CERTIFICATE_LABELS.contains(&section.label) {
            let certificate =
                decode_certificate(section.body).ok_or(PemError::DamagedCertificate)?;
            certificates.push(certificate);
        }
    }

    if certificates.is_empty() {
        return Err(PemError::NoCertificate);
    }
    Ok(certificates)
}

/// Returns the first private key in a file.
pub fn private_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, PemError> {
    let text = repair(file);
    let Section { label, body } = sections(&text)
        .find(|section| section.label.ends_with("PRIVATE KEY"))
        .ok_or(PemError::NoKey)?;

    // An encrypted PKCS #8 key has `ENCRYPTED` in its label. OpenSSL's older format puts the word
    // in a `Proc-Type` header instead.
    if label.starts_with("ENCRYPTED") || body.contains("ENCRYPTED") {
        return Err(PemError::EncryptedKey);
    }
    PrivateKeyDer::from_pem_slice(&strict_pem(label, body)).map_err(|_| PemError::DamagedKey)
}

/// Decodes a file and undoes two kinds of damage: line breaks that were turned into a literal `\n`,
/// and hyphens that were turned into typographic dashes.
fn repair(file: &[u8]) -> String {
    // A lossy conversion is safe here: the PEM blocks are ASCII, and we ignore the text around
    // them.
    let text = decode(file).unwrap_or_else(|| String::from_utf8_lossy(file).into_owned());
    text.replace("\\r", "")
        .replace("\\n", "\n")
        .replace(['–', '—'], "--")
}

/// A block that runs from `-----BEGIN label-----` to `-----END label-----`. The `body` still includes
/// the adjacent hyphens, which [`strict_pem`] removes.
struct Section<'a> {
    label: &'a str,
    body: &'a str,
}

/// Finds the `BEGIN`/`END` blocks in `text`. The markers may have any number of hyphens.
fn sections(text: &str) -> impl Iterator<Item = Section<'_>> {
    text.split("-BEGIN ").skip(1).filter_map(|section| {
        let (label, rest) = section.split_once('-')?;
        let (body, _) = rest.split_once("-END ")?;
        Some(Section {
            label: label.trim(),
            body,
        })
    })
}

/// Rebuilds a section in the form that a strict parser accepts.
fn strict_pem(label: &str, body: &str) -> Vec<u8> {
    // Keep only the Base64 text. Some programs add headers such as `Comment: …`, so skip those lines.
    let base64: String = body
        .lines()
        .filter(|line| !line.contains(':'))
        .flat_map(str::chars)
        .filter(|&c| c.is_ascii_alphanumeric() || "+/=".contains(c))
        .collect();

    format!("-----BEGIN {label}-----\n{base64}\n-----END {label}-----\n").into_bytes()
}

/// Decodes the body of a certificate section. Returns `None` if the body is damaged.
fn decode_certificate(body: &str) -> Option<CertificateDer<'static>> {
    let der = CertificateDer::from_pem_slice(&strict_pem("CERTIFICATE", body)).ok()?;

    // `openssl x509 -trustout` appends its trust settings to the certificate, and rustls would
    // refuse those extra bytes.
    let (_certificate, trailer) = AnyRef::from_der_partial(&der).ok()?;
    Some(der.strip_suffix(trailer)?.to_vec().into())
}

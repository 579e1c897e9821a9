//! Extracts certificates and private keys from PEM files.

use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_cert::der::{AnyRef, Decode};

/// What is wrong with a PEM file. The error never quotes the file, which may contain a private key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    #[error("no certificate in PEM format")]
    NoCertificate,
    #[error("a damaged certificate")]
    DamagedCertificate,
    #[error(
        "a certificate that cannot be read: each block needs BEGIN CERTIFICATE and END CERTIFICATE \
         markers on lines of their own, with no indentation, byte order mark or TRUSTED"
    )]
    SkippedCertificate,
    #[error("no private key in PEM format")]
    NoKey,
    #[error("a damaged private key")]
    DamagedKey,
    #[error("an encrypted private key")]
    EncryptedKey,
}

/// Returns all certificates in a file. It is an error if there are none.
pub fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();

    // The parser skips a block that it doesn't recognize, which would go unnoticed until that CA is needed.
    // Each block has two markers.
    let markers = text.matches("CERTIFICATE-----").count();
    match found {
        Ok(certificates) if markers > 2 * certificates.len() => Err(PemError::SkippedCertificate),
        Ok(certificates) if certificates.is_empty() => Err(PemError::NoCertificate),
        // A block that has lost a line is still valid base64, and would only fail in the handshake.
        Ok(certificates)
            if certificates
                .iter()
                .any(|der| AnyRef::from_der(der).is_err()) =>
        {
            Err(PemError::DamagedCertificate)
        }
        Ok(certificates) => Ok(certificates),
        Err(_) if has_encrypted_key(text) => Err(PemError::EncryptedKey),
        Err(_) => Err(PemError::DamagedCertificate),
    }
}

/// Returns the first private key in a file.
pub fn private_key(text: &str) -> Result<PrivateKeyDer<'static>, PemError> {
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| match error {
        _ if has_encrypted_key(text) => PemError::EncryptedKey,
        pem::Error::NoItemsFound => PemError::NoKey,
        _ => PemError::DamagedKey,
    })
}

/// An encrypted PKCS #8 key has this word in its label, and OpenSSL's older format has it in a header
/// that fails the whole file.
fn has_encrypted_key(text: &str) -> bool {
    text.contains("ENCRYPTED")
}

//! Gets the local hostname, resolves hostnames to addresses, and loads the host's trusted
//! certificates.

use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::Path;
use std::{env, io};

use rustls::pki_types::CertificateDer;
use rustls_native_certs::load_certs_from_paths;

use super::os::lookup;

/// The name of the short-lived process that does a helper's lookups in portable mode.
pub const LOOKUP_PROCESS_NAME: &str = "lock-lookup";

/// Whether the user has to allow a program to reach the local network. Since macOS 15, a connection
/// without that permission fails as if there were no route to the host.
pub const LOCAL_NETWORK_NEEDS_PERMISSION: bool = cfg!(target_os = "macos");

/// Returns the local hostname, or an empty string if it's unavailable.
pub fn name() -> String {
    let name = nix::unistd::gethostname().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

/// Resolves a hostname to socket addresses, all with port 0. This call has no timeout of its own,
/// so it can block until the system resolver times out.
pub fn look_up(name: &str) -> io::Result<Vec<SocketAddr>> {
    lookup::addresses(name)
}

/// Returns the certificates of the CAs that this host trusts. `SSL_CERT_FILE` and `SSL_CERT_DIR`
/// override the system's list.
pub fn trusted_certificates() -> Vec<CertificateDer<'static>> {
    lookup::certificates()
}

/// Returns the certificates that these values of `SSL_CERT_FILE` and `SSL_CERT_DIR` stand for. Files that
/// can't be read are left out.
pub fn certificates_in(
    file: Option<&OsStr>,
    directories: Option<&OsStr>,
) -> Vec<CertificateDer<'static>> {
    let mut certificates = load_certs_from_paths(file.map(Path::new), None).certs;
    for directory in directories.into_iter().flat_map(env::split_paths) {
        certificates.extend(load_certs_from_paths(None, Some(&directory)).certs);
    }
    certificates
}

//! Resolves hostnames and loads trusted certificates, using a separate process where necessary.
//!
//! On macOS, getaddrinfo(3) and the Security framework start threads and talk to system daemons.
//! They can crash in a child that has forked without calling exec, and all of our helper processes
//! are such children. So if this process is a forked child or may fork later, we execute tasklock
//! again with [`LOOKUP_PROCESS_NAME`] as its `argv[0]`, and that process prints the answer as JSON.
//!
//! After an upgrade, the new binary does the lookup. If the binary has been deleted, a helper can't
//! look up Redis, and its lease is left to expire.

use std::env;
use std::io::{self, Write};
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::unix::process::CommandExt;
use std::path::{self, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use rustls::pki_types::CertificateDer;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::sys::host::LOOKUP_PROCESS_NAME;

static EXECUTABLE: OnceLock<PathBuf> = OnceLock::new();
static IS_FORKED_CHILD: AtomicBool = AtomicBool::new(false);

#[derive(Serialize, Deserialize)]
enum Request {
    /// The answer is a `Result<Vec<SocketAddr>, String>`.
    Addresses { host: String },
    /// The answer is a `Vec<Vec<u8>>` of certificates in DER format.
    Certificates,
}

/// Records the path of our executable, which may be relative to the initial working directory.
pub(super) fn remember_executable() {
    if let Ok(path) = env::current_exe().and_then(path::absolute) {
        EXECUTABLE.get_or_init(|| path);
    }
}

pub(super) fn stop_resolving_in_this_process() {
    IS_FORKED_CHILD.store(true, Ordering::Relaxed);
}

pub fn addresses(host: &str) -> io::Result<Vec<SocketAddr>> {
    // The main process can use the resolver itself, because it connects only after its last fork.
    if !IS_FORKED_CHILD.load(Ordering::Relaxed) {
        return resolve(host);
    }

    let host = host.to_owned();
    let answer: Result<_, String> = look_up_in_new_process(&Request::Addresses { host })?;
    answer.map_err(io::Error::other)
}

pub fn certificates() -> Vec<CertificateDer<'static>> {
    // If the lookup process fails, load the certificates in this process, even though that may crash
    // a helper that we fork later. Otherwise tasklock would have none of the system's CAs.
    let certificates =
        look_up_in_new_process(&Request::Certificates).unwrap_or_else(|_| load_certificates());
    certificates.into_iter().map(CertificateDer::from).collect()
}

/// Starts a new tasklock process, and returns its answer to `request`.
fn look_up_in_new_process<Answer: DeserializeOwned>(request: &Request) -> io::Result<Answer> {
    let executable = EXECUTABLE.get().ok_or(io::ErrorKind::NotFound)?;
    let mut child = Command::new(executable)
        .arg0(LOOKUP_PROCESS_NAME)
        .arg(serde_json::to_string(request)?)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;

    let stdout = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let answer = io::read_to_string(stdout);

    // Ignore the result, because the wait fails if the event loop has already reaped the child.
    let _ = child.wait();
    Ok(serde_json::from_str(&answer?)?)
}

/// If this process was started to do a lookup for another tasklock, prints the answer and returns
/// the code to exit with.
pub fn answer_lookup() -> Option<ExitCode> {
    let mut args = env::args_os();
    if args.next()? != LOOKUP_PROCESS_NAME {
        return None;
    }
    let request = serde_json::from_str(args.next()?.to_str()?).ok()?;

    match print_answer(request) {
        Ok(()) => Some(ExitCode::SUCCESS),
        Err(_) => Some(ExitCode::FAILURE),
    }
}

fn print_answer(request: Request) -> io::Result<()> {
    let answer = match request {
        Request::Addresses { host } => {
            serde_json::to_string(&resolve(&host).map_err(|error| error.to_string()))?
        }
        Request::Certificates => serde_json::to_string(&load_certificates())?,
    };
    writeln!(io::stdout(), "{answer}")
}

fn resolve(host: &str) -> io::Result<Vec<SocketAddr>> {
    Ok((host, 0).to_socket_addrs()?.collect())
}

fn load_certificates() -> Vec<Vec<u8>> {
    // Ignore the errors, because this user may be unable to read some of the system's CAs, and the
    // remaining ones are usually enough.
    let certificates = rustls_native_certs::load_native_certs().certs;
    certificates.iter().map(|der| der.to_vec()).collect()
}

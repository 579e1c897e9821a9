//! Resolves hostnames and loads trusted certificates, in a separate process.
//!
//! On macOS, getaddrinfo(3) and the Security framework start threads and talk to system daemons.
//! Once that has happened, a child that forks without calling exec can crash, and all of our helper
//! processes are such children. A run forks even after it has connected, for a command hook or to replace
//! its guard. So we execute tasklock again with [`LOOKUP_PROCESS_NAME`] as its `argv[0]`, and that process
//! prints the answer as JSON.
//!
//! After an upgrade, the new binary does the lookup. If that process can't be started, for example because
//! the binary has been deleted, we take the risk and do the lookup ourselves.

use std::env;
use std::io::{self, Write};
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::unix::process::{CommandExt, parent_id};
use std::path::{self, PathBuf};
use std::process::{self, Child, Command, ExitCode, Stdio};
use std::sync::OnceLock;
use std::thread::sleep;
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::sys::host::LOOKUP_PROCESS_NAME;
use crate::sys::thread;

const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

static EXECUTABLE: OnceLock<PathBuf> = OnceLock::new();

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

pub fn addresses(host: &str) -> io::Result<Vec<SocketAddr>> {
    let request = Request::Addresses {
        host: host.to_owned(),
    };
    let Ok(process) = start_lookup(&request) else {
        return resolve(host);
    };

    let answer: Result<_, String> = read_answer(process)?;
    answer.map_err(io::Error::other)
}

pub fn certificates() -> Vec<CertificateDer<'static>> {
    // After any failure, load the certificates in this process. Otherwise tasklock would have none of the
    // system's CAs.
    let answer = start_lookup(&Request::Certificates).and_then(read_answer);
    let certificates = answer.unwrap_or_else(|_| load_certificates());
    certificates.into_iter().map(CertificateDer::from).collect()
}

/// Starts a new tasklock process that answers `request`.
fn start_lookup(request: &Request) -> io::Result<Child> {
    let executable = EXECUTABLE.get().ok_or(io::ErrorKind::NotFound)?;
    Command::new(executable)
        .arg0(LOOKUP_PROCESS_NAME)
        .arg(serde_json::to_string(request)?)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
}

fn read_answer<Answer: DeserializeOwned>(mut process: Child) -> io::Result<Answer> {
    let stdout = process.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let answer = io::read_to_string(stdout);

    // Ignore the result, because the wait fails if the event loop has already reaped the child.
    let _ = process.wait();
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

    exit_with_parent();
    match print_answer(request) {
        Ok(()) => Some(ExitCode::SUCCESS),
        Err(_) => Some(ExitCode::FAILURE),
    }
}

/// Makes this process exit once the tasklock that wants the answer is gone. Otherwise, a silent name
/// server would keep this process alive for up to a minute, with any descriptors that it has inherited.
#[expect(clippy::exit, reason = "the main thread is blocked in the lookup")]
fn exit_with_parent() {
    let parent = parent_id();

    // The lookup itself works without this thread.
    let _ = thread::spawn("parent-check", move || {
        while parent_id() == parent {
            sleep(PARENT_CHECK_INTERVAL);
        }
        process::exit(1);
    });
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

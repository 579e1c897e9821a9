//! Works out why a request failed. For example, the server may be a Sentinel or a proxy, or the URL
//! may have the wrong TLS setting. The diagnosis sends extra requests, but never runs past the
//! original request's deadline.

use std::collections::HashMap;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use redis::{Cmd, Value, cmd, from_redis_value};

use super::deadline::{halfway, has_passed, time_left};
use super::router::Purpose;
use super::server::{Login, Server};
use crate::model::StoreErrorKind;
use crate::store::redis::error::{Error, Result};
use crate::sys;
use crate::tls::{Policy, Tls};

/// The time limit for each diagnostic request. The original request's deadline also applies.
const PROBE_MAX: Duration = Duration::from_secs(1);

/// Sends a diagnostic request to exactly one server, on a new connection, with a deadline.
type Query = fn(&Server, &Cmd, Instant) -> Result<Value>;

/// Explains the failed requests of one route.
pub struct Diagnostician {
    query: Query,
    /// Whether any script has run successfully. If so, the URL must be right, and later failures of
    /// scripts don't need to be diagnosed.
    has_run_script: bool,
    /// The most recent explanation for why the server closes the connection when it gets a script.
    /// Only a diagnosis that finished before its deadline is saved here.
    why_closed: Option<Error>,
}

impl Diagnostician {
    pub fn new(query: Query) -> Diagnostician {
        Diagnostician {
            query,
            has_run_script: false,
            why_closed: None,
        }
    }

    /// Call this before the request is sent. Returns `None` if a failure needs no diagnosis.
    pub fn prepare(
        &self,
        server: &Server,
        purpose: Purpose,
        deadline: Instant,
    ) -> Option<Diagnosis> {
        let is_script = purpose != Purpose::Optional;
        if is_script && self.has_run_script {
            return None;
        }

        let plaintext_probe = if server.has_tls() {
            PlaintextProbe::schedule(self.query, server.clone(), deadline)
        } else {
            None
        };
        Some(Diagnosis {
            query: self.query,
            is_script,
            deadline,
            plaintext_probe,
        })
    }

    pub fn record_success(&mut self, purpose: Purpose) {
        self.has_run_script |= purpose != Purpose::Optional;
    }

    /// Adds the likely cause to an `error` from `server`, if there is enough time to find it.
    pub fn explain(
        &mut self,
        diagnosis: Option<Diagnosis>,
        server: &Server,
        error: Error,
    ) -> Error {
        let Some(diagnosis) = diagnosis else {
            return error;
        };

        match error.kind() {
            StoreErrorKind::Closed if diagnosis.is_script => {
                // Subcommands retry until they time out, and show only the last error. The last
                // attempt may not have had time for a diagnosis, so reuse an earlier explanation.
                let error = diagnosis.explain_closed(server, error);
                if !has_passed(diagnosis.deadline) {
                    self.why_closed = Some(error.clone());
                }
                self.why_closed.clone().unwrap_or(error)
            }
            StoreErrorKind::Closed => diagnosis.explain_closed(server, error),
            StoreErrorKind::Silent => diagnosis.explain_handshake_timeout(server, error),
            StoreErrorKind::UnknownCommand => diagnosis.explain_unknown_command(server, error),
            _ => error,
        }
    }
}

/// What we need to explain the failure of one request.
pub struct Diagnosis {
    query: Query,
    /// Some proxies accept only scripts, and others accept only plain commands.
    is_script: bool,
    deadline: Instant,
    /// This is `None` if the URL doesn't use TLS, or if no thread could be started.
    plaintext_probe: Option<PlaintextProbe>,
}

impl Diagnosis {
    fn explain_closed(&self, server: &Server, error: Error) -> Error {
        let server = Box::new(server.clone());

        // If the other kind of request gets through, a proxy is filtering the commands.
        if self.is_script {
            if answers(self.query, &server, &cmd("PING"), self.deadline) {
                return Error::ClosesOnScripts { server };
            }
        } else if answers(
            self.query,
            &server,
            cmd("EVAL").arg("return 1").arg(0),
            self.deadline,
        ) {
            return Error::ClosesOnPlainCommands { server };
        }

        if answers_with_other_scheme(self.query, &server, self.deadline) {
            let error = Box::new(error);
            return Error::WrongScheme { error, server };
        }

        // If the probes ran out of time, their failure proves nothing, so don't suggest a cause.
        if has_passed(self.deadline) {
            return error;
        }
        Error::NothingBehindProxy(Box::new(error))
    }

    fn explain_handshake_timeout(self, server: &Server, error: Error) -> Error {
        if let Some(probe) = self.plaintext_probe
            && probe.was_answered(self.deadline)
        {
            return Error::WrongScheme {
                error: Box::new(error),
                server: Box::new(server.clone()),
            };
        }
        error
    }

    /// A Sentinel rejects most commands as unknown, so check whether the server is a Sentinel.
    fn explain_unknown_command(&self, server: &Server, error: Error) -> Error {
        let command = cmd("SENTINEL").arg("MASTERS").take();
        let reply = (self.query)(server, &command, probe_deadline(self.deadline));
        let Ok(Ok(masters)) = reply.map(from_redis_value::<Vec<HashMap<String, String>>>) else {
            return error;
        };

        Error::IsSentinel {
            server: Box::new(server.clone()),
            master_name: masters
                .first()
                .and_then(|master| master.get("name"))
                .cloned(),
        }
    }
}

/// Checks in the background whether a server answers without TLS.
///
/// A server without TLS never replies to a TLS handshake, so the original request hangs until its
/// deadline, leaving no time for a probe. The probe therefore starts halfway to the deadline.
/// Dropping this value before then cancels the probe.
struct PlaintextProbe {
    start_now: Sender<()>,
    result: Receiver<bool>,
}

impl PlaintextProbe {
    /// Returns `None` if no thread can be started.
    fn schedule(query: Query, server: Server, deadline: Instant) -> Option<PlaintextProbe> {
        let (start_now, start) = mpsc::channel();
        let (report, result) = mpsc::channel();
        let delay = time_left(halfway(deadline));

        let probe = move || {
            let is_cancelled = start.recv_timeout(delay) == Err(RecvTimeoutError::Disconnected);
            if !is_cancelled {
                let _ = report.send(answers_with_other_scheme(query, &server, deadline));
            }
        };
        sys::thread::spawn("probe", probe).ok()?;
        Some(PlaintextProbe { start_now, result })
    }

    fn was_answered(self, deadline: Instant) -> bool {
        // Sending fails if the probe has already finished.
        let _ = self.start_now.send(());

        self.result.recv_timeout(time_left(deadline)) == Ok(true)
    }
}

/// Whether the server answers when we use the opposite TLS setting from the one in the URL.
fn answers_with_other_scheme(query: Query, server: &Server, deadline: Instant) -> bool {
    let tls = if server.has_tls() {
        None
    } else {
        Tls::new(Policy::Insecure, None).ok()
    };

    // The connection is either unencrypted or unverified, so it must not carry the password.
    let anonymous = server.clone().with_tls(tls).with_login(Login::default());
    answers(query, &anonymous, &cmd("PING"), deadline)
}

/// Whether the server sends any reply, even an error reply or a TLS alert.
fn answers(query: Query, server: &Server, command: &Cmd, deadline: Instant) -> bool {
    let Err(error) = query(server, command, probe_deadline(deadline)) else {
        return true;
    };

    match error.without_referrer() {
        // With an invalid message, what the server sent wasn't TLS at all.
        Error::Tls { cause, .. } => !matches!(**cause, rustls::Error::InvalidMessage(_)),
        error => error.is_reply(),
    }
}

fn probe_deadline(deadline: Instant) -> Instant {
    deadline.min(Instant::now() + PROBE_MAX)
}

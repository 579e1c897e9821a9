//! A mock of a chat service's incoming webhook, on loopback.

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::Value;

use super::PATIENCE;
use super::listener::Listener;
use super::tls::Certificates;

/// How the service treats one connection.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Reply {
    Status(u16),
    /// Status 429, with this many seconds in `Retry-After`.
    RetryAfter(u32),
    /// Status 503, with a date this many seconds ahead in `Retry-After`.
    RetryAtDate(u64),
    /// Status 200, after this time.
    AcceptAfter(Duration),
    Disconnect,
    /// Says nothing until the client gives up.
    Hang,
    /// Like `Hang`, but doesn't even answer the TLS handshake.
    HangInHandshake,
}

#[derive(Debug)]
pub(crate) struct Request {
    /// The request line and the headers.
    pub(crate) head: String,
    pub(crate) body: String,
    reply: Reply,
}

impl Request {
    #[track_caller]
    pub(crate) fn text(&self) -> String {
        let body: Value = serde_json::from_str(&self.body).unwrap();
        body["text"].as_str().unwrap().to_owned()
    }
}

pub(crate) struct Chat {
    /// The scheme, host and port.
    pub(crate) origin: String,
    certificates: Option<Certificates>,
    requests: Receiver<Request>,
    _listener: Listener,
}

impl Chat {
    /// A service that gives these `replies` first, and then accepts every request.
    pub(crate) fn http(replies: &[Reply]) -> Chat {
        Chat::start(in_order(replies), None)
    }

    /// Like [`Chat::http`], but clients have to trust [`Chat::ca`].
    pub(crate) fn https(replies: &[Reply]) -> Chat {
        Chat::start(in_order(replies), Some(Certificates::new()))
    }

    pub(crate) fn with_certificates(certificates: Certificates) -> Chat {
        Chat::start(in_order(&[]), Some(certificates))
    }

    /// A service that accepts one message a second, and gives the `refusal` in between.
    pub(crate) fn rate_limited(refusal: Reply) -> Chat {
        let mut busy_until = Instant::now();
        let next_reply = move || {
            if Instant::now() < busy_until {
                return refusal;
            }
            busy_until = Instant::now() + Duration::from_secs(1);
            Reply::Status(200)
        };
        Chat::start(next_reply, None)
    }

    /// A service that gives the `refusal` for some time after its first request.
    pub(crate) fn busy_for(time: Duration, refusal: Reply) -> Chat {
        let mut first_request_at = None;
        let next_reply = move || {
            let is_busy = first_request_at.get_or_insert_with(Instant::now).elapsed() < time;
            if is_busy { refusal } else { Reply::Status(200) }
        };
        Chat::start(next_reply, None)
    }

    fn start(
        mut next_reply: impl FnMut() -> Reply + Send + 'static,
        certificates: Option<Certificates>,
    ) -> Chat {
        let tls = certificates.as_ref().map(tls_config);
        let scheme = if tls.is_some() { "https" } else { "http" };
        let (sender, requests) = mpsc::channel();

        let listener = Listener::start(move |socket| {
            let reply = next_reply();

            // A client may hang up at any point, for example if it distrusts the certificate.
            let _ = match &tls {
                Some(_) if reply == Reply::HangInHandshake => {
                    io::copy(&mut &socket, &mut io::sink()).map(drop)
                }
                Some(config) => {
                    let connection = ServerConnection::new(Arc::clone(config)).unwrap();
                    serve(StreamOwned::new(connection, socket), reply, &sender)
                }
                None => serve(socket, reply, &sender),
            };
        });
        Chat {
            origin: format!("{scheme}://localhost:{}", listener.address().port()),
            certificates,
            requests,
            _listener: listener,
        }
    }

    /// The webhook's URL, whose path contains "s3cret".
    pub(crate) fn url(&self) -> String {
        format!("{}/services/s3cret", self.origin)
    }

    /// The value for `SSL_CERT_FILE`.
    pub(crate) fn ca(&self) -> OsString {
        self.certificates.as_ref().unwrap().ca().into()
    }

    /// The requests since the last call, including those that were refused.
    pub(crate) fn take_requests(&self) -> Vec<Request> {
        self.requests.try_iter().collect()
    }

    #[track_caller]
    pub(crate) fn wait_for_request(&self) -> Request {
        self.requests.recv_timeout(PATIENCE).unwrap()
    }

    /// The requests that were accepted since the last call.
    pub(crate) fn take_messages(&self) -> Vec<Request> {
        let mut requests = self.take_requests();
        requests.retain(|request| {
            matches!(
                request.reply,
                Reply::Status(200..300) | Reply::AcceptAfter(_)
            )
        });
        requests
    }

    /// The only request that was accepted since the last call.
    #[track_caller]
    pub(crate) fn only_message(&self) -> Request {
        let mut requests = self.take_messages();
        assert_eq!(requests.len(), 1, "{requests:?}");
        requests.remove(0)
    }
}

fn in_order(replies: &[Reply]) -> impl FnMut() -> Reply + use<> {
    let mut replies = Vec::from(replies).into_iter();
    move || replies.next().unwrap_or(Reply::Status(200))
}

fn tls_config(certificates: &Certificates) -> Arc<ServerConfig> {
    let files = certificates.server();
    let certificate = CertificateDer::from_pem_file(&files.cert).unwrap();
    let key = PrivateKeyDer::from_pem_file(&files.key).unwrap();

    #[expect(deprecated, reason = "ring has no post-quantum algorithms")]
    let builder = ServerConfig::builder().with_no_client_auth();
    Arc::new(builder.with_single_cert(vec![certificate], key).unwrap())
}

fn serve(
    mut stream: impl Read + Write,
    reply: Reply,
    requests: &Sender<Request>,
) -> io::Result<()> {
    let (head, body) = read_request(BufReader::new(&mut stream))?;
    let request_line = head.lines().next().unwrap().to_owned();
    let _ = requests.send(Request { head, body, reply });

    let (status, header) = match reply {
        Reply::Status(status) => (status, "Location: /elsewhere".to_owned()),
        Reply::RetryAfter(seconds) => (429, format!("Retry-After: {seconds}")),
        Reply::RetryAtDate(seconds) => {
            let date = Timestamp::now() + Duration::from_secs(seconds);
            (
                503,
                date.strftime("Retry-After: %a, %d %b %Y %T GMT")
                    .to_string(),
            )
        }
        Reply::AcceptAfter(delay) => {
            thread::sleep(delay);
            (200, "Server: mock".to_owned())
        }
        Reply::Disconnect => return Ok(()),
        Reply::Hang | Reply::HangInHandshake => return stream.read_exact(&mut [0]),
    };

    // Like many error pages, the body repeats the path.
    let length = request_line.len();
    let headers = format!("{header}\r\nConnection: close\r\nContent-Length: {length}");
    stream.write_all(
        format!("HTTP/1.1 {status} Mock\r\n{headers}\r\n\r\n{request_line}").as_bytes(),
    )?;
    stream.flush()
}

fn read_request(mut reader: impl BufRead) -> io::Result<(String, String)> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if reader.read_line(&mut head)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }

    let headers = head.to_ascii_lowercase();
    let length = headers
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    let body = io::read_to_string(reader.take(length.unwrap_or("0").parse().unwrap()))?;
    Ok((head, body))
}

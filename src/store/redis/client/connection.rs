//! The Redis protocol on one open connection: commands, replies and Pub/Sub messages.

use std::io::{ErrorKind, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{mem, slice};

use redis::{Cmd, FromRedisValue, Parser, PushKind, RedisResult, Value, cmd, from_redis_value};

use super::classify::classify;
use super::server::{Endpoint, Login};
use super::socket::{Blocking, Socket};
use super::stream::Stream;
use crate::store::redis::error::Result;

/// How long to wait for a reply on a connection that has been idle. A firewall may have silently
/// dropped the connection in the meantime.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// Tells a connection from every other connection of this process.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct ConnectionId(u64);

/// An open connection to one address. It must be dropped after any error other than an error reply,
/// because a late reply could be mistaken for the reply to the next command.
pub struct Connection {
    id: ConnectionId,
    endpoint: Endpoint,
    stream: Stream,
    parser: Parser,
    last_round_trip: Duration,
    /// Whether we have subscribed to a channel. If so, Pub/Sub messages can arrive between replies.
    is_listening: bool,
    /// Whether we skipped a Pub/Sub message while waiting for a reply.
    has_skipped_message: bool,
}

impl Connection {
    /// Connects to `endpoint` and logs in.
    pub fn open(endpoint: Endpoint, deadline: Instant) -> Result<Connection> {
        let socket = Socket::connect(&endpoint.address, deadline)
            .map_err(|error| classify(&endpoint.server, &error.into()))?;
        Connection::log_in(endpoint, socket, deadline)
    }

    /// Sets up a new socket: logs in and selects the database, in a single round trip.
    ///
    /// Pipelining the first request with the login would save a round trip, but it isn't safe.
    /// Redis executes pipelined commands even if an earlier one has failed, so the request could
    /// take a lock as the default user, or in database 0.
    pub(super) fn log_in(
        endpoint: Endpoint,
        socket: Socket,
        deadline: Instant,
    ) -> Result<Connection> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);

        let stream = Stream::new(&endpoint.server, socket)
            .map_err(|error| classify(&endpoint.server, &error.into()))?;
        let setup = login_commands(endpoint.server.login());
        let mut connection = Connection {
            id: ConnectionId(NEXT_ID.fetch_add(1, Ordering::Relaxed)),
            endpoint,
            stream,
            parser: Parser::new(),
            last_round_trip: Duration::ZERO,
            is_listening: false,
            has_skipped_message: false,
        };

        if !setup.is_empty() {
            let result = connection.pipeline(&setup, deadline);
            connection.classified(result)?;
        }
        Ok(connection)
    }

    pub fn id(&self) -> ConnectionId {
        self.id
    }

    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The DER-encoded certificate that the server presented.
    pub fn server_certificate(&self) -> Option<&[u8]> {
        Some(self.stream.server_certificate()?)
    }

    pub(super) fn last_round_trip(&self) -> Duration {
        self.last_round_trip
    }

    /// When to stop waiting for a reply if this connection may have been dropped while it was idle.
    pub fn idle_deadline(&self, deadline: Instant) -> Instant {
        // Give a slow server more time, or we would reconnect for every command.
        let timeout = IDLE_TIMEOUT.max(self.last_round_trip * 2);
        deadline.min(Instant::now() + timeout)
    }

    pub fn query<T: FromRedisValue>(&mut self, command: &Cmd, deadline: Instant) -> Result<T> {
        let result = self.query_raw(command, deadline);
        self.classified(result)
    }

    /// Like [`Connection::query`], but returns the redis crate's original error, for callers that
    /// need its details.
    pub(super) fn query_raw<T: FromRedisValue>(
        &mut self,
        command: &Cmd,
        deadline: Instant,
    ) -> RedisResult<T> {
        let reply = self.pipeline(slice::from_ref(command), deadline)?;
        Ok(from_redis_value(reply)?)
    }

    /// Logs in and sends `command` in the same round trip. The command must be read-only, because
    /// the server receives the command even if the login fails.
    pub(super) fn log_in_and_query<T: FromRedisValue>(
        &mut self,
        login: &Login,
        command: &Cmd,
        deadline: Instant,
    ) -> RedisResult<T> {
        let mut commands = login_commands(login);
        commands.push(command.clone());

        let reply = self.pipeline(&commands, deadline)?;
        Ok(from_redis_value(reply)?)
    }

    /// Subscribes to `channel`. Afterwards, the connection accepts no other commands, but this
    /// method can be called again.
    pub fn subscribe(&mut self, channel: &str, deadline: Instant) -> Result<()> {
        self.is_listening = true;
        self.query::<Value>(cmd("SUBSCRIBE").arg(channel), deadline)?;
        Ok(())
    }

    /// Subscribes to `channel` while keeping the connection usable for other commands. If the
    /// server refuses, this still returns `Ok`, but [`Connection::is_listening`] stays false.
    pub fn listen(&mut self, channel: &str, deadline: Instant) -> Result<()> {
        // In RESP2, a subscribed connection accepts no other commands, so switch to RESP3 first.
        // Some proxies accept HELLO but carry on in RESP2. Maps and pushes exist only in RESP3, so
        // the type of each reply shows whether the switch has really happened.
        for command in [cmd("HELLO").arg(3), cmd("SUBSCRIBE").arg(channel)] {
            match self.query(command, self.idle_deadline(deadline)) {
                Ok(Value::Map(_) | Value::Push { .. }) => {}
                Err(error) if !error.is_reply() => return Err(error),
                Ok(_) | Err(_) => return Ok(()),
            }
        }

        self.is_listening = true;
        Ok(())
    }

    pub fn is_listening(&self) -> bool {
        self.is_listening
    }

    /// Whether a Pub/Sub message arrived while we were reading replies. The message has already
    /// been read from the socket, so polling the socket won't detect it.
    pub fn take_message(&mut self) -> bool {
        // Set an expired deadline, so that the parser reads only what is already in its buffer.
        self.stream.set_blocking(Blocking::Until(Instant::now()));
        mem::take(&mut self.has_skipped_message) || self.read_value().is_ok()
    }

    /// Discards all pending input, and returns whether the connection is still open.
    pub fn drain(&mut self) -> bool {
        self.stream.set_blocking(Blocking::Never);
        self.stream.reset_size_limit();

        loop {
            match self.stream.read(&mut [0; 1024]) {
                Ok(0) => return false,
                Ok(_) => {}
                Err(error) => return error.kind() == ErrorKind::WouldBlock,
            }
        }
    }

    fn classified<T>(&self, result: RedisResult<T>) -> Result<T> {
        result.map_err(|error| classify(&self.endpoint.server, &error))
    }

    /// Sends several commands at once. Returns the first error, or the last reply if they all
    /// succeed.
    fn pipeline(&mut self, commands: &[Cmd], deadline: Instant) -> RedisResult<Value> {
        let sent_at = Instant::now();
        self.stream.set_blocking(Blocking::Until(deadline));
        let packed: Vec<u8> = commands.iter().flat_map(Cmd::get_packed_command).collect();
        self.stream.send(&packed)?;

        let mut reply = Value::Nil;
        for _ in commands {
            let value = self.read_reply()?;
            self.last_round_trip = sent_at.elapsed();
            reply = value.extract_error()?;
        }
        Ok(reply)
    }

    fn read_reply(&mut self) -> RedisResult<Value> {
        loop {
            let value = self.read_value()?;
            if !self.is_message(&value) {
                return Ok(value);
            }
            self.has_skipped_message = true;
        }
    }

    /// Reads the next reply or message.
    fn read_value(&mut self) -> RedisResult<Value> {
        self.stream.reset_size_limit();
        self.parser.parse_value(&mut self.stream)
    }

    /// Whether `value` is a message from our channel, as opposed to the reply to a command.
    fn is_message(&self, value: &Value) -> bool {
        match value {
            Value::Push { kind, .. } => *kind != PushKind::Subscribe,
            // In RESP2, messages are plain arrays. Kvrocks sends them that way in RESP3 too.
            Value::Array(items) if self.is_listening => {
                matches!(&items[..], [Value::BulkString(kind), _, _] if kind == b"message")
            }
            _ => false,
        }
    }
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}

/// The `AUTH` and `SELECT` commands that `login` calls for, if any.
fn login_commands(login: &Login) -> Vec<Cmd> {
    let mut commands = Vec::new();
    if login.username.is_some() || login.password.is_some() {
        let password = login.password.as_deref().unwrap_or_default();

        // A username of `None` adds no argument, which gives the one-argument form of AUTH.
        commands.push(cmd("AUTH").arg(&login.username).arg(password).take());
    }
    if login.database != 0 {
        commands.push(cmd("SELECT").arg(login.database).take());
    }
    commands
}

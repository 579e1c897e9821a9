//! The commands that a server received, in its own order (`MONITOR`).

use std::io::{BufRead, BufReader};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use redis::Value;

use super::redis::Server;
use super::resp::Connection;
use super::wait_until;

/// Records until it is dropped.
pub(crate) struct Monitor<'a> {
    server: &'a Server,
    stream: TcpStream,
    lines: Arc<Mutex<Vec<String>>>,
    reader: Option<JoinHandle<()>>,
    markers: AtomicU32,
}

impl<'a> Monitor<'a> {
    pub(super) fn start(server: &'a Server, mut connection: Connection) -> Monitor<'a> {
        assert_eq!(connection.call(&["MONITOR"]).unwrap(), Value::Okay);
        let stream = connection.into_stream();
        stream.set_read_timeout(None).unwrap();
        let lines = Arc::new(Mutex::new(Vec::new()));
        let (copy, all) = (stream.try_clone().unwrap(), Arc::clone(&lines));
        let reader = thread::spawn(move || {
            for line in BufReader::new(copy).lines().map_while(Result::ok) {
                all.lock().unwrap().push(line);
            }
        });
        Monitor {
            server,
            stream,
            lines,
            reader: Some(reader),
            markers: AtomicU32::new(0),
        }
    }

    /// The commands of clients since the start, in capitals. Those of the tests are left out, and the
    /// server itself leaves out AUTH.
    #[track_caller]
    pub(crate) fn names(&self) -> Vec<String> {
        let commands = self.commands();
        let own = self.server.own_addresses();
        let of_clients = commands
            .into_iter()
            .filter(|(it, _)| it != "lua" && !own.contains(it));
        of_clients.map(|(_, name)| name).collect()
    }

    /// The commands that scripts called since the start.
    #[track_caller]
    pub(crate) fn in_scripts(&self) -> Vec<String> {
        let commands = self.commands().into_iter();
        commands
            .filter(|(client, _)| client == "lua")
            .map(|(_, name)| name)
            .collect()
    }

    /// How many words these commands have: a script that reads more fields has more to do.
    #[track_caller]
    pub(crate) fn words_in_scripts(&self) -> usize {
        self.in_scripts();
        let lines = self.lines.lock().unwrap();
        let of_scripts = lines.iter().filter(|line| line.contains(" lua] "));
        of_scripts
            .map(|line| line.matches("\" \"").count() + 1)
            .sum()
    }

    /// Clients and commands. A marker shows that the server has reported everything.
    #[track_caller]
    fn commands(&self) -> Vec<(String, String)> {
        let marker = format!("marker-{}\"", self.markers.fetch_add(1, Ordering::Relaxed));
        self.server.command(&["ECHO", marker.trim_end_matches('"')]);
        wait_until!({
            self.lines
                .lock()
                .unwrap()
                .iter()
                .any(|line| line.ends_with(&marker))
        });
        let lines = self.lines.lock().unwrap();
        lines.iter().filter_map(|line| parse(line)).collect()
    }
}

impl Drop for Monitor<'_> {
    fn drop(&mut self) {
        let _ = self.stream.shutdown(Shutdown::Both); // the server may be gone
        if let Some(reader) = self.reader.take() {
            let _ = reader.join();
        }
    }
}

/// Reads `+1339518083.107412 [0 127.0.0.1:60866] "set" "key" "value"`.
fn parse(line: &str) -> Option<(String, String)> {
    let (origin, words) = line.split_once("] \"")?;
    let (_, client) = origin.rsplit_once(' ')?;
    Some((
        client.to_owned(),
        words.split('"').next()?.to_ascii_uppercase(),
    ))
}

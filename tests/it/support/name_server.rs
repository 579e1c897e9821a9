//! A DNS server on loopback that can be slow or silent. Only root can start one, because the C
//! library always sends its queries to port 53.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;

use super::cmd::Cmd;
use super::faults::{Faults, expect_all_fired};
use super::process::with_file;
use super::proxy::Proxy;
use super::scratch::Scratch;
use super::{wait_for_some, wait_until};

const HEADER_LENGTH: usize = 12;
const TYPE_A: u8 = 1;

/// Gives every name the same IPv4 addresses, at first 127.0.0.1.
pub(crate) struct NameServer {
    socket: Arc<UdpSocket>,
    state: Arc<Mutex<State>>,
}

struct State {
    addresses: Vec<Ipv4Addr>,
    delay: Duration,
    is_silent: bool,
    queries: usize,
    faults: Faults,
}

impl NameServer {
    pub(crate) fn start() -> NameServer {
        // Other tests run their own name servers concurrently.
        let bind = |number| UdpSocket::bind((Ipv4Addr::new(127, 83, 0, number), 53)).ok();
        let socket = Arc::new(wait_for_some!((1..u8::MAX).find_map(bind)));
        let state = Arc::new(Mutex::new(State {
            addresses: vec![Ipv4Addr::LOCALHOST],
            delay: Duration::ZERO,
            is_silent: false,
            queries: 0,
            faults: Faults::default(),
        }));

        let thread_socket = Arc::clone(&socket);
        let thread_state = Arc::downgrade(&state);
        thread::spawn(move || serve(&thread_socket, &thread_state));
        NameServer { socket, state }
    }

    /// The line for /etc/resolv.conf.
    pub(crate) fn line(&self) -> String {
        format!("nameserver {}\n", self.socket.local_addr().unwrap().ip())
    }

    pub(crate) fn point_to(&self, address: Ipv4Addr) {
        self.state.lock().unwrap().addresses = vec![address];
    }

    pub(crate) fn point_to_proxies<'a>(&self, proxies: impl IntoIterator<Item = &'a Proxy>) {
        let address_of = |proxy: &Proxy| match proxy.address().ip() {
            IpAddr::V4(address) => address,
            IpAddr::V6(address) => panic!("{address} doesn't fit in an A record"),
        };
        self.state.lock().unwrap().addresses = proxies.into_iter().map(address_of).collect();
    }

    pub(crate) fn delay_answers(&self, delay: Duration) {
        let mut state = self.state.lock().unwrap();
        state.delay = delay;
        if !delay.is_zero() {
            state.faults.prepare("slow DNS");
        }
    }

    pub(crate) fn fall_silent(&self) {
        let mut state = self.state.lock().unwrap();
        state.is_silent = true;
        state.faults.prepare("silent DNS");
    }

    #[track_caller]
    pub(crate) fn wait_for_query(&self) {
        wait_until!(self.state.lock().unwrap().queries > 0);
    }
}

impl Drop for NameServer {
    fn drop(&mut self) {
        expect_all_fired(|| self.state.lock().unwrap().faults.first_unfired());

        // An empty datagram tells the thread to exit.
        let _ = self.socket.send_to(&[], self.socket.local_addr().unwrap());
    }
}

/// Starts tasklock with its own /etc/resolv.conf.
pub(crate) struct HostWithDns {
    scratch: Scratch,
}

impl HostWithDns {
    pub(crate) fn with_resolv_conf(content: &str) -> HostWithDns {
        let scratch = Scratch::new();
        scratch.write("resolv.conf", content);
        HostWithDns { scratch }
    }

    pub(crate) fn tasklock(&self, url: &str, args: &str) -> Cmd {
        let resolv_conf = with_file("/etc/resolv.conf", &self.scratch.file("resolv.conf"));
        let tasklock = Cmd::tasklock().args(args.split(' '));
        tasklock.env("TASKLOCK_URL", url).under(resolv_conf)
    }
}

/// Answers queries until the [`NameServer`] has been dropped.
fn serve(socket: &Arc<UdpSocket>, state: &Weak<Mutex<State>>) {
    let mut buffer = [0; 512];
    while let Ok((length @ 1.., client)) = socket.recv_from(&mut buffer) {
        let Some(state) = state.upgrade() else { return };
        let mut state = state.lock().unwrap();
        state.queries += 1;
        if state.is_silent {
            state.faults.fire("silent DNS");
            continue;
        }
        if !state.delay.is_zero() {
            state.faults.fire("slow DNS");
        }

        let response = response_to(&buffer[..length], &state.addresses);
        let delay = state.delay;
        let socket = Arc::clone(socket);
        thread::spawn(move || {
            thread::sleep(delay);
            socket.send_to(&response, client).unwrap();
        });
    }
}

/// Builds a response as in RFC 1035, section 4.1. Only a query for an A record gets an answer.
fn response_to(query: &[u8], addresses: &[Ipv4Addr]) -> Vec<u8> {
    // The question is a name that ends with a zero, two bytes for the type and two for the class.
    let body = &query[HEADER_LENGTH..];
    let name_length = body.iter().position(|byte| *byte == 0).unwrap() + 1;
    let question = &body[..name_length + 4];
    let wants_ipv4 = question[name_length + 1] == TYPE_A;
    let answers = if wants_ipv4 { addresses } else { &[] };

    let mut response = query[..2].to_vec();
    response.extend([0x81, 0x80, 0, 1, 0, answers.len() as u8, 0, 0, 0, 0]);
    response.extend(question);
    for address in answers {
        response.extend([0xc0, 12, 0, TYPE_A, 0, 1, 0, 0, 0, 0, 0, 4]);
        response.extend(address.octets());
    }
    response
}

//! Proves that injected faults happened. A test whose fault never fires checks only a healthy setup.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use super::proxy::{Loss, Proxy};
use super::redis::Server;
use super::some_within;

/// The faults that a test has prepared, by description, and whether each has fired.
#[derive(Debug, Default)]
pub(super) struct Faults(BTreeMap<String, bool>);

impl Faults {
    pub(super) fn prepare(&mut self, fault: &str) {
        self.0.entry(fault.to_owned()).or_insert(false);
    }

    pub(super) fn fire(&mut self, fault: &str) {
        self.0.insert(fault.to_owned(), true);
    }

    pub(super) fn first_unfired(&self) -> Option<String> {
        let (fault, _) = self.0.iter().find(|(_, has_fired)| !**has_fired)?;
        Some(fault.clone())
    }
}

/// Fails the test if `unfired` keeps naming a fault. This waits, because a client can exit before a
/// server's thread has read its last request.
pub(super) fn expect_all_fired(unfired: impl Fn() -> Option<String>) {
    if thread::panicking() {
        return;
    }

    some_within(Duration::from_secs(10), || {
        unfired().is_none().then_some(())
    });
    if let Some(fault) = unfired() {
        panic!("this fault never fired: {fault}");
    }
}

#[test]
#[ignore = "slow"]
#[should_panic(expected = "never fired: lose the reply to evalsha")]
fn a_fault_that_no_request_meets_fails_the_test() {
    let server = Server::start();
    Proxy::start(server.address()).lose_reply_to("EVALSHA", Loss::Cut);
}

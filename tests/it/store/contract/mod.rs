//! What Redis and lock files promise. Each promise is a test of both:
//! `store::contract::holding::a_free_lock_is_granted::redis`.
//!
//! A Cluster refuses scripts that name the wrong keys, so some files also try each script there.

use std::any::Any;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tasklock::config::url::TlsFiles;
use tasklock::store::Location;

use crate::support::redis::Server;
use crate::support::store::{PREFIX, location};
use crate::support::{Scratch, cluster};

macro_rules! promises_of_every_store {
    ($($promise:ident)+) => {
        promises! { [local redis] $($promise)+ }
    };
}

macro_rules! promises_of_redis {
    ($($promise:ident)+) => {
        promises! { [redis redis_cluster] $($promise)+ }
    };
}

macro_rules! promises {
    ($stores:tt $($promise:ident)+) => { $(
        mod $promise {
            test_on! { $promise $stores }
        }
    )+ };
}

macro_rules! test_on {
    ($promise:ident [$($store:ident)+]) => { $(
        #[test]
        fn $store() {
            let (location, _server) = crate::store::contract::$store();
            super::$promise(&location);
        }
    )+ };
}

mod dry_run;
mod expiry;
mod failures;
mod forgetting;
mod history;
mod holding;
mod listing;
mod logs;
mod min_hold;
mod once;
mod participants;
mod pausing;
mod pipelines;
mod queue;
mod random;
mod replacing;
mod reservations;
mod sequences;
mod slots;
mod tokens;
mod unlocking;

/// A location that no other test uses, and a value that has to live as long as the test.
type Fixture = (Location, Box<dyn Any>);

fn fixture(url: &str, alive: impl Any) -> Fixture {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let location = location(url, &TlsFiles::default(), &format!("{PREFIX}{number}:"));
    (location, Box::new(alive))
}

fn local() -> Fixture {
    let directory = Scratch::new();
    fixture(&format!("local:{}", directory.path().display()), directory)
}

fn redis() -> Fixture {
    // For all tests that run at the same time.
    static SERVER: Mutex<Weak<Server>> = Mutex::new(Weak::new());
    let mut running = SERVER.lock().unwrap_or_else(PoisonError::into_inner);
    let server = running
        .upgrade()
        .unwrap_or_else(|| Arc::new(Server::start()));
    *running = Arc::downgrade(&server);
    fixture(&server.url(), server)
}

fn redis_cluster() -> Fixture {
    fixture(&cluster::shared().url(), ())
}

//! The promises of SECURITY.md. Above all, whatever comes from the store was written by a stranger.

use std::env;

use crate::support::Host;

mod absurd_records;
mod access;
mod completions;
mod hooks;
mod huge_counters;
mod planted_records;
mod suggestions;

/// Valid lock names that a shell would misread. Most of them then create the file `marker`.
const HOSTILE_NAMES: [&str; 14] = [
    "$(>marker)",
    "`>marker`",
    ";>marker",
    "(touch marker)",
    "';touch marker;'",
    "\";touch marker;\"",
    r"\';touch marker;#",
    "&#39;;touch marker;#",
    "http://h?token=x@h` $(touch marker) #",
    "x://:x';touch marker;@h",
    "TASKLOCK_TOKEN=';touch marker",
    "!! ~ * [a] $HOME",
    "~root",
    "%self",
];

#[track_caller]
fn expect_no_marker(host: &Host, context: &str) {
    assert!(!host.work.file("marker").exists(), "{context}");
}

fn seed() -> u64 {
    env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap())
}

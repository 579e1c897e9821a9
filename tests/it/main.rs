//! The integration tests: the real program on real servers. One binary, linked once.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a test that cannot go on has failed"
)]
#![allow(clippy::disallowed_methods, reason = "no test calls sys::fork")]

mod cli;
mod commands;
mod config;
mod docs;
mod fuzz;
mod lua_modules;
mod on_call;
mod packaging;
mod process;
mod recipes;
mod release_checks;
mod run;
mod scenarios;
mod security;
mod store;
mod support;
mod torture;
mod upgrades;
mod wording;

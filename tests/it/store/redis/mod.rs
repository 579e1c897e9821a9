//! One Redis or Valkey server: what requests cost, what may fail, and what is said about it.

mod clock;
mod connecting;
mod housekeeping;
mod keys;
mod killed_waiters;
mod name_servers;
mod names;
mod queue;
mod recovery;
mod refusals;
mod timeouts;

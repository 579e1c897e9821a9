//! Redis and lock files: what all stores promise, and what is special about each.

mod cluster;
mod contract;
mod following;
mod kvrocks;
mod local;
mod records;
pub(crate) mod redis;
mod sentinel;
mod servers;

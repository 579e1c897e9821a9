//! Locks in a Redis Cluster: what is different from one server.

mod discovery;
mod failover;
mod partition;
mod resharding;

//! Locks in a Redis Cluster: what is different from one server.

mod failing;
mod finding;
mod moving;
mod naming;

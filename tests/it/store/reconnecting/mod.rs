//! A run follows its server when names and connections change without a sign.

mod dns_failover;
mod subscriptions;

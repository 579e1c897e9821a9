//! A Redis client in which every request has a deadline.
//!
//! We use the redis crate only to encode commands and parse replies. The crate's own connections
//! apply their timeout to each read separately, so a request could outlast the lease that it is
//! meant to renew. Its Sentinel support also trusts a single Sentinel, whereas we need a majority,
//! and in version 1.8.5 it can hang on a frozen server.
//!
//! The `router` decides where a request goes and whether it is repeated, and a [`Route`] carries
//! out those decisions. Nothing else here retries or reconnects: a [`Connection`] is one open
//! socket, and is dropped when it fails.

mod classify;
mod cluster;
mod connection;
pub mod deadline;
mod diagnosis;
mod resolver;
mod route;
mod router;
mod sentinel;
mod server;
mod socket;
mod stream;
mod target;

pub use self::connection::{Connection, ConnectionId};
pub use self::resolver::{Freshness, adopt_hosts, known_hosts};
pub use self::route::{Command, Receipt, Route};
pub use self::router::Purpose;
pub use self::sentinel::take_census;
pub use self::server::{Address, Endpoint, Login, LoginHint, Server, Topology};
pub use self::target::{Master, Reload, Target};

//! Replacements for default timeouts that a busy machine can exceed.

use client::{Client, Config, Options};
use harness::poll::DEADLINE;

pub use harness::ETCDCTL_TIMEOUTS;

/// A flag for members that must keep their leader while they wait for a CPU or a disk. It also
/// raises the server's request timeout to 15 s and the minimum lease TTL to 8 s.
pub const STABLE_LEADER: &str = "--election-timeout=5000";

/// The default connection options, with [`DEADLINE`] for dials and keepalive pings.
pub fn dial_options() -> Options {
    Options { dial_timeout: DEADLINE, keepalive_timeout: DEADLINE, ..Options::default() }
}

/// Connects the client library, with [`DEADLINE`] for dials and calls.
pub async fn connect(endpoints: Vec<String>) -> Client {
    let config = Config { endpoints, options: dial_options(), user: None };
    config.connect().sticky().await.unwrap().with_timeout(DEADLINE)
}

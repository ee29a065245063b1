//! The configuration of a transport.

use std::sync::Arc;
use std::time::Duration;

use env::Clock;
use proto::version::Version;
use snap::Snapshots;
use telemetry::Registry;
use types::{ClusterId, MemberId};

use crate::connect::{Connector, Plain};
use crate::limits::{DIAL_TIMEOUT, STREAM_TIMEOUT};

/// The configuration of a [`Transport`](crate::Transport).
pub struct Options {
    /// This member's id.
    pub local: MemberId,
    /// The id of this member's cluster.
    pub cluster: ClusterId,
    /// This member's advertised peer URLs.
    pub advertised: Vec<String>,
    /// The server version advertised to peers; see
    /// [`set_advertised_version`](crate::Transport::set_advertised_version).
    pub advertised_version: Version,
    /// Members that were permanently removed from the cluster. Their messages and streams are
    /// rejected.
    pub removed: Vec<MemberId>,
    /// The dial timeout. etcd uses one second plus the election timeout.
    pub dial_timeout: Duration,
    /// How long an incoming stream may be silent (`--raft-read-timeout`).
    pub read_timeout: Duration,
    /// How long a write to a stream may block (`--raft-write-timeout`).
    pub write_timeout: Duration,
    /// Stores the databases received from peers.
    pub snapshots: Snapshots,
    /// The clock, which records since when a peer is active.
    pub clock: Arc<dyn Clock>,
    /// Opens connections to peers, with or without TLS.
    pub connector: Arc<dyn Connector>,
    /// The registry for the transport's metrics.
    pub registry: Registry,
}

impl Options {
    /// Options with etcd's defaults: no removed members, read and write timeouts of 5 s, a dial
    /// timeout of 2 s, and no TLS.
    #[must_use]
    pub fn new(
        local: MemberId,
        cluster: ClusterId,
        snapshots: Snapshots,
        clock: Arc<dyn Clock>,
        registry: Registry,
    ) -> Self {
        Self {
            local,
            cluster,
            advertised: Vec::new(),
            advertised_version: proto::version::SERVER,
            removed: Vec::new(),
            dial_timeout: DIAL_TIMEOUT,
            read_timeout: STREAM_TIMEOUT,
            write_timeout: STREAM_TIMEOUT,
            snapshots,
            clock,
            connector: Arc::new(Plain),
            registry,
        }
    }
}

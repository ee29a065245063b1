//! Member flags: storage, listeners and limits.

use super::{Flag, Kind, Status, flag};

/// Sorted by name.
#[rustfmt::skip]
pub const FLAGS: &[Flag] = &[
    flag("backend-batch-interval", Kind::Duration, "0s", Status::Supported, "Maximum time before the backend commits (0 = 100ms)"),
    flag("backend-batch-limit", Kind::Int, "0", Status::Supported, "Maximum operations per backend commit (0 = 10000)"),
    flag("backend-bbolt-freelist-type", Kind::Text, "", Status::GoOnly, "How Go's bbolt keeps free pages in memory (array or map); the file is the same"),
    flag("election-timeout", Kind::Uint, "1000", Status::Supported, "Election timeout in ms; >=5x heartbeat, max 50000"),
    flag("grpc-keepalive-interval", Kind::Duration, "2h0m0s", Status::Supported, "Interval between keepalive pings to clients, at least 1s (0 = 2h)"),
    flag("grpc-keepalive-min-time", Kind::Duration, "5s", Status::Supported, "Minimum interval between a client's pings; a client that keeps breaking it is disconnected (0 = 5m)"),
    flag("grpc-keepalive-timeout", Kind::Duration, "20s", Status::Supported, "Timeout for a keepalive ping before the connection is closed (0 = 20s)"),
    flag("heartbeat-interval", Kind::Uint, "100", Status::Supported, "Heartbeat interval (one raft tick) in ms"),
    flag("max-snapshots", Kind::Uint, "5", Status::Supported, "Snapshot files kept (deprecated)"),
    flag("max-wals", Kind::Uint, "5", Status::Supported, "WAL files kept; 0 unlimited"),
    flag("raft-read-timeout", Kind::Duration, "5s", Status::Supported, "Peer connection read timeout, at least 5s"),
    flag("raft-write-timeout", Kind::Duration, "5s", Status::Supported, "Peer connection write timeout, at least 5s"),
    flag("socket-reuse-address", Kind::Bool, "false", Status::Supported, "Set SO_REUSEADDR on listeners; as in Go, it is set without this flag too"),
    flag("socket-reuse-port", Kind::Bool, "false", Status::Supported, "Set SO_REUSEPORT on listeners, so that other processes can bind their ports"),
];

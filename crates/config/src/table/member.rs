//! Member flags: storage, listeners and limits.

use super::{Flag, Kind, Status, flag};

/// Sorted by name.
#[rustfmt::skip]
pub const FLAGS: &[Flag] = &[
    flag("backend-batch-interval", Kind::Duration, "0s", Status::Supported, "Maximum time before the backend commits (0 = 100ms)"),
    flag("backend-batch-limit", Kind::Int, "0", Status::Supported, "Maximum operations per backend commit (0 = 10000)"),
    flag("backend-bbolt-freelist-type", Kind::Text, "", Status::GoOnly, "How Go's bbolt keeps free pages in memory (array or map); the file is the same"),
    flag("data-dir", Kind::Text, "", Status::Supported, "Data directory (empty = <name>.etcd)"),
    flag("election-timeout", Kind::Uint, "1000", Status::Supported, "Election timeout in ms; >=5x heartbeat, max 50000"),
    flag("enable-grpc-gateway", Kind::Bool, "true", Status::Supported, "Serve JSON gateway under /v3/"),
    flag("grpc-keepalive-interval", Kind::Duration, "2h0m0s", Status::Supported, "Interval between keepalive pings to clients, at least 1s (0 = 2h)"),
    flag("grpc-keepalive-min-time", Kind::Duration, "5s", Status::Supported, "Minimum interval between a client's pings; a client that keeps breaking it is disconnected (0 = 5m)"),
    flag("grpc-keepalive-timeout", Kind::Duration, "20s", Status::Supported, "Timeout for a keepalive ping before the connection is closed (0 = 20s)"),
    flag("heartbeat-interval", Kind::Uint, "100", Status::Supported, "Heartbeat interval (one raft tick) in ms"),
    flag("initial-election-tick-advance", Kind::Bool, "true", Status::Supported, "Skip most election ticks on boot"),
    flag("listen-client-http-urls", Kind::Urls, "", Status::Supported, "HTTP-only client listeners, separate from gRPC"),
    flag("listen-client-urls", Kind::Urls, "http://localhost:2379", Status::Supported, "Client listeners (gRPC and HTTP)"),
    flag("listen-peer-urls", Kind::Urls, "http://localhost:2380", Status::Supported, "Peer listeners"),
    flag("max-concurrent-streams", Kind::Uint32, "4294967295", Status::Supported, "HTTP/2 streams allowed per client connection"),
    flag("max-request-bytes", Kind::Uint, "1572864", Status::Supported, "Maximum size of a client request in bytes"),
    flag("max-snapshots", Kind::Uint, "5", Status::Supported, "Snapshot files kept (deprecated)"),
    flag("max-txn-ops", Kind::Uint, "128", Status::Supported, "Maximum operations in one list of a transaction"),
    flag("max-wals", Kind::Uint, "5", Status::Supported, "WAL files kept; 0 unlimited"),
    flag("memory-mlock", Kind::Bool, "false", Status::Supported, "Keep the process's memory out of swap; needs CAP_IPC_LOCK or an unlimited RLIMIT_MEMLOCK"),
    flag("name", Kind::Text, "default", Status::Supported, "Member name"),
    flag("quota-backend-bytes", Kind::Int, "0", Status::Supported, "Database size quota in bytes (0 = 2GiB, negative = off)"),
    flag("raft-read-timeout", Kind::Duration, "5s", Status::Supported, "Peer connection read timeout, at least 5s"),
    flag("raft-write-timeout", Kind::Duration, "5s", Status::Supported, "Peer connection write timeout, at least 5s"),
    flag("snapshot-catchup-entries", Kind::Uint, "5000", Status::Supported, "Raft entries kept after compaction for slow followers"),
    flag("snapshot-count", Kind::Uint, "10000", Status::Supported, "Applied entries between raft snapshots"),
    flag("socket-reuse-address", Kind::Bool, "false", Status::Supported, "Set SO_REUSEADDR on listeners; as in Go, it is set without this flag too"),
    flag("socket-reuse-port", Kind::Bool, "false", Status::Supported, "Set SO_REUSEPORT on listeners, so that other processes can bind their ports"),
    flag("wal-dir", Kind::Text, "", Status::Supported, "Dedicated WAL directory"),
];

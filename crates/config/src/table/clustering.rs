//! Clustering flags: bootstrap, discovery, membership rules and automatic compaction.

use super::{Flag, Kind, Status, flag};

/// Sorted by name.
#[rustfmt::skip]
pub const FLAGS: &[Flag] = &[
    flag("advertise-client-urls", Kind::Urls, "http://localhost:2379", Status::Supported, "Client URLs published to other members and clients"),
    flag("auto-compaction-mode", Kind::Text, "periodic", Status::Supported, "Unit of --auto-compaction-retention: periodic or revision"),
    flag("auto-compaction-retention", Kind::Text, "0", Status::Supported, "History kept by auto compaction; 0 turns it off"),
    flag("auto-defrag", Kind::Bool, "false", Status::Supported, "Defragment online whenever much of the database file is free; never compacts"),
    flag("discovery-cacert", Kind::Text, "", Status::Supported, "CA for v3 discovery endpoints"),
    flag("discovery-cert", Kind::Text, "", Status::Supported, "Client certificate for v3 discovery"),
    flag("discovery-dial-timeout", Kind::Duration, "2s", Status::Supported, "Dial timeout for v3 discovery"),
    flag("discovery-endpoints", Kind::Set, "", Status::Supported, "V3 discovery gRPC endpoints"),
    flag("discovery-fallback", Kind::Choice(&["exit", "proxy"]), "proxy", Status::Supported, "What to do when the cluster of --discovery is full"),
    flag("discovery-insecure-skip-tls-verify", Kind::Bool, "false", Status::Supported, "Do not verify v3 discovery server certificate"),
    flag("discovery-insecure-transport", Kind::Bool, "true", Status::Supported, "Plain-text v3 discovery"),
    flag("discovery-keepalive-time", Kind::Duration, "2s", Status::Supported, "Keepalive ping interval for v3 discovery"),
    flag("discovery-keepalive-timeout", Kind::Duration, "6s", Status::Supported, "Keepalive timeout for v3 discovery"),
    flag("discovery-key", Kind::Text, "", Status::Supported, "Client key for v3 discovery"),
    flag("discovery-password", Kind::Text, "", Status::Supported, "Password for v3 discovery"),
    flag("discovery-request-timeout", Kind::Duration, "5s", Status::Supported, "Request timeout for v3 discovery"),
    flag("discovery-srv", Kind::Text, "", Status::Supported, "DNS domain holding SRV records of cluster"),
    flag("discovery-srv-name", Kind::Text, "", Status::Supported, "Suffix of SRV service name"),
    flag("discovery-token", Kind::Text, "", Status::Supported, "Cluster token for v3 discovery"),
    flag("discovery-user", Kind::Text, "", Status::Supported, "User[:password] for v3 discovery"),
    flag("initial-advertise-peer-urls", Kind::Urls, "http://localhost:2380", Status::Supported, "Peer URLs advertised to the cluster"),
    flag("initial-cluster", Kind::Text, "default=http://localhost:2380", Status::Supported, "Initial members for bootstrap, as name=peerURL pairs"),
    flag("initial-cluster-state", Kind::Choice(&["new", "existing"]), "new", Status::Supported, "Bootstrap a cluster (new) or join one (existing)"),
    flag("initial-cluster-token", Kind::Text, "etcd-cluster", Status::Supported, "Token that seeds the cluster and member IDs"),
    flag("max-cluster-version", Kind::Choice(&["auto", "3.5", "3.6", "3.7"]), "auto", Status::Supported, "Highest cluster version this member agrees to; auto keeps a 3.5 cluster at 3.5 (oxetcd only)"),
    flag("max-learners", Kind::Int, "1", Status::Supported, "Maximum number of learners in the cluster"),
    flag("pre-vote", Kind::Bool, "true", Status::Supported, "Enable the raft pre-vote phase"),
    flag("strict-reconfig-check", Kind::Bool, "true", Status::Supported, "Refuse membership changes that would lose quorum"),
];

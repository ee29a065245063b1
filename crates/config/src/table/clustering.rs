//! Clustering flags: bootstrap, discovery, membership rules and automatic compaction.

use super::{Flag, Kind, Status, flag};

/// Sorted by name.
#[rustfmt::skip]
pub const FLAGS: &[Flag] = &[
    flag("auto-compaction-mode", Kind::Text, "periodic", Status::Supported, "Unit of --auto-compaction-retention: periodic or revision"),
    flag("auto-compaction-retention", Kind::Text, "0", Status::Supported, "History kept by auto compaction; 0 turns it off"),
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
    flag("initial-cluster", Kind::Text, "default=http://localhost:2380", Status::Supported, "Initial members for bootstrap, as name=peerURL pairs"),
    flag("join", Kind::Urls, "", Status::Supported, "Client URLs of a cluster that this member adds itself to if it has no data (oxetcd only)"),
    flag("join-as-learner", Kind::Bool, "false", Status::Supported, "Stay a learner after --join"),
    flag("join-cacert", Kind::Text, "", Status::Supported, "CA for the URLs of --join"),
    flag("join-cert", Kind::Text, "", Status::Supported, "Client certificate for --join"),
    flag("join-key", Kind::Text, "", Status::Supported, "Client key for --join"),
    flag("join-password-file", Kind::Text, "", Status::Supported, "File with the password of --join-user"),
    flag("join-user", Kind::Text, "", Status::Supported, "User with the root role for --join"),
    flag("max-learners", Kind::Int, "1", Status::Supported, "Maximum number of learners in the cluster"),
];

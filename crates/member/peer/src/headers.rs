//! The headers that identify a member and its cluster (`docs/dev/formats/peer.md`), and their
//! validation.

use std::fmt;

use http::HeaderMap;
use proto::version::{MIN_CLUSTER, Version};
use types::MemberId;

use crate::shared::Shared;

pub(crate) const SERVER_FROM: &str = "x-server-from";
pub(crate) const SERVER_VERSION: &str = "x-server-version";
pub(crate) const MIN_CLUSTER_VERSION: &str = "x-min-cluster-version";
pub(crate) const CLUSTER_ID: &str = "x-etcd-cluster-id";
pub(crate) const PEER_URLS: &str = "x-peerurls";
pub(crate) const RAFT_TO: &str = "x-raft-to";
/// Says that the sender accepts a `MsgProp` with a term. Its value is not read.
pub(crate) const BOUND_PROPOSALS: &str = "x-oxetcd-bound-proposals";

/// The version assumed for etcd before 2.1, which sent none.
const VERSION_WHEN_MISSING: Version = Version::new(2, 0, 0);

/// Why a peer is rejected. `Display` prints etcd's response text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Incompatible {
    Version,
    Cluster,
}

impl Incompatible {
    /// Parses the body of a 412 response.
    pub(crate) fn from_response(body: &[u8]) -> Option<Self> {
        let body = body.strip_suffix(b"\n").unwrap_or(body);
        [Self::Version, Self::Cluster].into_iter().find(|this| this.to_string().as_bytes() == body)
    }
}

impl fmt::Display for Incompatible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Version => "incompatible version",
            Self::Cluster => "cluster ID mismatch",
        })
    }
}

/// A header's value; empty if it is missing or not text.
pub(crate) fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Parses a version header; `None` if it is invalid.
pub(crate) fn version(headers: &HeaderMap, name: &str) -> Option<Version> {
    match headers.get(name) {
        None => Some(VERSION_WHEN_MISSING),
        Some(value) => value.to_str().ok()?.parse().ok(),
    }
}

/// Parses a hexadecimal member id, as used in headers and paths.
pub(crate) fn member_id(text: &str) -> Option<MemberId> {
    // `from_str_radix` would also accept a leading `+`.
    if !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    u64::from_str_radix(text, 16).ok().map(MemberId)
}

/// The URLs that a sender advertises.
pub(crate) fn peer_urls(headers: &HeaderMap) -> Vec<String> {
    let urls = text(headers, PEER_URLS).split(',').filter(|url| !url.is_empty());
    urls.map(str::to_owned).collect()
}

/// Checks that the sender belongs to this cluster and has a compatible version.
pub(crate) fn check(shared: &Shared, headers: &HeaderMap) -> Result<(), Incompatible> {
    let advertised_version = shared.advertised_version();
    let server = version(headers, SERVER_VERSION).map(Version::without_patch);
    let min_cluster = version(headers, MIN_CLUSTER_VERSION).map(Version::without_patch);
    let is_compatible = server.is_some_and(|server| server >= MIN_CLUSTER)
        && min_cluster.is_some_and(|least| least <= advertised_version.without_patch());

    let (reason, warning) = if !is_compatible {
        (Incompatible::Version, "failed version compatibility check")
    } else if text(headers, CLUSTER_ID) != shared.cluster.to_string() {
        (Incompatible::Cluster, "request cluster ID mismatch")
    } else {
        return Ok(());
    };

    tracing::warn!(
        "local-member-id" = %shared.local,
        "local-member-cluster-id" = %shared.cluster,
        "local-member-server-version" = %advertised_version,
        "local-member-server-minimum-cluster-version" = %MIN_CLUSTER,
        "remote-peer-server-name" = text(headers, SERVER_FROM),
        "remote-peer-server-version" = text(headers, SERVER_VERSION),
        "remote-peer-server-minimum-cluster-version" = text(headers, MIN_CLUSTER_VERSION),
        "remote-peer-cluster-id" = text(headers, CLUSTER_ID),
        "{warning}"
    );
    Err(reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_hexadecimal() {
        assert_eq!(member_id("8e9e05c52164694d"), Some(MemberId(0x8e9e_05c5_2164_694d)));
        for text in ["", "+1", "-1", "x", "8e9e05c52164694d0", "1 "] {
            assert_eq!(member_id(text), None, "{text}");
        }
    }

    #[test]
    fn incompatibility_responses_are_parsed() {
        let from_response = Incompatible::from_response;
        assert_eq!(from_response(b"incompatible version\n"), Some(Incompatible::Version));
        assert_eq!(from_response(b"cluster ID mismatch"), Some(Incompatible::Cluster));
        assert_eq!(from_response(b"to field mismatch\n"), None);
    }
}

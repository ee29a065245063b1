//! The paths, methods, headers and content types of the peer endpoints.

use super::transport::Method;

pub(crate) const MEMBERS: &str = "/members";
pub(crate) const PROMOTE: &str = "/members/promote/";
pub(crate) const COPIES: &str = "/members/copies";
pub(crate) const CHUNKS: &str = "/members/copies/";
pub(crate) const ENTRIES: &str = "/members/entries/";
pub(crate) const HASH_KV: &str = "/members/hashkv";
pub(crate) const SPACE: &str = "/members/space";
pub(crate) const RANK: &str = "/members/rank";
pub(crate) const DEADLINES: &str = "/members/deadlines";
pub(crate) const VERSION: &str = "/version";
pub(crate) const DOWNGRADE_ENABLED: &str = "/downgrade/enabled";
pub(crate) const LEASES: &str = "/leases";
pub(crate) const LEASES_INTERNAL: &str = "/leases/internal";

pub(super) const JSON: &str = "application/json";
pub(super) const TEXT: &str = "text/plain; charset=utf-8";
pub(super) const PROTOBUF: &str = "application/protobuf";

/// The route on which members compare their data, every second.
pub const DIGEST: &str = "/members/digest";

/// The header that carries the cluster ID in requests and responses.
pub const CLUSTER_ID_HEADER: &str = "x-etcd-cluster-id";

/// Every path that is served. One that ends in `/` is a prefix.
pub const ROUTES: &[&str] = &[
    MEMBERS,
    PROMOTE,
    HASH_KV,
    VERSION,
    DOWNGRADE_ENABLED,
    LEASES,
    LEASES_INTERNAL,
    COPIES,
    CHUNKS,
    ENTRIES,
    DIGEST,
    SPACE,
    RANK,
    DEADLINES,
];

/// The entry of [`ROUTES`] that matches a path.
pub(super) fn route(path: &str) -> Option<&'static str> {
    go_format::path::find_route(ROUTES, path)
}

/// The method that a path accepts; `None` if there is no such route.
#[must_use]
pub fn method(path: &str) -> Option<Method> {
    route(path).map(|route| match route {
        LEASES | LEASES_INTERNAL | COPIES | DIGEST | DEADLINES | PROMOTE => Method::Post,
        _ => Method::Get,
    })
}

/// Whether a path is one of the routes that oxetcd adds for repairs, comparisons and hand-overs.
/// They serve stored data, so the transport must admit only other members.
#[must_use]
pub fn is_repair_route(path: &str) -> bool {
    matches!(route(path), Some(COPIES | CHUNKS | ENTRIES | DIGEST | DEADLINES))
}

/// Whether a 405 response for this path has an `Allow` header. As in Go, the lease routes omit it.
#[must_use]
pub fn has_allow_header(path: &str) -> bool {
    !path.starts_with(LEASES)
}

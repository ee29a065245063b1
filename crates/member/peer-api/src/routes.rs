//! The table of the peer routes (`docs/dev/formats/peer.md`).
//!
//! A row has the route's name, its [`Rule`], the method of [`Handler`] that serves it, and its
//! request and response. Unless the rule says otherwise, only other members may call a route, and
//! only with this cluster's ID. Any protobuf message can be a request or a response.

use fitness::{Status, StatusRequest};
use proto::leasepb::LeaseInternalResponse;
use proto::oxetcd::v1::History;

use super::digest::{DigestRequest, DigestResponse};
use super::go_messages::{Downgrade, HashRequest, MemberList, PeerHash, PeerVersions, Promotion};
use super::messages::*;
use super::refusal::Refusal;
use super::repair::{Chunk, ChunkRequest, CommittedEntry, CopyRequest, DbCopy, EntryRequest};
use super::rule::{ClusterCheck, Route, Rule, ShowsCluster};
use super::transport::{PeerRequest, PeerResponse};
use super::wire::{NoBody, Request, Response};

macro_rules! routes {
    ($($name:ident = $rule:expr, $method:ident($request:ty) -> $response:ty;)*) => {
        $(
            #[doc = concat!("The route that [`Handler::", stringify!($method), "`] serves.")]
            pub const $name: Route<$request, $response> = Route::new($rule);
        )*

        /// The rules of all routes.
        pub const RULES: &[Rule] = &[$($name.rule),*];

        /// The operations behind the routes (etcd's `ServerPeer`).
        #[expect(async_fn_in_trait, reason = "callers know the one implementation's futures")]
        pub trait Handler {
            $(
                #[doc = concat!("Serves [`", stringify!($name), "`].")]
                async fn $method(&self, request: $request) -> Result<$response, Refusal>;
            )*
        }

        async fn dispatch(
            handler: &impl Handler,
            rule: &Rule,
            request: &PeerRequest,
        ) -> Result<PeerResponse, Refusal> {
            $(if rule.path == $name.rule.path {
                let request = Request::read(&request.path[rule.path.len()..], request)?;
                return handler.$method(request).await.map(Response::write);
            })*
            Err(Refusal::no_route())
        }
    };
}

routes! {
    // Go etcd's routes.
    MEMBERS = Rule::get("/members").open(), members(NoBody) -> MemberList;
    PROMOTE = Rule::post("/members/promote/").open(), promote(Promotion) -> MemberList;
    HASH_KV = Rule::get("/members/hashkv").open().checks(ClusterCheck::IfSent)
        .shows(ShowsCluster::OnSuccess), hash_kv(HashRequest) -> PeerHash;
    VERSION = Rule::get("/version").open().shows(ShowsCluster::Never),
        versions(NoBody) -> PeerVersions;
    DOWNGRADE_ENABLED = Rule::get("/downgrade/enabled").open(), downgrade(NoBody) -> Downgrade;
    // "Lease not found" would end a session of the other cluster. The sender retries after a 412.
    LEASES = Rule::post("/leases").open().checks(ClusterCheck::IfSent)
        .shows(ShowsCluster::Never).without_allow_header(),
        renew_lease(RenewalRequest) -> RenewalResponse;
    LEASES_INTERNAL = Rule::post("/leases/internal").open().checks(ClusterCheck::IfSent)
        .shows(ShowsCluster::Never).without_allow_header(),
        lease_time_to_live(TimeToLiveRequest) -> LeaseInternalResponse;

    // oxetcd's routes. Go etcd responds with 404.
    COPIES = Rule::post("/members/copies").strict(), begin_copy(CopyRequest) -> DbCopy;
    CHUNKS = Rule::get("/members/copies/").strict().checks(ClusterCheck::Ignored),
        read_chunk(ChunkRequest) -> Chunk;
    ENTRIES = Rule::get("/members/entries/").strict(),
        committed_entry(EntryRequest) -> CommittedEntry;
    DEADLINES = Rule::post("/members/deadlines").strict(),
        deadlines(DeadlinesRequest) -> DeadlinesResponse;
    // Guards raft's routes, so it admits the same callers.
    HISTORY = Rule::post("/members/history").open().checks(ClusterCheck::Required),
        history(History) -> History;
    DIGEST = Rule::post("/members/digest"), digest(DigestRequest) -> DigestResponse;
    // Open, so that it works through address translation. A corrupt member may have lost its IDs.
    STATUS = Rule::post("/members/status").open().checks(ClusterCheck::IfSent),
        status(StatusRequest) -> Status;
    // Open, because a member without data has no IDs yet.
    JOIN = Rule::get("/members/join").open().shows(ShowsCluster::Never), join_report(NoBody) -> ();
}

/// The route of a member's join record. It is needed before there is a node, so the listener
/// serves it, and passes a request on only if there is no record.
pub const JOIN_REPORT: Rule = JOIN.rule;

/// The route of the member list. The listener serves it while a first start waits for its peers.
pub const MEMBER_LIST: Rule = MEMBERS.rule;

/// The route of forwarded renewals. The listener tries [`serve_renewal`] on its own thread.
pub const RENEWAL: Rule = LEASES.rule;

/// The rule of the route that serves `path`.
#[must_use]
pub fn rule_for(path: &str) -> Option<&'static Rule> {
    RULES.iter().find(|rule| go_format::path::find_route(&[rule.path], path).is_some())
}

/// Serves one request as a member of `cluster`. The transport has checked the caller's access.
pub async fn serve(
    handler: &impl Handler,
    cluster: types::ClusterId,
    request: PeerRequest,
) -> PeerResponse {
    let Some(rule) = rule_for(&request.path) else { return Refusal::no_route().into() };
    if request.method != rule.method {
        return Refusal::new(405, "Method Not Allowed").into();
    }

    let result = if rule.accepts(request.cluster, cluster) {
        dispatch(handler, rule, &request).await
    } else {
        Err(Refusal::new(412, "cluster ID mismatch"))
    };

    let cluster = rule.shows_cluster(result.is_ok()).then_some(cluster);
    PeerResponse { cluster, ..result.unwrap_or_else(PeerResponse::from) }
}

/// Serves a valid renewal for which `renew` returns a response. Anything else is left to [`serve`].
pub fn serve_renewal(
    cluster: types::ClusterId,
    request: &PeerRequest,
    renew: impl FnOnce(RenewalRequest) -> Option<RenewalResponse>,
) -> Option<PeerResponse> {
    let is_renewal = request.path == RENEWAL.path && request.method == RENEWAL.method;
    if !is_renewal || !RENEWAL.accepts(request.cluster, cluster) {
        return None;
    }
    renew(Request::read("", request).ok()?).map(Response::write)
}

//! Detects a member that lost its data and restarts under its old ID.
//!
//! Such a member has forgotten its votes and the entries it acknowledged, so it could help elect a
//! leader that lacks committed entries. A member with an empty WAL therefore queries its peers, in
//! parallel and best effort, for whether it has run before. If a peer reports that it has, or a
//! leader's message shows it later, the member exits. Otherwise it votes like any other member.
//!
//! As in etcd, the loss goes undetected while no peer that knows the member is reachable.

use std::time::Duration;

use membership::Member;
use types::MemberId;

use crate::peer_api::{Network, NoBody, PeerClient, routes};
use crate::runtime::first_some;

/// Whether `members` shows that member `id` has run: it publishes its client URLs before it serves.
pub(crate) fn has_run(members: &[Member], id: MemberId) -> bool {
    members.iter().any(|member| member.id == id && !member.attributes.client_urls.is_empty())
}

/// Whether any of the other `members` reports, within `timeout`, that member `me` has run.
pub(crate) async fn is_known_to_peers(
    network: &dyn Network,
    me: MemberId,
    members: &[Member],
    timeout: Duration,
) -> bool {
    let peers = members.iter().filter(|member| member.id != me);
    let client = PeerClient::new(network, timeout);
    let queries = peers.flat_map(|peer| &peer.peer_urls).map(|url| async move {
        let response = client.query_url(routes::MEMBERS, url, &NoBody).await.inspect_err(|error| {
            tracing::info!(address = %url, %error,
                "could not check with a peer whether this member has run before");
        });
        response.ok().filter(|list| has_run(&list.members, me))
    });
    first_some(queries).await.is_some()
}

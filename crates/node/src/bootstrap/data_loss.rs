//! Detects a member that lost its data and restarts under its old ID.
//!
//! Such a member has forgotten its votes and the entries it acknowledged, so it could help elect a
//! leader that lacks committed entries. A member with an empty WAL therefore queries its peers, in
//! parallel and best effort, for whether it has run before. If a peer reports that it has, or a
//! leader's message shows it later, the member exits. Otherwise it votes like any other member.
//!
//! As in etcd, the loss goes undetected while no peer that knows the member is reachable.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use env::{Disk, OpenMode};
use membership::Member;
use types::MemberId;

use crate::ask;
use crate::network::Network;
use crate::runtime::first_some;
use crate::shared::Shared;
use crate::start::Error;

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
    let queries = peers.flat_map(|peer| &peer.peer_urls).map(|url| async move {
        let response = ask::members(network, url, timeout).await.inspect_err(|error| {
            tracing::info!(address = %url, %error,
                "could not check with a peer whether this member has run before");
        });
        response.ok().filter(|(_, members)| has_run(members, me))
    });
    first_some(queries).await.is_some()
}

/// The file `member/lost`. Once a leader has shown the loss, it keeps the member from starting again
/// on the WAL that it created meanwhile.
#[derive(Clone)]
pub(crate) struct LostMarker {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) path: PathBuf,
}

impl LostMarker {
    pub(crate) fn exists(&self) -> Result<bool, Error> {
        self.disk.exists(&self.path).map_err(|source| Error::io("look for", &self.path, source))
    }

    fn create(&self) -> io::Result<()> {
        self.disk.open(&self.path, OpenMode::Truncate)?.sync_all()?;
        self.path.parent().map_or(Ok(()), |dir| self.disk.sync_dir(dir))
    }
}

/// Stops a member whose empty log lacks entries that the leader knows it to have stored.
pub(crate) fn on_log_lost(shared: &Shared) {
    stop(shared, &Error::LostData { member: shared.member_id });
}

/// Stops a sole voter whose cluster is led by a member it never heard of: the cluster had grown, and
/// this member bootstrapped it a second time.
pub(crate) fn on_unknown_leader(shared: &Shared, leader: MemberId) {
    let view = shared.view();
    if view.cluster.member(leader).is_none() && !view.cluster.is_removed(leader) {
        stop(shared, &Error::StrangeLeader { member: shared.member_id, leader });
    }
}

fn stop(shared: &Shared, reason: &Error) {
    if let Some(Err(error)) = shared.lost.as_ref().map(LostMarker::create) {
        tracing::error!(%error, "failed to record that this member has lost its data");
    }
    shared.fail(reason.to_string());
}

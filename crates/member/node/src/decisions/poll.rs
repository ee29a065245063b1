//! The one poller of the peers' statuses. The core decides when a poll is due.

use fitness::{Peer, Report, ResyncState, Status, StatusRequest};
use membership::Member;
use peer_api::{PeerError, routes};
use types::{Index, MemberId};

use super::{Decisions, Outcome};

impl Decisions {
    pub(super) fn is_connected(&self, id: MemberId) -> bool {
        self.peers.transport().active_since(id).is_some()
    }

    /// Makes `peers` follow the membership and the transport.
    pub(super) fn update_peers(&self, peers: &mut Vec<Peer>) {
        let view = self.state.view();
        let mut known = std::mem::take(peers);
        for member in view.cluster.members().filter(|member| member.id != self.settings.id) {
            let mut peer = match known.iter().position(|peer| peer.id == member.id) {
                Some(position) => known.swap_remove(position),
                None => Peer::new(member.id),
            };
            peer.is_voter = !member.is_learner;
            peer.set_connected(self.is_connected(member.id));
            peers.push(peer);
        }
    }

    pub(super) async fn poll(&self, id: MemberId) -> Outcome {
        let at = self.context.now();
        let applied = self.state.applied();
        let Some(member) = self.state.view().cluster.member(id).cloned() else {
            return Outcome::Failed;
        };

        let status = self.fetch_status(&member).await.ok().filter(|status| status.is_from(id));
        let report = status.map(|status| Report { at, applied, status });
        let matched = self.match_index(id).await.unwrap_or_default();
        Outcome::Polled { began: at, report, matched }
    }

    async fn fetch_status(&self, member: &Member) -> Result<Status, PeerError> {
        let client = self.context.peer_client(self.settings.poll_timeout());
        let prompts_poll = self.context.signals().conclusions().resync != ResyncState::Idle;
        let request = StatusRequest { prompts_poll };
        match client.query(routes::STATUS, member, &request).await {
            Err(error) if error.is_not_found() => Ok(Status::of_go_member()),
            result => result,
        }
    }

    async fn match_index(&self, id: MemberId) -> Option<Index> {
        if !self.state.raft_status().is_leader {
            return None;
        }

        let progress = self.context.timeout(self.settings.election, self.raft.progress()).await;
        let Ok(Ok(Some(progress))) = progress else { return None };
        let (_, matched) = progress.into_iter().find(|(member, _)| *member == id)?;
        Some(matched)
    }
}

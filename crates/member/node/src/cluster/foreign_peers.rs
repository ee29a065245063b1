//! Applies the rule of [`startup::foreign_peers`] while the member runs.

use peer_api::{NoBody, routes};
use startup::BOOTSTRAP_TERM;
use startup::foreign_peers::{ForeignPeer, Mismatch, mismatch};
use startup::runtime::first_some;
use types::MemberId;

use super::ClusterService;

impl ClusterService {
    /// Checks the peers once per election timeout, until the cluster has had a leader.
    pub(crate) async fn exit_among_foreign_peers(self) {
        let mut mismatch = None;
        let mut has_warned = false;

        // Evaluated again after the queries, during which a leader may have been elected.
        while self.is_unused() {
            if let Some(Mismatch { error, has_common_member }) = mismatch {
                if has_common_member {
                    return self.lifecycle.fail(error.to_string());
                }
                if !has_warned {
                    has_warned = true;
                    tracing::warn!(%error, "waiting for the peers to be replaced");
                }
            }

            self.context.sleep(self.context.settings().election).await;
            mismatch = self.find_mismatch().await;
        }
    }

    /// Whether the member has only its bootstrap entries. A restored member has keys too, and waits
    /// until its peers are restored.
    fn is_unused(&self) -> bool {
        let (last_term, _) = self.state.raft_status().last;
        last_term.get() <= BOOTSTRAP_TERM && self.state.view().read.revision() <= 1
    }

    async fn find_mismatch(&self) -> Option<Mismatch> {
        // The voters are known only once all bootstrap entries are applied.
        if !self.is_unused() || self.state.view().index != self.state.raft_status().last.1 {
            return None;
        }

        let initial = Vec::from_iter(self.state.view().cluster.members().cloned());
        let mut foreign = Vec::new();
        for peer in self.state.other_members() {
            let queries = peer.peer_urls.iter().map(|url| self.foreign(peer.id, url));
            foreign.extend(first_some(queries).await);
        }
        mismatch(self.context.cluster_id(), self.context.member_id(), &initial, foreign)
    }

    async fn foreign(&self, id: MemberId, url: &str) -> Option<ForeignPeer> {
        let client = self.context.peer_client(self.context.settings().peer_timeout());
        let list = client.query_url(routes::MEMBERS, url, &NoBody).await.ok()?;
        ForeignPeer::of(id, url, &list, self.context.cluster_id())
    }
}

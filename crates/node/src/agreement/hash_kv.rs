//! Compares with the peers that have no digest, such as Go members, by `HashKV`. That reads their
//! whole store, so it is rare. A mismatch is only reported.

use std::collections::BTreeSet;
use std::time::Duration;

use membership::Member;
use mvcc::KvHash;
use proto::outage::Outage;
use types::MemberId;

use super::AgreementService;
use crate::peer_api::{HashRequest, routes};

/// The scrub intervals between two comparisons while the hashes are equal.
const SCRUB_INTERVALS: u32 = 6;
const TIMEOUT: Duration = Duration::from_secs(300);

impl AgreementService {
    /// Compares after a restore, and then periodically.
    pub(crate) async fn monitor_hash_kv(self) {
        let is_restored = self.admission().is_restored();
        self.lifecycle.ready().await;
        self.context.outages().wait_for(|_| !self.has_outage(Outage::Unconfirmed)).await;
        let election = self.context.settings().election;
        let mut pause = if is_restored { election } else { self.scrub_interval };
        loop {
            self.context.sleep(pause).await;
            let differing = self.compare_hash_kv().await.unwrap_or_default();
            pause = self.scrub_interval * if differing.is_empty() { SCRUB_INTERVALS } else { 1 };
            self.findings().differing_by_hash_kv = differing;
        }
    }

    async fn compare_hash_kv(&self) -> Option<BTreeSet<MemberId>> {
        let mut peers = self.state.other_members();
        peers.retain(|peer| self.findings().without_digest.contains(&peer.id));
        peers.first()?;
        // At the compact revision, Go returns an error or the hash of that compaction.
        let own = self.read(|view| view.hash(0)).await;
        let own = own.filter(|own| own.revision > own.compact_revision)?;
        // The peers may not have applied that revision yet.
        self.context.sleep(self.context.settings().election).await;
        let mut differing = BTreeSet::new();
        for peer in peers {
            if self.has_other_hash(&peer, own).await {
                tracing::error!("remote-peer-id" = %peer.id, revision = own.revision,
                    differences = "HashKV", "found a data mismatch with a peer");
                differing.insert(peer.id);
            }
        }
        Some(differing)
    }

    async fn has_other_hash(&self, peer: &Member, own: KvHash) -> bool {
        let (client, request) = (self.context.peer_client(TIMEOUT), HashRequest(own.revision));
        let Ok(its) = client.query(routes::HASH_KV, peer, &request).await else { return false };
        let compacted = [its.compact_revision, self.state.view().read.compact_revision()];
        compacted == [own.compact_revision; 2] && its.hash != own.hash
    }
}

//! Compares with the peers that have no digest, such as Go members, by `HashKV`. That reads their
//! whole store, so it is rare. A mismatch is only reported.
//!
//! Invariant: a comparison that cannot be made changes no finding, and is repeated soon.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use jobs::Job;
use membership::Member;
use mvcc::KvHash;
use peer_api::{HashRequest, routes};
use proto::outage::Outage;
use types::MemberId;

use super::AgreementService;

/// The scrub intervals between two comparisons while the hashes are equal.
const SCRUB_INTERVALS: u32 = 6;
pub(super) const TIMEOUT: Duration = Duration::from_secs(300);
/// The least pause before a retry, as a multiple of the time that the attempt took.
pub(super) const PAUSE_FACTOR: u32 = 2;

/// The result of a comparison with one peer.
pub(super) enum Verdict {
    Equal,
    Different { revision: i64 },
    Unknown { reason: String },
}

/// When each peer is compared next. A peer that was never compared is due.
struct Schedule {
    scrub_interval: Duration,
    peers: BTreeMap<MemberId, NextCheck>,
}

struct NextCheck {
    due: Monotonic,
    /// The pause before `due`, if the last verdict was unknown.
    retry_pause: Option<Duration>,
}

impl Schedule {
    fn due(&self, peer: MemberId) -> Monotonic {
        self.peers.get(&peer).map_or(Monotonic(0), |next_check| next_check.due)
    }

    /// The pause between retries doubles, up to the scrub interval.
    fn record(&mut self, peer: MemberId, verdict: &Verdict, now: Monotonic, retry_min: Duration) {
        let next_check = match verdict {
            Verdict::Equal => {
                NextCheck { due: now + self.scrub_interval * SCRUB_INTERVALS, retry_pause: None }
            }
            Verdict::Different { .. } => {
                NextCheck { due: now + self.scrub_interval, retry_pause: None }
            }
            Verdict::Unknown { .. } => {
                let last_pause =
                    self.peers.get(&peer).and_then(|next_check| next_check.retry_pause);
                let doubled = last_pause.unwrap_or_default() * 2;
                let pause = doubled.max(retry_min).min(self.scrub_interval);
                NextCheck { due: now + pause, retry_pause: Some(pause) }
            }
        };
        self.peers.insert(peer, next_check);
    }
}

impl AgreementService {
    /// Compares after a restore, and then periodically. A peer that is down when due is compared
    /// when it returns.
    pub(crate) async fn monitor_hash_kv(self, job: Job) {
        let is_restored = self.admission().is_restored();
        self.lifecycle.ready().await;
        self.context.outages().wait_for(|_| !self.has_outage(Outage::Unconfirmed)).await;
        let election = self.context.settings().election;
        self.context.sleep(if is_restored { election } else { self.scrub_interval }).await;

        let mut schedule = Schedule { scrub_interval: self.scrub_interval, peers: BTreeMap::new() };
        loop {
            self.compare_due_peers(&mut schedule).await;
            if schedule.peers.values().all(|next_check| next_check.retry_pause.is_none()) {
                job.succeeded();
            }

            let next = self.peers_without_digest().iter().map(|peer| schedule.due(peer.id)).min();
            let pause = match next {
                Some(next) => next.since(self.context.now()),
                None => self.scrub_interval * SCRUB_INTERVALS,
            };
            let _ = self.context.timeout(pause, self.found_peer_without_digest.notified()).await;
        }
    }

    pub(super) fn peers_without_digest(&self) -> Vec<Member> {
        let mut peers = self.state.other_members();
        peers.retain(|peer| self.findings().without_digest.contains(&peer.id));
        peers
    }

    async fn compare_due_peers(&self, schedule: &mut Schedule) {
        let start = self.context.now();
        let mut peers = self.peers_without_digest();
        // The entry of a peer that was removed or has a digest now would otherwise stay for ever.
        schedule
            .peers
            .retain(|id, next_check| next_check.due > start || peers.iter().any(|it| it.id == *id));
        peers.retain(|peer| schedule.due(peer.id) <= start);
        if peers.is_empty() {
            return;
        }

        let own = self.own_hash().await;
        // The peers may not have applied that revision yet.
        self.context.sleep(self.context.settings().election).await;

        for peer in peers {
            let verdict = match &own {
                Ok(own) => self.compare_hash(&peer, *own).await,
                Err(reason) => Verdict::Unknown { reason: (*reason).to_owned() },
            };
            let now = self.context.now();
            schedule.record(peer.id, &verdict, now, now.since(start) * PAUSE_FACTOR);
            self.record_verdict(peer.id, verdict);
        }
    }

    /// The hash at the current revision, or why there is none to compare.
    async fn own_hash(&self) -> Result<KvHash, &'static str> {
        let hashed = self.read(|view| {
            // At the compact revision, Go returns an error or the hash of that compaction.
            if view.revision() <= view.compact_revision() {
                return Ok(None);
            }
            view.hash(0).map(Some)
        });
        let hash = hashed.await.ok_or("this member could not compute its hash")?;
        hash.ok_or("there has been no write since the last compaction")
    }

    async fn compare_hash(&self, peer: &Member, own: KvHash) -> Verdict {
        let client = self.context.peer_client(TIMEOUT);
        let its = match client.query(routes::HASH_KV, peer, &HashRequest(own.revision)).await {
            Ok(its) => its,
            Err(error) => return Verdict::Unknown { reason: error.to_string() },
        };

        let compacted = [its.compact_revision, self.state.view().read.compact_revision()];
        if compacted != [own.compact_revision; 2] {
            Verdict::Unknown { reason: "the compact revisions differ".to_owned() }
        } else if its.hash == own.hash {
            Verdict::Equal
        } else {
            Verdict::Different { revision: own.revision }
        }
    }

    pub(super) fn record_verdict(&self, peer: MemberId, verdict: Verdict) {
        match verdict {
            Verdict::Equal => {
                self.findings().differing.remove(&peer);
            }
            Verdict::Different { revision } => {
                tracing::error!("remote-peer-id" = %peer, revision, differences = "HashKV",
                    "found a data mismatch with a peer");
                self.findings().differing.insert(peer);
            }
            Verdict::Unknown { reason } => tracing::warn!("remote-peer-id" = %peer, reason,
                "could not compare the data with a peer; retrying"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_verdict_is_retried_soon_and_then_less_often() {
        let peer = MemberId(2);
        let now = Monotonic(0);
        let mut schedule = Schedule { scrub_interval: Duration::from_secs(10), peers: [].into() };
        let mut pause_after = |verdict: &Verdict| {
            schedule.record(peer, verdict, now, Duration::from_secs(2));
            schedule.due(peer).since(now).as_secs()
        };
        let unknown = Verdict::Unknown { reason: String::new() };

        assert_eq!([&unknown; 5].map(&mut pause_after), [2, 4, 8, 10, 10]);
        assert_eq!(pause_after(&Verdict::Equal), 60);
        assert_eq!(pause_after(&unknown), 2);
        assert_eq!(pause_after(&Verdict::Different { revision: 1 }), 10);
    }
}

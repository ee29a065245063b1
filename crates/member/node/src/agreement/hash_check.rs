//! Corruption checks: compares KV hashes between members at start-up, periodically and after
//! compactions (etcd's `server/etcdserver/corrupt.go`).
//!
//! Pure functions evaluate the hashes. Only hashes with the same compact revision are comparable.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::Tasks;
use jobs::Job;
use member_base::runtime::blocking;
use membership::Member;
use mvcc::{KvHash, ReadView};
use peer_api::{HashRequest, Network, PeerClient, PeerHash, routes};
use proto::error::{Code, Error as EtcdError, Status};
use proto::etcdserverpb::AlarmType;
use proto::etcdserverpb::alarm_request::AlarmAction;
use types::{ClusterId, MemberId};

use crate::pipeline::own_proposals::AlarmChange;
use crate::pipeline::{Lifecycle, Owners};
use crate::raft_client::RaftClient;
use crate::state::{Context, PublishedState};

/// The members to raise a CORRUPT alarm for. `MemberId(0)` stands for the whole cluster.
type Corrupt = Vec<MemberId>;

/// A member and its hash; `None` if it did not respond.
type Reported = (MemberId, Option<PeerHash>);

/// Fetches KV hashes from peers.
pub(crate) struct HashClient<'a> {
    pub(crate) network: &'a dyn Network,
    pub(crate) tasks: &'a dyn Tasks,
    pub(crate) cluster: ClusterId,
    pub(crate) timeout: Duration,
}

impl HashClient<'_> {
    async fn fetch(&self, members: &[Member], revision: i64) -> Vec<Reported> {
        let mut reported = Vec::new();
        for member in members {
            reported.push((member.id, self.fetch_one(member, revision).await));
        }
        reported
    }

    async fn fetch_one(&self, member: &Member, revision: i64) -> Option<PeerHash> {
        let client = PeerClient::new(self.network, self.timeout).of_cluster(self.cluster);
        for url in &member.peer_urls {
            match client.query_url(routes::HASH_KV, url, &HashRequest(revision)).await {
                Ok(hash) => return Some(hash),
                Err(error) => {
                    tracing::warn!("requested-revision" = revision, "remote-peer-endpoint" = %url,
                        %error, "failed hash kv request");
                }
            }
        }
        None
    }

    /// Compares the loaded store with the peers' before serving.
    ///
    /// # Errors
    /// If a peer's hash differs, or the local one cannot be computed.
    pub(crate) async fn initial(
        &self,
        view: ReadView,
        others: &[Member],
    ) -> Result<(), InitialError> {
        tracing::info!("starting initial corruption check");
        let hashed = blocking(self.tasks, move || view.hash(0)).await;
        let mine = hashed.ok_or(InitialError::Stopped)?.map_err(InitialError::Unreadable)?;
        let reported = self.fetch(others, mine.revision).await;

        let mut is_different = false;
        for (id, hash) in &reported {
            if is_comparable(*hash, mine) && hash.is_some_and(|hash| hash.hash != mine.hash) {
                tracing::warn!("remote-peer-id" = %id, "local-member-hash" = mine.hash,
                    "local-member-revision" = mine.revision,
                    "found different hash values from remote peer");
                is_different = true;
            }
        }
        if is_different {
            return Err(InitialError::Different);
        }

        for (id, hash) in &reported {
            if !is_comparable(*hash, mine) {
                tracing::warn!("remote-peer-id" = %id,
                    "the initial corruption check could not compare the data with a peer");
            }
        }
        tracing::info!("initial corruption checking passed; no corruption");
        Ok(())
    }
}

/// Why the initial check failed.
#[derive(Debug)]
pub(crate) enum InitialError {
    /// A peer has different data.
    Different,
    /// The local store cannot be read.
    Unreadable(mvcc::Error),
    /// The process is exiting.
    Stopped,
}

/// The hash checks of a running member.
#[derive(Clone)]
pub(crate) struct HashChecks {
    context: Arc<Context>,
    state: Arc<PublishedState>,
    lifecycle: Arc<Lifecycle>,
    pub(super) raft: Arc<RaftClient>,
}

impl HashChecks {
    pub(crate) fn new(owners: &Owners, raft: &Arc<RaftClient>) -> Self {
        Self {
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            lifecycle: Arc::clone(&owners.lifecycle),
            raft: Arc::clone(raft),
        }
    }

    /// The result of `HashKV` at `revision`.
    pub(crate) async fn hash_at(&self, revision: i64) -> Result<KvHash, Status> {
        let view = self.state.view();
        let hashed = self.context.blocking(move || view.read.hash_kv(revision)).await;
        let hashed = hashed.ok_or_else(|| Status::from(EtcdError::Stopped))?;
        hashed.map_err(|error| self.read_failed(&error))
    }

    /// Converts a store read error to a status. An unreadable database also fails the member: its
    /// responses can no longer be trusted, and its peers have the data.
    fn read_failed(&self, error: &mvcc::Error) -> Status {
        if error.client_error().is_none() {
            self.lifecycle.fail(format!("read the database: {error}"));
        }
        Status::new(Code::Unknown, error.to_string())
    }

    /// Compares the whole store periodically while this member leads.
    pub(crate) async fn check_periodically(self, period: Duration, job: Job) {
        tracing::info!(interval = ?period, "enabled corruption checking");
        loop {
            self.context.sleep(period).await;
            if self.state.raft_status().is_leader {
                let is_complete = self.check_all().await;
                if !is_complete {
                    continue;
                }
            }
            job.succeeded();
        }
    }

    /// Returns whether every peer could be compared.
    async fn check_all(&self) -> bool {
        let others = self.state.other_members();
        let Some(first) = self.hash_of(self.state.view().read.clone()).await else { return false };
        let reported = self.hash_client().fetch(&others, first.revision).await;

        // After a read index, this member has every revision that a peer can have reported. A
        // higher one then shows that the peer is corrupt.
        if let Err(error) = self.raft.linearize().await {
            tracing::warn!(%error, "failed to check hash KV");
            return false;
        }

        let now = self.state.view().read.clone();
        let newest = now.revision();
        let Some(second) = self.hash_of(now).await else { return false };

        let corrupt = compare_all(self.context.member_id(), (first, second), newest, &reported);
        self.raise_alarms(corrupt).await;
        let checked = reported.iter().filter(|(_, hash)| is_comparable(*hash, first)).count();
        tracing::info!("number-of-peers-checked" = checked, "finished peer corruption check");
        checked == others.len()
    }

    /// Compares compaction hashes periodically while this member leads.
    pub(crate) async fn check_compactions(self, interval: Duration, job: Job) {
        let mut checked = i64::MIN;
        loop {
            self.context.sleep(interval).await;
            if self.state.raft_status().is_leader {
                let is_complete = self.check_newest(&mut checked).await;
                if !is_complete {
                    continue;
                }
            }
            job.succeeded();
        }
    }

    /// Computes the hash of each compaction as soon as it has finished. On demand, the scan of a
    /// large store would outlast the leader's request.
    pub(crate) async fn hash_compactions(self) {
        let mut compacted = self.state.watch_compacted();
        while compacted.changed().await.is_ok() {
            let newest = self.state.view().read.hashed_compactions().first().copied();
            if let Some(revision) = newest {
                // A read error fails the member.
                let _ = self.hash_at(revision).await;
            }
        }
    }

    /// Checks the newest compaction that all members have finished. Returns `false` if there are
    /// unchecked compactions, and none could be compared.
    async fn check_newest(&self, checked: &mut i64) -> bool {
        let mut unchecked = self.state.view().read.hashed_compactions();
        unchecked.retain(|revision| revision > checked);
        let others = self.state.other_members();

        tracing::info!("starting compact hash check");
        for (count, &revision) in unchecked.iter().enumerate() {
            if others.is_empty() {
                break;
            }

            // Later compactions may have evicted this one by now.
            let Ok(hash) = self.hash_at(revision).await else { continue };
            let reported = self.hash_client().fetch(&others, hash.revision).await;

            match compare_compaction(self.context.member_id(), hash, &reported) {
                Compared::Partly => continue,
                Compared::Equal => {
                    *checked = revision;
                    tracing::info!(revision, "successfully checked hash on whole cluster");
                }
                Compared::Different(corrupt) => self.raise_alarms(corrupt).await,
            }
            tracing::info!(
                "number-of-hashes-checked" = count + 1,
                "finished compaction hash check"
            );
            return true;
        }

        tracing::info!(
            "number-of-hashes-checked" = unchecked.len(),
            "finished compaction hash check"
        );
        unchecked.is_empty() || others.is_empty()
    }

    /// Hashes the whole store. Returns `None` on failure; a read error also fails the member.
    async fn hash_of(&self, view: ReadView) -> Option<KvHash> {
        let hashed = self.context.blocking(move || view.hash(0)).await?;
        hashed.map_err(|error| self.read_failed(&error)).ok()
    }

    async fn raise_alarms(&self, corrupt: Corrupt) {
        for member in corrupt {
            let change =
                AlarmChange { action: AlarmAction::Activate, alarm: AlarmType::Corrupt, member };
            if let Err(error) = self.raft.propose_alarm(change).await {
                tracing::warn!(%error, "failed to raise the alarm CORRUPT");
            }
        }
    }

    fn hash_client(&self) -> HashClient<'_> {
        HashClient {
            network: self.context.network(),
            tasks: self.context.tasks(),
            cluster: self.context.cluster_id(),
            timeout: self.context.settings().request_timeout,
        }
    }
}

/// Whether a peer has responded with a hash that has the compact revision of `mine`.
fn is_comparable(hash: Option<PeerHash>, mine: KvHash) -> bool {
    hash.is_some_and(|hash| hash.compact_revision == mine.compact_revision)
}

/// Compares the peers' hashes with the leader's, taken before and after fetching them. Only the
/// first mismatch is reported, since it may be the cause of the rest.
fn compare_all(
    me: MemberId,
    (first, second): (KvHash, KvHash),
    newest: i64,
    reported: &[Reported],
) -> Corrupt {
    // Two hashes of the same state can differ only if the leader itself is corrupt.
    let same_state =
        (first.revision, first.compact_revision) == (second.revision, second.compact_revision);
    if same_state && first.hash != second.hash {
        tracing::warn!(
            "revision-1" = first.revision,
            "hash-1" = first.hash,
            "hash-2" = second.hash,
            "found hash mismatch"
        );
        return vec![me];
    }

    let is_wrong = |hash: &PeerHash| {
        hash.revision > newest
            || hash.compact_revision > second.compact_revision
            || (hash.compact_revision == first.compact_revision && hash.hash != first.hash)
    };
    let wrong = reported.iter().find(|(_, hash)| hash.as_ref().is_some_and(is_wrong));
    let Some((id, hash)) = wrong else { return Vec::new() };
    tracing::warn!("follower-peer-id" = %id, "follower" = ?hash, "leader-hash" = first.hash,
        "leader-revision" = first.revision, "same compact revision then hashes must match");
    vec![*id]
}

/// The result of comparing one compaction's hashes.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Compared {
    /// All peers responded, with equal hashes.
    Equal,
    /// Some hashes are missing, and the rest are equal.
    Partly,
    /// The hashes differ.
    Different(Corrupt),
}

/// The minority is corrupt. Without a majority, the whole cluster is reported.
fn compare_compaction(me: MemberId, mine: KvHash, reported: &[Reported]) -> Compared {
    let mut by_hash = BTreeMap::from([(mine.hash, vec![me])]);
    let mut counted = 0;
    for (id, hash) in reported {
        let Some(hash) = hash.filter(|hash| hash.compact_revision == mine.compact_revision) else {
            tracing::warn!("peer-id" = %id, "Skipped peer's hash");
            continue;
        };
        counted += 1;
        by_hash.entry(hash.hash).or_default().push(*id);
    }

    if by_hash.len() == 1 {
        return if counted == reported.len() { Compared::Equal } else { Compared::Partly };
    }

    // A majority of all members, which are the peers and this one.
    let quorum = reported.len().div_ceil(2) + 1;
    let majority = by_hash.iter().find(|(_, ids)| ids.len() >= quorum).map(|(hash, _)| *hash);
    tracing::error!("leader-revision" = mine.revision, "hashes" = ?by_hash,
        "quorum-exist" = majority.is_some(), "Detected compaction hash mismatch");

    let Some(majority) = majority else { return Compared::Different(vec![MemberId(0)]) };
    by_hash.remove(&majority);
    let mut corrupt: Vec<MemberId> = by_hash.into_values().flatten().collect();
    corrupt.sort_unstable();
    Compared::Different(corrupt)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: MemberId = MemberId(1);

    fn mine(hash: u32) -> KvHash {
        KvHash { hash, compact_revision: 5, revision: 9 }
    }

    fn reported(hashes: &[Option<u32>]) -> Vec<Reported> {
        let peer =
            |hash: u32| PeerHash { revision: 9, hash, compact_revision: 5, hash_revision: 9 };
        (2..).map(MemberId).zip(hashes.iter().map(|hash| hash.map(peer))).collect()
    }

    #[test]
    fn compaction_check_reports_the_minority() {
        let compare_all =
            |hashes: &[Option<u32>]| compare_compaction(ME, mine(7), &reported(hashes));
        assert_eq!(compare_all(&[Some(7), Some(7)]), Compared::Equal);
        assert_eq!(compare_all(&[Some(7), None]), Compared::Partly);
        assert_eq!(compare_all(&[Some(7), Some(8)]), Compared::Different(vec![MemberId(3)]));
        assert_eq!(compare_all(&[Some(8), Some(8)]), Compared::Different(vec![ME]));
        assert_eq!(compare_all(&[Some(8), Some(9)]), Compared::Different(vec![MemberId(0)]));
        assert_eq!(compare_all(&[Some(8)]), Compared::Different(vec![MemberId(0)]));
        assert_eq!(compare_all(&[Some(8), None]), Compared::Different(vec![MemberId(0)]));
    }

    #[test]
    fn hashes_with_different_compact_revisions_are_skipped() {
        let other = PeerHash { revision: 9, hash: 8, compact_revision: 4, hash_revision: 9 };
        assert_eq!(
            compare_compaction(ME, mine(7), &[(MemberId(2), Some(other))]),
            Compared::Partly
        );
        assert_eq!(compare_all(ME, (mine(7), mine(7)), 9, &[(MemberId(2), Some(other))]), []);
    }

    #[test]
    fn periodic_check_reports_the_first_mismatch() {
        let both = (mine(7), mine(7));
        assert_eq!(compare_all(ME, both, 9, &reported(&[Some(7), None])), []);
        assert_eq!(compare_all(ME, both, 9, &reported(&[Some(7), Some(8)])), [MemberId(3)]);
        assert_eq!(compare_all(ME, both, 9, &reported(&[Some(8), Some(9)])), [MemberId(2)]);
        assert_eq!(compare_all(ME, (mine(7), mine(8)), 9, &reported(&[Some(8)])), [ME]);
        let ahead = PeerHash { revision: 10, hash: 7, compact_revision: 5, hash_revision: 9 };
        assert_eq!(compare_all(ME, both, 9, &[(MemberId(2), Some(ahead))]), [MemberId(2)]);
        let compacted = PeerHash { revision: 9, hash: 1, compact_revision: 6, hash_revision: 9 };
        assert_eq!(compare_all(ME, both, 9, &[(MemberId(2), Some(compacted))]), [MemberId(2)]);
    }
}

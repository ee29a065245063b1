//! Takes this member out of service if a majority of Go members has applied an entry differently.
//!
//! Patch releases of Go etcd disagree on a few transactions: whether a nested put needs permission,
//! whether it counts against the quota, and whether a put's `prev_kv` and lease need permission
//! (`docs/dev/formats/apply.md`). Apply recognizes each entry whose result depends on one of these.
//!
//! Suppose that `a` runs oxetcd, and `b` and `c` run Go etcd 3.5.16. A user sends `b` a nested
//! transaction with a put outside the user's permissions. That release applies the put, while later
//! ones and oxetcd deny it. From then on, `a` lacks a key and is one revision behind.
//!
//! Two other checks would let `a` keep serving. Members of oxetcd compare a *digest*, a running
//! checksum of their data, every second, but Go members have none. They offer only `HashKV`, a hash
//! of the keys and values up to a revision. The module `hash_kv` compares that now and then, but
//! only reports a mismatch.
//!
//! # The rule
//!
//! After such an entry, `a` holds a *vote*: it compares itself with each voter that has no digest.
//! That peer *differs* if its newest revision is not the one that `a` has reached, or if their
//! hashes at that revision differ. The vote has three outcomes:
//!
//! - The peers that differ are a quorum of all voters. Then `a` leaves service as diverged, unless
//!   it runs with `--enforce-agreement=false`.
//! - They would be no quorum even with all the voters that could not be compared. The vote ends.
//! - Otherwise the vote stays *open*, and is repeated after a pause. If `b` differs and `c` is
//!   down, it waits for `c`. The file `member/uncompared` makes a restart repeat an open vote.
//!
//! A timeout or a compaction only means that a peer could not be compared, so neither can stop a
//! healthy member. A voter with a digest applies entries as `a` does, and never counts against it.
//!
//! # Why that suffices
//!
//! A put that only one side has applied leaves that side a revision ahead. If the revisions happen
//! to be equal again, the hashes still cover different writes. So each peer that has applied the
//! entry differently is found to differ once it can be compared.
//!
//! # When it does not
//!
//! - The member serves while a vote is open. The rule ends a divergence, but does not prevent it.
//! - Only this member can be stopped. If just `b` differs, it keeps serving its own data, and the
//!   mismatch is only reported.
//! - Hashes are comparable only at equal compact revisions, and after a write since the compaction.
//!   While that is not so, a peer with the right revision cannot be compared, and the vote can stay
//!   open for any time.
//! - A vote can be lost. Apply requests it in memory. The file is written only when the vote
//!   begins, which may be after the pause that follows an earlier vote, and only if a peer without
//!   a digest has responded to the last comparison of digests. If the member stops before then, and
//!   its database already has the entry, the next start holds no vote.

use std::time::Duration;

use data_dir::state_file::StateFile;
use fitness::{Ballot, Vote, Votes};
use membership::Member;
use peer_api::{HashRequest, NoBody, routes};

use super::hash_kv::{PAUSE_FACTOR, TIMEOUT, Verdict};
use super::{AgreementService, HashChecks};

/// The pause after an undecided vote doubles up to this.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);

impl AgreementService {
    /// Holds a vote whenever apply requests one. The requests that arrive meanwhile share the next.
    pub(crate) async fn hold_hash_votes(self, checks: HashChecks) {
        self.lifecycle.ready().await;
        loop {
            self.context.signals().hash_vote_requested().await;

            let mut pause = self.context.settings().election;
            let mut is_decided = false;
            while !is_decided {
                let start = self.context.now();
                is_decided = self.hold_hash_vote(&checks).await;

                // Each vote reads whole stores, and a client can cause such entries at any rate.
                let took = self.context.now().since(start);
                self.context.sleep(pause.max(took * PAUSE_FACTOR)).await;
                pause = RETRY_PAUSE_MAX.min(2 * pause);
            }
        }
    }

    /// Returns whether the vote is decided.
    async fn hold_hash_vote(&self, checks: &HashChecks) -> bool {
        let without_digest = self.peers_without_digest();
        if !without_digest.is_empty() {
            self.mark_uncompared(true).await;
        }

        // A ballot holds whether the member has this member's data. This member's comes first.
        let cluster = self.state.view().cluster.clone();
        let me = self.context.member_id();
        let is_voter = cluster.member(me).is_some_and(|member| !member.is_learner);
        let own = Ballot { id: me, is_voter, vote: Vote::Holds(true), ..Ballot::default() };
        let mut votes = Votes { own: true, ballots: vec![own] };

        for peer in cluster.members().filter(|peer| peer.id != me && !peer.is_learner) {
            let vote = if without_digest.iter().any(|it| it.id == peer.id) {
                self.hash_vote_of(peer, checks).await
            } else if self.findings().with_digest.contains(&peer.id) {
                // It applies entries as this member does, and the digests cover it.
                Vote::Unsupported
            } else {
                Vote::Unreachable
            };
            votes.ballots.push(Ballot { id: peer.id, is_voter: true, vote, ..Ballot::default() });
        }

        if votes.outvoted_by().is_some() {
            // The marker stays, in case the member stops before it has recorded the divergence.
            self.findings().is_outvoted_by_hash = true;
            return true;
        }
        let is_decided = votes.rules_out_majority();
        if is_decided {
            self.mark_uncompared(false).await;
        }
        is_decided
    }

    async fn hash_vote_of(&self, peer: &Member, checks: &HashChecks) -> Vote<bool> {
        let compared = self.compare_newest_hash(peer, checks).await;
        let verdict = compared.unwrap_or_else(|reason| Verdict::Unknown { reason });
        let vote = match verdict {
            Verdict::Equal => Vote::Holds(true),
            Verdict::Different { .. } => Vote::Holds(false),
            Verdict::Unknown { .. } => Vote::Failed,
        };
        self.record_verdict(peer.id, verdict);
        vote
    }

    /// Compares this member with `peer` at the peer's newest revision. An error means that they
    /// could not be compared.
    ///
    /// Hashes alone would miss a difference in the last write. If only this member has applied it,
    /// this member is at revision 11 and the peer at 10, and their hashes at 10 are equal. So the
    /// newest revisions must match too. Clients keep writing, so that is a test of a range. The
    /// peer first catches up with `before`, and this member then catches up with the peer and reads
    /// `after`. A peer with the same data reports a revision from `before` through `after`.
    async fn compare_newest_hash(
        &self,
        peer: &Member,
        checks: &HashChecks,
    ) -> Result<Verdict, String> {
        let client = self.context.peer_client(TIMEOUT);
        let before = self.state.view().read.revision();
        // This query is only a read barrier, and its content is ignored. Go responds to it after a
        // linearizable read, so it has then applied every entry that this member had applied.
        let caught_up = client.query(routes::DOWNGRADE_ENABLED, peer, &NoBody).await;
        let its = client.query(routes::HASH_KV, peer, &HashRequest(0)).await;
        let its = its.map_err(|error| error.to_string())?;
        checks.raft.linearize().await.map_err(|error| error.to_string())?;
        let after = self.state.view().read.revision();

        // Go 3.5 omits the revision of the hash.
        let revision = if its.hash_revision > 0 { its.hash_revision } else { its.revision };
        // Without the barrier, a lower revision may be mere lag.
        if revision < before {
            caught_up.map_err(|error| error.to_string())?;
        }
        if !(before..=after).contains(&revision) {
            return Ok(Verdict::Different { revision });
        }
        // At the compact revision, the hashes of Go's releases differ.
        if revision <= its.compact_revision {
            return Err("there has been no write since the last compaction".to_owned());
        }

        let own = self.read(move |view| view.hash(revision)).await;
        let own = own.ok_or("this member could not compute its hash")?;
        if own.compact_revision != its.compact_revision {
            return Err("the compact revisions differ".to_owned());
        }
        Ok(if own.hash == its.hash { Verdict::Equal } else { Verdict::Different { revision } })
    }

    /// Writes or removes the marker that makes the next start hold a vote.
    async fn mark_uncompared(&self, is_uncompared: bool) {
        if self.findings().is_uncompared == is_uncompared {
            return;
        }

        let changed = self.change_markers(move |markers| {
            if is_uncompared {
                markers.write(StateFile::Uncompared, "")
            } else {
                markers.remove(StateFile::Uncompared)
            }
        });
        match changed.await {
            Ok(()) => self.findings().is_uncompared = is_uncompared,
            Err(error) => tracing::warn!(%error, "failed to record the state of a comparison"),
        }
    }
}

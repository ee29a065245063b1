//! Compares `HashKV` with the Go members after an entry that their patch releases apply differently
//! (`docs/dev/formats/apply.md`). Unlike in `hash_kv`, a majority can then outvote this member.
//!
//! Suppose that `a` runs oxetcd, and `b` and `c` run Go etcd 3.5.16. A user sends `b` a nested
//! transaction with a put outside the user's permissions. That release applies the put, while later
//! ones and oxetcd deny it. From then on, `a` lacks a key and is one revision behind. Go members
//! have no digest, so the digest rounds notice nothing, and `a` would keep serving.
//!
//! The rule: after such an entry, `a` compares its hash with that of each Go voter. If those that
//! differ are a quorum of all voters, `a` leaves service as diverged. A peer counts against `a`
//! only if its data is shown to differ, so a timeout or a compaction cannot stop a healthy member.
//!
//! Why that suffices: apply requests a vote for every entry that one of these rules decides. A peer
//! that has applied the entry differently has another hash at its newest revision, or a newest
//! revision that this member did not have at the time. The vote is repeated until the voters that
//! could not be compared cannot change its result: if `b` differs and `c` is down, it waits for
//! `c`. `member/uncompared` makes a restart repeat an open vote. The member serves while a vote is
//! open, so the rule ends a divergence early, but does not prevent it.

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
    /// Holds a vote after each such entry. The entries that arrive meanwhile share the next vote.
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

    /// Compares at the peer's newest revision. If the entry was the last write, the histories are
    /// equal as far as both reach. So that revision must also lie between this member's revisions
    /// before and after the request.
    async fn compare_newest_hash(
        &self,
        peer: &Member,
        checks: &HashChecks,
    ) -> Result<Verdict, String> {
        let client = self.context.peer_client(TIMEOUT);
        let before = self.state.view().read.revision();
        // Go responds after a linearizable read, so it has then applied all that this member had.
        let caught_up = client.query(routes::DOWNGRADE_ENABLED, peer, &NoBody).await;
        let its = client.query(routes::HASH_KV, peer, &HashRequest(0)).await;
        let its = its.map_err(|error| error.to_string())?;
        checks.raft.linearize().await.map_err(|error| error.to_string())?;
        let after = self.state.view().read.revision();

        // Go 3.5 omits the revision of the hash.
        let revision = if its.hash_revision > 0 { its.hash_revision } else { its.revision };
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

//! Decides from the digest rounds whether the member's data may be served (`docs/agreement.md`).
//!
//! Suppose that `a` is restored from Monday's snapshot, and `b` and `c` from Tuesday's, all with
//! the same IDs. Their raft logs match, so raft notices nothing. Yet a linearizable read would
//! return other keys at `a` than at `b`.
//!
//! # Terms
//!
//! A *digest* is a running checksum of a member's revision, keys, leases and users. In a *round*,
//! the member compares its digest with each peer's, at the same applied index. The digest omits the
//! values, which take long to read. So a round can also compare a *chunk* of them: the values that
//! were written in one range of revisions. A *pass* compares all chunks, one round after another.
//!
//! Each peer's result is a [`Vote`]. A peer that could not be compared is one of these:
//!
//! - `Unsupported`: it has no comparable digest, as with Go etcd.
//! - `Refused`: it responded, but rejected this member's certificate or address.
//! - `Failed`: raft is connected to it, but the request failed.
//! - `Unreachable`: raft is not connected to it.
//! - `OtherIndex`: it has no digest for that index.
//!
//! # The rule
//!
//! 1. A member that starts restored, or empty among other voters, is *unconfirmed*. It serves only
//!    once a quorum holds its data, which for a restored member takes a whole pass. So `b` and `c`
//!    confirm each other, and `a` never serves.
//! 2. A member is *diverged* if a majority of the voters agrees on other data. It leaves service,
//!    and a file keeps it out after a restart. It returns only when a majority, including at least
//!    one peer, reports its data. The silence or removal of the voters that differed is not enough,
//!    or stopping `b` and `c` would make the data of `a` right.
//! 3. If all voters were compared and no majority agrees, there is a *split*. Each member that
//!    finds it leaves service, until a quorum holds its data. A silent voter neither begins nor
//!    ends a split.
//! 4. An empty member stays unconfirmed while a peer is restored and unconfirmed. Otherwise, if
//!    only `a` were restored, an empty `b` and `c` would confirm each other, and serve no keys.
//!
//! With `--enforce-agreement=false`, the member compares and reports, but always serves.
//!
//! # Why that suffices
//!
//! Any two quorums share a voter, which has one digest at an index. So two members with different
//! data cannot both be confirmed, provided that each voter in both quorums was really compared.
//!
//! # When it does not
//!
//! - `Unsupported` voters count as agreeing, except to end a divergence. Otherwise a mixed cluster
//!   could not start. Suppose that `a` is from Monday, `b` is from Tuesday, and `c` runs Go etcd.
//!   Then `a` and `b` each have a quorum with `c`, and both serve, one of them perhaps after a
//!   delay. The mismatch is only reported.
//! - An unconfirmed member also counts some other voters as agreeing, because raft can work where
//!   the comparison does not. An empty member counts `Refused` ones at once, and `Failed` ones
//!   after the grace period ([`Admission::GRACE`]). A restored member counts `Refused` ones after
//!   the grace period. So if `b` refuses the comparison, `a` serves Monday's data. An `Unreachable`
//!   voter never counts.
//! - A member that already serves is not stopped by silence. It can serve wrong data until a round
//!   outvotes it.
//! - No file records a split. A restarted member serves until a round finds the split again, and
//!   that needs all voters. If `c` stays down and `a` restarts, `a` serves its side's data.

use std::time::Duration;

use env::Monotonic;
use types::MemberId;

use crate::votes::{Vote, Votes};

/// Whether the member's data is in doubt, and what would end that.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Admission {
    /// `--enforce-agreement`.
    is_enforced: bool,
    grace: Duration,
    is_restored: bool,
    /// No quorum has confirmed the data yet, whatever the flags. The method of the same name also
    /// requires `is_enforced`, and so tells whether the member must wait.
    is_unconfirmed: bool,
    is_diverged: bool,
    is_split: bool,
    /// When the first round began.
    began: Option<Monotonic>,
    /// Since when only a differing peer that still serves has delayed the admission.
    contested_since: Option<Monotonic>,
    /// The peers that were restored and unconfirmed when they last responded to this empty member.
    /// It stays unconfirmed while there is one.
    restored_peers: Vec<MemberId>,
    /// Whether a quorum agreed in the last round.
    has_quorum: bool,
    /// The peers that were out of service as `diverged` in the last round.
    diverged_peers: Vec<MemberId>,
    /// The other voters that differed in the last round, or else those that had no digest.
    differing: Vec<Candidate>,
}

/// A voter that may lead in place of this member.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Candidate {
    id: MemberId,
    /// Whether the voter reported a digest, and was not out of service as `unconfirmed`.
    is_confirmed: bool,
}

impl Admission {
    /// How long an admission waits for a peer that refuses the comparison, or that is about to go out
    /// of service, at the default election timeout.
    pub const GRACE: Duration = Duration::from_secs(5);

    /// The state of a member whose data is not in doubt. `is_enforced` is `--enforce-agreement`.
    #[must_use]
    pub fn new(is_enforced: bool, grace: Duration) -> Self {
        Self { is_enforced, grace, ..Self::default() }
    }

    /// Records that the member has started with restored data, or else empty.
    pub const fn await_confirmation(&mut self, is_restored: bool) {
        self.is_unconfirmed = true;
        self.is_restored = is_restored;
    }

    /// Records that a majority has [outvoted](Votes::outvoted_by) the member, in this run or before.
    pub const fn exclude(&mut self) {
        self.is_diverged = true;
    }

    /// Whether the round shows that no majority holds the same data, and that is a new reason for
    /// this member to leave service.
    #[must_use]
    pub fn finds_split<C: Copy + Eq>(&self, votes: &Votes<C>) -> bool {
        let is_in_doubt = self.is_split || self.is_diverged || self.is_unconfirmed;
        self.is_enforced && !is_in_doubt && votes.is_split()
    }

    /// Records a [split](Self::finds_split).
    ///
    /// A restart forgets it. A later round finds it again only if all voters can be compared.
    pub const fn split(&mut self) {
        self.is_split = true;
    }

    /// Ends every doubt about the data.
    ///
    /// Call it when [`record_round`](Self::record_round) has returned true, and no chunk of values
    /// is left to compare.
    pub const fn admit(&mut self) {
        self.is_restored = false;
        self.is_unconfirmed = false;
        self.is_diverged = false;
        self.is_split = false;
        self.contested_since = None;
    }

    /// `--enforce-agreement`.
    #[must_use]
    pub const fn is_enforced(&self) -> bool {
        self.is_enforced
    }

    /// Whether the database was restored or resynced, and no quorum has confirmed it.
    ///
    /// A resync replaces the database with a peer's, at an operator's request.
    #[must_use]
    pub const fn is_restored(&self) -> bool {
        self.is_restored
    }

    /// Whether the member must wait for a quorum with the same data.
    ///
    /// Never true with `--enforce-agreement=false`, even if no quorum has confirmed the data.
    #[must_use]
    pub const fn is_unconfirmed(&self) -> bool {
        self.is_enforced && self.is_unconfirmed
    }

    /// Whether the member was found to differ, even if the flags let it serve.
    #[must_use]
    pub const fn is_diverged(&self) -> bool {
        self.is_diverged
    }

    /// Whether no majority held the same data, and none has confirmed this member's since.
    #[must_use]
    pub const fn is_split(&self) -> bool {
        self.is_split
    }

    /// Whether the member must send its database to no peer, not even as a raft snapshot.
    ///
    /// It could replace the right data there. `has_mismatch` means that any peer differs.
    #[must_use]
    pub const fn is_disputed(&self, has_mismatch: bool) -> bool {
        self.is_enforced
            && (self.is_diverged || self.is_split || (self.is_unconfirmed && has_mismatch))
    }

    /// Starts the grace period, before the first round.
    pub const fn begin(&mut self, now: Monotonic) {
        self.began = Some(now);
    }

    /// Whether the grace period is over.
    #[must_use]
    pub fn is_overdue(&self, now: Monotonic) -> bool {
        self.began.is_some_and(|began| now.since(began) >= self.grace)
    }

    /// Keeps an empty member unconfirmed beside a restored one, also while that one restarts. Returns
    /// a restored peer that was not known before.
    pub fn follow_restored_peers<C: Copy + Eq>(
        &mut self,
        votes: &Votes<C>,
        is_empty: bool,
    ) -> Option<MemberId> {
        let known = std::mem::take(&mut self.restored_peers);
        let restored = votes.peers().filter(|peer| match peer.vote {
            Vote::Holds(_) | Vote::OtherIndex | Vote::Unsupported => peer.is_restored,
            // A peer that did not report keeps its last known state.
            _ => known.contains(&peer.id),
        });
        if is_empty {
            self.restored_peers = restored.map(|peer| peer.id).collect();
        }

        let new = self.restored_peers.iter().copied().find(|id| !known.contains(id));
        self.is_unconfirmed |= new.is_some();
        new
    }

    /// Whether the round's votes let the member serve. One whose data is in doubt needs a quorum
    /// that agrees. For any other member, it suffices that no majority can differ.
    #[must_use]
    pub fn has_votes<C: Copy + Eq>(&self, now: Monotonic, votes: &Votes<C>) -> bool {
        // Members without a digest prove nothing, so they cannot end a divergence.
        if self.is_enforced && self.is_diverged {
            return votes.is_majority_proven() && self.restored_peers.is_empty();
        }
        if self.is_split {
            return votes.is_confirmed(&[]);
        }
        if !self.is_restored && !self.is_unconfirmed() {
            return votes.rules_out_majority();
        }

        // A peer may refuse the comparison behind address translation, or fail it if only one side
        // can dial. Raft works in both cases, so such peers must not keep a member out forever. An
        // excused peer counts as agreeing, although its data is unknown. A restored member excuses
        // fewer of them than an empty one.
        let excused: &[Vote<C>] = match (self.is_restored, self.is_overdue(now)) {
            _ if self.is_diverged => &[],
            (true, false) => &[],
            (true, true) | (false, false) => &[Vote::Refused],
            (false, true) => &[Vote::Refused, Vote::Failed],
        };
        votes.is_confirmed(excused) && self.restored_peers.is_empty()
    }

    /// Records a round. Returns whether it lets the member continue with the next chunk of values, or
    /// serve after the last. `is_out` means that the member is out of service for its data.
    pub fn record_round<C: Copy + Eq>(
        &mut self,
        now: Monotonic,
        votes: &Votes<C>,
        is_out: bool,
    ) -> bool {
        self.record_candidates(votes);

        if !self.has_votes(now, votes) {
            self.contested_since = None;
            return false;
        }
        if votes.differing().all(|peer| peer.is_diverged || peer.is_unconfirmed) {
            return true;
        }

        // A peer still serves other data, and gets the grace period to go out of service. After
        // that, a member that is out of service continues, since it has its quorum. Both may then
        // serve, if their quorums include voters that were not compared. A member that already
        // serves does not continue even then: it stays at this chunk, so that the mismatch stays
        // visible.
        let contested_since = *self.contested_since.get_or_insert(now);
        is_out && now.since(contested_since) >= self.grace
    }

    /// Remembers what the choice of a successor needs from a round.
    fn record_candidates<C: Copy + Eq>(&mut self, votes: &Votes<C>) {
        self.has_quorum = votes.is_confirmed(&[]);
        self.diverged_peers = votes.peers().filter(|it| it.is_diverged).map(|it| it.id).collect();

        let differing = votes.differing().filter(|peer| peer.is_voter && !peer.is_diverged);
        self.differing = differing
            .map(|peer| Candidate { id: peer.id, is_confirmed: !peer.is_unconfirmed })
            .collect();
        if self.differing.is_empty() {
            // A divergence outlasts the others' return to Go etcd, and then one of those must lead.
            let unknown = votes.peers().filter(|it| it.is_voter && it.vote == Vote::Unsupported);
            self.differing
                .extend(unknown.map(|peer| Candidate { id: peer.id, is_confirmed: false }));
        }
    }

    /// The voters that should lead in this member's place, if its data is a reason to hand over. A
    /// leader that is only unconfirmed does so if a voter serves other data.
    pub(crate) fn successors(&self, is_excluded: bool) -> Option<Vec<MemberId>> {
        if is_excluded {
            return Some(self.differing.iter().map(|voter| voter.id).collect());
        }
        if !self.is_unconfirmed() || self.has_quorum {
            return None;
        }

        let confirmed = self.differing.iter().filter(|voter| voter.is_confirmed);
        let voters: Vec<MemberId> = confirmed.map(|voter| voter.id).collect();
        if voters.is_empty() { None } else { Some(voters) }
    }

    pub(crate) fn is_peer_diverged(&self, id: MemberId) -> bool {
        self.diverged_peers.contains(&id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::votes::Ballot;

    const SERVING: u64 = 2;
    const UNCONFIRMED: u64 = 3;
    const GO_VOTER: u64 = 4;

    /// The successors that an unconfirmed leader with the data `a` finds. Besides `present`, the
    /// round has peers that must never succeed it.
    fn successors(present: &[u64], is_excluded: bool) -> Option<Vec<u64>> {
        let voter =
            |id, vote| Ballot { id: MemberId(id), is_voter: true, vote, ..Ballot::default() };
        let mut optional = vec![
            voter(SERVING, Vote::Holds('b')),
            Ballot { is_unconfirmed: true, ..voter(UNCONFIRMED, Vote::Holds('b')) },
            voter(GO_VOTER, Vote::Unsupported),
        ];
        optional.retain(|peer| present.contains(&peer.id.get()));
        let mut ballots = vec![
            voter(1, Vote::Holds('a')),
            Ballot { is_diverged: true, ..voter(5, Vote::Holds('c')) },
            Ballot { is_voter: false, ..voter(6, Vote::Holds('b')) },
            Ballot { is_voter: false, ..voter(7, Vote::Unsupported) },
            voter(8, Vote::Unreachable),
        ];
        ballots.extend(optional);

        let mut admission = Admission::new(true, Admission::GRACE);
        admission.await_confirmation(true);
        admission.record_round(Monotonic(0), &Votes { own: 'a', ballots }, true);

        let ids = admission.successors(is_excluded)?;
        Some(ids.into_iter().map(MemberId::get).collect())
    }

    #[test]
    fn diverged_leader_yields_to_other_data_or_else_to_a_go_voter() {
        let all = [SERVING, UNCONFIRMED, GO_VOTER];
        assert_eq!(successors(&all, true), Some(vec![SERVING, UNCONFIRMED]));
        assert_eq!(successors(&[GO_VOTER], true), Some(vec![GO_VOTER]));
        assert_eq!(successors(&[], true), Some(Vec::new()));
    }

    #[test]
    fn unconfirmed_leader_yields_only_to_a_voter_that_serves_other_data() {
        assert_eq!(successors(&[SERVING, UNCONFIRMED, GO_VOTER], false), Some(vec![SERVING]));
        assert_eq!(successors(&[UNCONFIRMED], false), None);
        assert_eq!(successors(&[GO_VOTER], false), None);
    }
}

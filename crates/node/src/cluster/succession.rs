//! The one decision about who should lead. Elections ignore it, so any voter leads when it must.
//!
//! Members are ranked by [`Fitness`], and then by `--leader-priority`. A leader hands over at once
//! when a component [resigns](Resignation) for a slow disk, a full disk or wrong data. Otherwise it
//! does so only to a voter with a higher priority that has been fit and caught up for [`STEADY`].
//!
//! Invariant: a resignation goes to a voter that lacks the leader's trouble and reports none that is
//! worse, and a priority never moves the leadership to a member with any trouble. So the leadership
//! returns to a member only after some member's state has changed.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use futures_util::future::join_all;
use proto::oxetcd::v1::event::Kind as EventKind;
use types::{Index, MemberId, Term};

use super::ClusterService;
use crate::peer_api::{Fitness, Rank};
use crate::state::{Resignation, Standing};

/// How long a voter must be healthy before its priority counts. Each failed transfer doubles that,
/// since it has held up the writes.
const STEADY: Duration = Duration::from_secs(10);
const STEADY_MAX: Duration = Duration::from_mins(10);
/// The time between two surveys, and the same while no voter can have a higher priority.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_SURVEY_INTERVAL: Duration = Duration::from_secs(5);
/// How long a voter may take to report its rank, in heartbeat intervals.
const REPORT_TICKS: u32 = 5;
/// How often the best voter is checked during the heartbeat interval that it gets to catch up.
const CATCH_UP_POLLS: u32 = 5;

/// A connected voter.
struct Candidate {
    id: MemberId,
    /// `None` if it did not respond. Raft also works if only the peer can dial.
    rank: Option<Rank>,
    matched: Index,
}

impl Candidate {
    /// Sorts the best first. A reported fitness is better than an assumed one.
    fn order(&self) -> impl Ord + use<> {
        let rank = self.rank.map(|it| (it.fitness(), it.priority, it.applied.is_some()));
        Reverse((rank, self.matched))
    }

    /// Whether its priority counts against the `leader`'s at this moment.
    fn outranks(&self, leader: Rank, committed: Index, tick: Duration) -> bool {
        // As the leader, a member with a slower disk could have to resign.
        let sync_micros_max = (tick.as_micros() as u64 / 4).max(2 * leader.sync_micros);
        self.matched >= committed
            && self.rank.is_some_and(|rank| {
                rank.priority > leader.priority
                    && rank.fitness() == Fitness::Fit
                    && rank.sync_micros <= sync_micros_max
                    && rank.applied.is_none_or(|applied| applied >= committed.get())
            })
    }
}

impl ClusterService {
    /// This member's rank.
    pub(crate) fn rank(&self) -> Rank {
        let candidacy = self.context.candidacy();
        let fitness = match self.context.outages().current() {
            _ if self.lifecycle.is_stopping() => Fitness::OutOfService,
            Some(outage) if outage.is_startup() => Fitness::Starting,
            Some(_) => Fitness::OutOfService,
            None if self.context.disk_space().standing() != Standing::Room => {
                Fitness::DiskNearlyFull
            }
            None if candidacy.is_slow(self.context.now()) => Fitness::SlowDisk,
            None => Fitness::Fit,
        };
        Rank {
            fitness: fitness.into(),
            priority: self.context.settings().leader_priority,
            applied: Some(self.state.applied().get()),
            sync_micros: candidacy.sync_micros(),
        }
    }

    /// Hands over whenever this member leads and another should.
    pub(crate) async fn hand_over_when_due(self) {
        let (me, mut leadership) = (self.context.member_id(), self.state.watch_leadership());
        let mut steady = STEADY;
        while leadership.wait_for(|now| now.leader == me).await.is_ok() {
            let (term, to, reason) = tokio::select! {
                biased;
                () = self.state.leader_leaves(me) => continue,
                chosen = self.resigned() => chosen,
                chosen = self.outranked_for(steady) => chosen,
            };
            if self.state.raft_status().term != term {
                continue;
            }
            tracing::warn!("transferee-member-id" = %to,
                "transferring the leadership, because {reason}");
            if self.try_transfer(to).await {
                let text = format!("handed the leadership to member {to}: {reason}");
                self.state.events().record(self.context.clock(), EventKind::Election, &text);
                steady = STEADY;
            } else {
                steady = STEADY_MAX.min(2 * steady);
                self.context.sleep(self.context.settings().election).await;
            }
        }
    }

    /// Waits for a resignation that has a successor.
    async fn resigned(&self) -> (Term, MemberId, String) {
        loop {
            let Resignation { term, reason, candidates } =
                self.context.candidacy().resignation().await;
            if let Some(to) = self.successor(&candidates, self.rank().fitness()).await {
                return (term, to, reason);
            }
        }
    }

    /// Waits until the best voter has outranked this leader in every survey for `steady`.
    async fn outranked_for(&self, steady: Duration) -> (Term, MemberId, String) {
        let mut since = BTreeMap::<MemberId, Monotonic>::new();
        // A voter has caught up if it has what was committed at the previous survey.
        let mut committed = Index(0);
        loop {
            let (status, voters) = (self.state.raft_status(), self.other_voters());
            let mut candidates = self.survey(&voters).await;
            self.sort(&mut candidates).await;
            let (own, now) = (self.rank(), self.context.now());
            let ranks = candidates.iter().filter_map(|it| it.rank);
            let is_idle = ranks.filter(|it| it.priority <= own.priority).count() == voters.len();
            candidates.retain(|it| it.outranks(own, committed, self.context.settings().tick));
            since =
                candidates.iter().map(|it| (it.id, *since.get(&it.id).unwrap_or(&now))).collect();
            if let Some(best) = candidates.iter().find(|it| now.since(since[&it.id]) >= steady) {
                let reason = "the successor has a higher --leader-priority".to_owned();
                return (status.term, best.id, reason);
            }
            committed = status.committed;
            self.context.sleep(if is_idle { IDLE_SURVEY_INTERVAL } else { SURVEY_INTERVAL }).await;
        }
    }

    /// The best of `voters` that is in service or starting, and at least as fit as `least`. One that
    /// lags is passed over. `None` if this member does not lead.
    pub(super) async fn successor(&self, voters: &[MemberId], least: Fitness) -> Option<MemberId> {
        let committed = Some(self.state.raft_status()).filter(|it| it.is_leader)?.committed;
        let mut candidates = self.survey(voters).await;
        candidates.retain(|it| match it.rank {
            Some(rank) => rank.fitness() >= least.max(Fitness::Starting),
            None => !self.peers.is_diverged(it.id),
        });
        self.sort(&mut candidates).await;
        for _ in 0..CATCH_UP_POLLS {
            if candidates.first()?.matched >= committed {
                break;
            }
            self.context.sleep(self.context.settings().tick / CATCH_UP_POLLS).await;
            self.sort(&mut candidates).await;
        }
        Some(candidates.iter().min_by_key(|it| Reverse(it.matched.min(committed)))?.id)
    }

    /// The other voters, in the order in which they connected.
    pub(super) fn other_voters(&self) -> Vec<MemberId> {
        let others = self.state.other_members().into_iter().filter(|member| !member.is_learner);
        let mut voters: Vec<_> = others.map(|member| member.id).collect();
        voters.sort_by_cached_key(|id| self.peers.transport().active_since(*id));
        voters
    }

    /// Requests the ranks of those `voters` that are connected.
    async fn survey(&self, voters: &[MemberId]) -> Vec<Candidate> {
        let mut connected = voters.to_vec();
        connected.retain(|id| self.peers.transport().active_since(*id).is_some());
        let request =
            |id| async move { Candidate { id, rank: self.rank_of(id).await, matched: Index(0) } };
        join_all(connected.into_iter().map(request)).await
    }

    async fn rank_of(&self, id: MemberId) -> Option<Rank> {
        let member = self.state.view().cluster.member(id)?.clone();
        let timeout = REPORT_TICKS * self.context.settings().tick;
        self.context.peer_client(timeout).rank(&member).await.ok()
    }

    /// Updates the match indexes, and puts the best first. Leaves none if this member does not lead.
    async fn sort(&self, candidates: &mut Vec<Candidate>) {
        let progress = self.context.timeout(self.context.settings().election, self.raft.progress());
        let Ok(Ok(Some(progress))) = progress.await else { return candidates.clear() };
        let progress = BTreeMap::from_iter(progress);
        for candidate in candidates.iter_mut() {
            candidate.matched = progress.get(&candidate.id).copied().unwrap_or_default();
        }
        candidates.sort_by_key(Candidate::order);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn priority_counts_only_for_a_voter_without_any_trouble() {
        let outranks = |rank, matched| {
            let candidate = Candidate { id: MemberId(2), rank, matched: Index(matched) };
            candidate.outranks(Rank::DEFAULT, Index(7), Duration::from_millis(100))
        };
        let higher = Rank { priority: 2, ..Rank::DEFAULT };
        assert!(outranks(Some(higher), 7));
        assert!(!outranks(Some(higher), 6) && !outranks(None, 7));
        let unfit = [0, 1, 2, 3, 99].map(|fitness| Rank { fitness, ..higher });
        let others = [
            Rank::DEFAULT,
            Rank { applied: Some(6), ..higher },
            Rank { sync_micros: 30_000, ..higher },
        ];
        for rank in unfit.into_iter().chain(others) {
            assert!(!outranks(Some(rank), 7), "{rank:?}");
        }
    }
}

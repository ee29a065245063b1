//! Tracks the configuration, each member's replication progress, and votes.
//!
//! The module knows nothing of the log or messages. Invariant: exactly the members of the
//! [`Config`] have a [`Progress`], and exactly those in `learners` have `is_learner` set.

mod config;
mod inflights;
mod progress;

use std::collections::BTreeMap;

use types::{Index, MemberId};

use crate::confchange::Changed;
use crate::quorum::VoteResult;

pub use config::Config;
pub use inflights::Inflights;
pub use progress::{Progress, ProgressState};

/// Limits on the appends in flight to one follower.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InflightLimits {
    /// The maximum number of unacknowledged append messages.
    pub messages: usize,
    /// Their maximum total payload, in bytes. The last message may exceed it.
    pub bytes: u64,
}

/// The configuration and each member's progress.
#[derive(Clone, Debug)]
pub struct Tracker {
    config: Config,
    progress: BTreeMap<MemberId, Progress>,
    /// Each member's first response in this election: `true` if it granted the vote.
    votes: BTreeMap<MemberId, bool>,
    limits: InflightLimits,
}

/// The vote counts of an election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Tally {
    pub(crate) granted: usize,
    pub(crate) rejected: usize,
    pub(crate) result: VoteResult,
}

impl Tracker {
    /// A tracker with an empty configuration.
    #[must_use]
    pub fn new(limits: InflightLimits) -> Self {
        Self {
            config: Config::default(),
            progress: BTreeMap::new(),
            votes: BTreeMap::new(),
            limits,
        }
    }

    pub(crate) fn limits(&self) -> InflightLimits {
        self.limits
    }

    /// The current voters and learners.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The progress of each member, ordered by id.
    #[must_use]
    pub fn progress(&self) -> &BTreeMap<MemberId, Progress> {
        &self.progress
    }

    /// The progress of member `id`; `None` if it is not in the configuration.
    #[must_use]
    pub fn get(&self, id: MemberId) -> Option<&Progress> {
        self.progress.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: MemberId) -> Option<&mut Progress> {
        self.progress.get_mut(&id)
    }

    /// All members except `id`, in ascending order.
    pub(crate) fn others(&self, id: MemberId) -> Vec<MemberId> {
        self.progress.keys().copied().filter(|other| *other != id).collect()
    }

    /// Switches to a configuration. Remaining members keep their progress. New members start at
    /// `next`, as do members that the change removed and added again.
    pub fn switch(&mut self, changed: Changed, next: Index) {
        self.config = changed.config;
        let members = self.config.members();
        self.progress.retain(|id, _| members.contains(id) && !changed.replaced.contains(id));
        for id in members {
            let learner = self.config.learners.contains(&id);
            let limits = self.limits;
            let progress = self.progress.entry(id).or_insert_with(|| Progress::new(next, limits));
            progress.is_learner = learner;
        }
    }

    /// Resets each member's progress: nothing is known to match, and the next entry to send is
    /// `next`.
    pub(crate) fn reset_progress(&mut self, next: Index) {
        for progress in self.progress.values_mut() {
            let is_learner = progress.is_learner;
            *progress = Progress::new(next, self.limits);
            progress.is_learner = is_learner;
            progress.recent_active = false;
        }
    }

    pub(crate) fn check_invariants(&self) {
        let members: Vec<_> = self.config.members().into_iter().collect();
        assert!(self.progress.keys().copied().eq(members), "progress does not match the members");
        for (id, progress) in &self.progress {
            assert!(progress.matched < progress.next, "{id}: {progress}");
            assert_eq!(progress.is_learner, self.config.learners.contains(id), "{id}: {progress}");
        }
    }

    /// The highest index that a quorum of voters has acknowledged.
    #[must_use]
    pub fn committed(&self) -> Index {
        self.config.voters.committed_index(|id| self.progress.get(&id).map(|pr| pr.matched))
    }

    /// Whether a quorum of voters was recently active.
    pub(crate) fn quorum_active(&self) -> bool {
        let active = |id| self.progress.get(&id).map(|pr| pr.recent_active);
        self.config.voters.vote_result(active) == VoteResult::Won
    }

    pub(crate) fn reset_votes(&mut self) {
        self.votes.clear();
    }

    /// Records a vote. Only a member's first vote counts.
    pub(crate) fn record_vote(&mut self, id: MemberId, granted: bool) {
        self.votes.entry(id).or_insert(granted);
    }

    pub(crate) fn has_vote_of(&self, id: MemberId) -> bool {
        self.votes.contains_key(&id)
    }

    pub(crate) fn tally(&self) -> Tally {
        let counted = |wanted: bool| {
            let voters = self.progress.iter().filter(|(_, pr)| !pr.is_learner);
            voters.filter(|(id, _)| self.votes.get(id) == Some(&wanted)).count()
        };
        Tally {
            granted: counted(true),
            rejected: counted(false),
            result: self.config.voters.vote_result(|id| self.votes.get(&id).copied()),
        }
    }
}

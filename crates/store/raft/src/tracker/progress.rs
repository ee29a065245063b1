//! The leader's view of one follower's replication progress.

use std::fmt;

use types::Index;

use super::{InflightLimits, Inflights};

/// How the leader replicates to a follower.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Hash)]
pub enum ProgressState {
    /// The follower's last matching index is unknown; the leader probes with one append at a time.
    #[default]
    Probe,
    /// The follower is keeping up; the leader pipelines appends.
    Replicate,
    /// The follower needs compacted entries; a snapshot is in flight.
    Snapshot,
}

impl fmt::Display for ProgressState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Probe => "StateProbe",
            Self::Replicate => "StateReplicate",
            Self::Snapshot => "StateSnapshot",
        })
    }
}

/// The replication progress of one follower.
///
/// Invariants: `matched < next`; in `Snapshot`, `next == pending_snapshot + 1`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Progress {
    /// The highest index up to which the follower's persisted log is known to match the leader's.
    pub matched: Index,
    /// The next index to send. Entries between `matched` and `next` are in flight.
    pub next: Index,
    /// How the leader replicates to this follower.
    pub state: ProgressState,
    /// The index of the snapshot in flight; 0 for none.
    pub pending_snapshot: Index,
    /// Whether the follower has responded since the last quorum check.
    pub recent_active: bool,
    /// Whether appends are paused until the follower responds, because a probe is in flight or the
    /// window is full.
    pub flow_paused: bool,
    /// Unacknowledged appends.
    pub inflights: Inflights,
    /// Whether the member is a learner, which does not count towards a quorum.
    pub is_learner: bool,
    /// The highest commit index sent. Decreases when appends appear to be lost.
    sent_commit: Index,
}

impl Progress {
    /// The progress of a follower about which nothing is known. It starts as active, so that a new
    /// member that has not responded yet does not fail the leader's quorum check.
    #[must_use]
    pub fn new(next: Index, limits: InflightLimits) -> Self {
        Self {
            matched: Index(0),
            next: next.max(Index(1)),
            state: ProgressState::Probe,
            pending_snapshot: Index(0),
            recent_active: true,
            flow_paused: false,
            inflights: Inflights::new(limits),
            is_learner: false,
            sent_commit: Index(0),
        }
    }

    fn reset(&mut self, state: ProgressState) {
        self.flow_paused = false;
        self.pending_snapshot = Index(0);
        self.state = state;
        self.inflights.reset();
    }

    /// Starts probing after the match index, or after the snapshot that was sent.
    pub(crate) fn become_probe(&mut self) {
        let sent = self.pending_snapshot;
        let had_snapshot = self.state == ProgressState::Snapshot;
        self.reset(ProgressState::Probe);
        self.next = self.matched.next();
        if had_snapshot {
            self.next = self.next.max(sent.next());
        }
        self.limit_sent_commit();
    }

    /// Starts pipelining appends after the match index.
    pub(crate) fn become_replicate(&mut self) {
        self.reset(ProgressState::Replicate);
        self.next = self.matched.next();
    }

    /// Pauses replication while the snapshot at this index is in flight.
    pub(crate) fn become_snapshot(&mut self, snapshot: Index) {
        self.reset(ProgressState::Snapshot);
        self.pending_snapshot = snapshot;
        self.next = snapshot.next();
        self.sent_commit = snapshot;
    }

    /// Records that an append with this many entries was sent.
    pub(crate) fn sent_entries(&mut self, entries: usize, bytes: u64) {
        match self.state {
            ProgressState::Replicate => {
                if entries > 0 {
                    self.next = Index(self.next.0 + entries as u64);
                    self.inflights.add(Index(self.next.0 - 1), bytes);
                }
                // An append that fills the window, or is sent while it is full, acts as a probe.
                self.flow_paused = self.inflights.is_full();
                if self.flow_paused {
                    env::cover!("raft: a follower's window is full");
                }
            }
            ProgressState::Probe => self.flow_paused |= entries > 0,
            ProgressState::Snapshot => panic!("an append was sent during a snapshot"),
        }
    }

    /// Whether sending this commit index could advance the follower's: it is above the last one
    /// sent, which did not cover all entries sent.
    pub(crate) fn can_bump_commit(&self, commit: Index) -> bool {
        commit > self.sent_commit && self.sent_commit.next() < self.next
    }

    pub(crate) fn sent_commit(&mut self, commit: Index) {
        self.sent_commit = commit;
    }

    /// Records an acknowledgement; returns false if it is stale.
    pub(crate) fn maybe_update(&mut self, acknowledged: Index) -> bool {
        if acknowledged <= self.matched {
            return false;
        }
        self.matched = acknowledged;
        self.next = self.next.max(acknowledged.next());
        self.flow_paused = false;
        true
    }

    /// Handles the rejection of the append that followed `rejected`, with the follower's hint of
    /// where the logs may match. Returns false if the rejection is stale, or if it would not change
    /// `next`: the follower has then lost acknowledged entries, and would reject the same append
    /// again.
    pub(crate) fn maybe_decrease(&mut self, rejected: Index, hint: Index) -> bool {
        if self.state == ProgressState::Replicate {
            if rejected <= self.matched {
                // The follower has acknowledged that entry, so the rejection is stale.
                return false;
            }
            self.next = self.matched.next();
        } else {
            // Probes are sent one at a time, so a rejection of any other append is stale.
            if self.next.0 - 1 != rejected.0 {
                return false;
            }

            // Go back by at least one entry, but never behind an acknowledged one.
            let guess = rejected.min(Index(hint.0.saturating_add(1)));
            let next = guess.max(self.matched.next());
            if next == self.next {
                return false;
            }
            self.next = next;
            self.flow_paused = false;
        }

        self.limit_sent_commit();
        true
    }

    /// The entries from `next` on appear to be lost, and with them the commit indexes that they
    /// carried.
    fn limit_sent_commit(&mut self) {
        self.sent_commit = self.sent_commit.min(Index(self.next.0 - 1));
    }

    /// Whether appends to this follower are paused.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.state == ProgressState::Snapshot || self.flow_paused
    }
}

/// Formats like etcd-raft: `StateReplicate match=11 next=12 learner inflight=1`.
impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} match={} next={}", self.state, self.matched, self.next)?;
        if self.is_learner {
            f.write_str(" learner")?;
        }
        if self.is_paused() {
            f.write_str(" paused")?;
        }
        if self.pending_snapshot.0 > 0 {
            write!(f, " pendingSnap={}", self.pending_snapshot)?;
        }
        if !self.recent_active {
            f.write_str(" inactive")?;
        }
        if self.inflights.count() > 0 {
            let full = if self.inflights.is_full() { "[full]" } else { "" };
            write!(f, " inflight={}{full}", self.inflights.count())?;
        }
        Ok(())
    }
}

//! The rule for which long job waits for which. `docs/dev/member.md` has the table.
//!
//! A compaction and a defragmentation rewrite the pages of records. That makes a defragmentation's
//! copy and a draft of the index file stale, so these three jobs take turns, in the order of their
//! requests. All other jobs read a view or the WAL, and need no turn.
//!
//! Invariants: at most one job has the turn; the task that has it never waits for a transfer or a
//! peer, and gives it up once the member stops or has installed a received database.
//!
//! With under 16 MiB of disk space, a compaction also pauses while readers hold the pages that it
//! has freed, because its next steps would fill the disk and stop the member.

use std::collections::VecDeque;
use std::sync::Arc;

use backend::Generation;
use mvcc::ScheduledCompaction;
use tokio::sync::oneshot;

use super::{ApplyContext, ApplyEvent};
use crate::pipeline::{Lifecycle, Queues};
use crate::state::PublishedState;

/// A task that waits for its turn.
pub(crate) type TurnWaiter = oneshot::Sender<Turn>;

enum Waiting {
    Compaction(ScheduledCompaction),
    Task(TurnWaiter),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Holder {
    /// From its initial commit to its last step.
    Compaction,
    Task,
}

/// The apply core's queue of jobs.
pub(super) struct Turns {
    waiting: VecDeque<Waiting>,
    holder: Option<Holder>,
}

impl Turns {
    /// `unfinished` is a compaction that was found in the database.
    pub(super) fn new(unfinished: Option<ScheduledCompaction>) -> Self {
        Self { waiting: unfinished.map(Waiting::Compaction).into_iter().collect(), holder: None }
    }

    pub(super) fn add_compaction(&mut self, compaction: ScheduledCompaction) {
        if self.holder == Some(Holder::Task) {
            env::cover!("compaction: meets another long job");
        }
        self.waiting.push_back(Waiting::Compaction(compaction));
    }

    pub(super) fn add_task(&mut self, task: TurnWaiter) {
        if self.holder == Some(Holder::Compaction) {
            env::cover!("compaction: meets another long job");
        }
        self.waiting.push_back(Waiting::Task(task));
    }

    /// Whether a job can start.
    pub(super) fn is_due(&self) -> bool {
        self.holder.is_none() && !self.waiting.is_empty()
    }

    /// The job that can start, if it is a compaction.
    pub(super) fn due_compaction(&self) -> Option<ScheduledCompaction> {
        match self.waiting.front() {
            Some(Waiting::Compaction(compaction)) if self.is_due() => Some(*compaction),
            _ => None,
        }
    }

    pub(super) fn has_waiting_compaction(&self) -> bool {
        self.waiting.iter().any(|job| matches!(job, Waiting::Compaction(_)))
    }

    /// Gives the turn to the job that can start, and returns that job if it is a task.
    pub(super) fn start_next(&mut self) -> Option<TurnWaiter> {
        if !self.is_due() {
            return None;
        }
        match self.waiting.pop_front()? {
            Waiting::Compaction(_) => {
                self.holder = Some(Holder::Compaction);
                None
            }
            Waiting::Task(task) => {
                self.holder = Some(Holder::Task);
                Some(task)
            }
        }
    }

    /// Ends the current turn.
    pub(super) const fn finish(&mut self) {
        self.holder = None;
    }

    /// Replaces the compactions of the old database with the `unfinished` one of a received
    /// database.
    pub(super) fn installed(&mut self, unfinished: Option<ScheduledCompaction>) {
        if self.holder == Some(Holder::Compaction) {
            env::cover!("snapshot: installed during a compaction");
            self.finish();
        }
        self.waiting.retain(|job| matches!(job, Waiting::Task(_)));
        if let Some(compaction) = unfinished {
            self.waiting.push_front(Waiting::Compaction(compaction));
        }
    }
}

/// A task's turn, which lasts until this is dropped.
pub(crate) struct Turn {
    generation: Generation,
    state: Arc<PublishedState>,
    queues: Arc<Queues>,
    lifecycle: Arc<Lifecycle>,
}

impl Turn {
    pub(super) fn new(apply: &ApplyContext) -> Self {
        Self {
            generation: apply.state.view().read.committed().generation(),
            state: Arc::clone(&apply.state),
            queues: Arc::clone(&apply.queues),
            lifecycle: Arc::clone(&apply.lifecycle),
        }
    }

    /// Whether the member is stopping, or the database has been replaced. The task checks this
    /// between its steps.
    pub(crate) fn is_cancelled(&self) -> bool {
        self.lifecycle.is_stopping()
            || self.state.view().read.committed().generation() != self.generation
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.queues.apply().push(ApplyEvent::TurnFinished);
    }
}

//! Drives the apply core: drains the apply queue, runs a round and has its actions performed.

use std::sync::Arc;
use std::time::Duration;

use apply::Waiter;
use env::Monotonic;
use proto::oxetcd::v1::stall::Kind;

use super::ApplyContext;
use super::batch::Due;
use super::core::ApplyCore;
use super::events::ApplyEvent;
use crate::pipeline::wal::WalTask;
use crate::pipeline::{Intervals, Lifecycle, Owners, PendingRequests, Queues, SnapshotWaiter};
use crate::snapshot::Installer;
use crate::state::Context;
use crate::sync::{Idle, WakeOn};

/// Connects the apply core to the queues and the shared state.
pub(crate) struct ApplyDriver {
    core: ApplyCore<SnapshotWaiter>,
    actions: ApplyContext,
    batch_interval: Duration,
    /// When the batch interval ends. `None` while everything is committed, which needs no timer.
    next_commit: Option<Monotonic>,
    /// Between steps, the events that an inline step has left.
    events: Vec<ApplyEvent<SnapshotWaiter>>,
    drained: Vec<ApplyEvent<SnapshotWaiter>>,
    /// What has kept entries from being applied since the last round.
    blocker: Option<&'static str>,
    context: Arc<Context>,
    queues: Arc<Queues>,
    pending: Arc<PendingRequests>,
    lifecycle: Arc<Lifecycle>,
}

/// Whether the apply thread continues after a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    /// More steps follow.
    More,
    /// The thread has finished.
    Last,
}

impl ApplyDriver {
    pub(crate) fn new(
        mut core: ApplyCore<SnapshotWaiter>,
        intervals: Intervals,
        installer: Installer,
        owners: &Owners,
        now: Monotonic,
    ) -> Self {
        let next_commit = Some(now + intervals.batch_interval);
        core.stall = owners.context.stalls().threshold();

        Self {
            core,
            blocker: None,
            actions: ApplyContext::new(intervals, installer, owners),
            batch_interval: intervals.batch_interval,
            next_commit,
            events: Vec::new(),
            drained: Vec::new(),
            context: Arc::clone(&owners.context),
            queues: Arc::clone(&owners.queues),
            pending: Arc::clone(&owners.pending),
            lifecycle: Arc::clone(&owners.lifecycle),
        }
    }

    /// When the next step is due if no event arrives; `None` for never.
    pub(crate) fn due(&self) -> Option<Monotonic> {
        let has_work = self.core.has_more() || !self.events.is_empty();
        if has_work { Some(self.context.now()) } else { self.next_commit }
    }

    /// What the next step waits for.
    pub(crate) fn idle(&self) -> Idle {
        let due = self.due().unwrap_or(Monotonic(u64::MAX));
        Idle { wake_on: WakeOn::Anything, held_until: None, due }
    }

    /// Applies what a borrower's thread can apply without blocking.
    pub(crate) fn step_inline(&mut self) -> Result<Idle, String> {
        self.drain();
        if !self.events.is_empty() && !self.lifecycle.has_failed() {
            let waiter = |id| waiter(&self.pending, id);
            let actions = self.core.quick_round(&mut self.events, waiter, self.context.clock());
            if self.blocker != self.core.blocker() {
                self.record_stalls(self.context.now());
            }
            self.actions.perform_all(actions.map_err(|error| error.to_string())?);
            self.schedule_commit();
        }
        Ok(self.idle())
    }

    /// Runs one step.
    pub(crate) fn step(&mut self) -> Result<Step, String> {
        self.drain();
        if self.lifecycle.has_failed() {
            return Ok(Step::Last);
        }

        // A graceful stop closes raft's queue before this one. From then on, every step commits
        // what it applies.
        let now = self.context.now();
        let stopping = self.queues.raft().is_closed();
        if stopping || self.next_commit.is_some_and(|due| due <= now) {
            let due = if stopping { Due::Commit } else { self.core.end_interval(now) };
            match due {
                Due::Commit => self.events.push(ApplyEvent::Tick),
                Due::CommitIndex => self.queues.wal().push(WalTask::Flush),
                Due::Nothing => {}
            }
            self.next_commit = Some(now + self.batch_interval);
        }

        let has_commit = self.events.iter().any(|it| matches!(it, ApplyEvent::Committed(_)));
        let waiter = |id| waiter(&self.pending, id);
        self.context.stalls().begin(Kind::Entry, now);
        let actions = self.core.round(self.events.drain(..), waiter, self.context.clock());
        // Before the actions, which let the waiting requests finish and look for their cause.
        self.record_stalls(now);
        self.actions.perform_all(actions.map_err(|error| error.to_string())?);
        self.schedule_commit();

        // A commit settles entries, which can make room for the puts that wait for disk space.
        if has_commit {
            self.context.disk_space().on_progress();
        }

        if stopping && self.core.is_settled() {
            self.queues.apply().close();
            return Ok(Step::Last);
        }
        Ok(Step::More)
    }

    /// Records the stalls of the round that started at `began`.
    fn record_stalls(&mut self, began: Monotonic) {
        let stalls = self.context.stalls();
        self.core.long_entries.drain(..).for_each(|(period, stall)| stalls.add(period, stall));
        stalls.cancel(Kind::Entry);

        let before = std::mem::replace(&mut self.blocker, self.core.blocker());
        if before != self.blocker {
            stalls.finish(Kind::Database, began, |it| it.detail.extend(before));
            if self.blocker.is_some() {
                stalls.begin(Kind::Database, self.context.now());
            }
        }
    }

    /// Starts the batch interval with the first uncommitted write, and stops it after the last.
    fn schedule_commit(&mut self) {
        if self.core.is_settled() {
            self.next_commit = None;
        } else if self.next_commit.is_none() {
            self.next_commit = Some(self.context.now() + self.batch_interval);
        }
    }

    fn drain(&mut self) {
        self.queues.apply().drain(&mut self.drained, Some(Duration::ZERO));
        self.events.append(&mut self.drained);
    }
}

fn waiter(pending: &PendingRequests, id: u64) -> Waiter {
    if pending.proposals().is_registered(id) { Waiter::Present } else { Waiter::Absent }
}

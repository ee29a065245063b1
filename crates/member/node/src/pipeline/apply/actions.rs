//! Performs the apply core's actions.

use std::sync::Arc;

use apply::Response;
use proto::RequestKind;
use proto::error::Error as EtcdError;
use tokio::sync::oneshot;

use super::auditing::audit_applied;
use super::events::{ApplyAction, Cost, Delay, Origin};
use super::{ApplyContext, Turn};
use crate::metrics::Slow;
use crate::pipeline::commit::{CommitTask, compaction_task};
use crate::pipeline::raft::RaftEvent;
use crate::pipeline::{ApplyResult, ProposalOutcome, SnapshotWaiter};

/// A waiting proposer and its result.
type Completion = (oneshot::Sender<ProposalOutcome>, ProposalOutcome);

impl ApplyContext {
    /// Performs the actions of one round, then delivers its results to the proposers. Raft must
    /// have the round's report by then, or it would drop a client's next configuration change.
    pub(super) fn perform_all(&self, actions: Vec<ApplyAction<SnapshotWaiter>>) {
        let mut completions = Vec::with_capacity(actions.len());
        for action in actions {
            self.perform(action, &mut completions);
        }
        // A proposer may have left.
        let complete = |(proposer, outcome): Completion| _ = proposer.send(outcome);
        lend::scope(|| self.context.wake_each(completions, complete));
    }

    fn perform(&self, action: ApplyAction<SnapshotWaiter>, completions: &mut Vec<Completion>) {
        match action {
            ApplyAction::Publish(view, origin) => {
                // A starting member may replay a downgrade that has finished long ago.
                let is_lowered = view.cluster.version() < self.state.view().cluster.version();
                if is_lowered && self.lifecycle.is_ready() {
                    self.state.remember_version();
                }

                let read = view.read.clone();
                let auth = view.auth.clone();
                let index = view.index;
                env::invariant!(index >= self.state.view().index, "the view goes back to {index}");
                self.state.publish_view(*view, || {
                    self.streams.feed().authorize(&auth);
                    match origin {
                        Origin::Applied => self.streams.feed().advance(read, index),
                        Origin::Installed => self.streams.feed().replace(read),
                    }
                });
            }
            ApplyAction::Effects(index, effects) => self.perform_effects(index, effects),
            ApplyAction::Applied(index) => {
                env::invariant!(
                    index <= self.state.view().index,
                    "reads at {index} are released before its view is published"
                );
                let timeline = self.context.activity().timeline();
                timeline.mark(activity::Stage::Applied, self.context.now(), index.get());
                lend::scope(|| self.state.set_applied(index));
            }
            ApplyAction::Respond(applied, cost) => {
                env::invariant!(
                    applied.index <= self.state.applied(),
                    "entry {} gets its response before it is visible",
                    applied.index
                );
                self.record_applied(&applied, cost);

                if let Some(log) = self.context.audit().get()
                    && let Some(call) = log.take_proposal(applied.request_id)
                {
                    audit_applied(&call, &applied);
                }

                let apply::Applied { index, request_id, revision, outcome, .. } = applied;
                let result = outcome.map(|response| ApplyResult { index, revision, response });
                let outcome = ProposalOutcome::Applied(result);
                // The simulator never interrupts a step, so this stands for a thread switch.
                env::planted!("lost-before-caller-is-taken", {
                    let context = Arc::clone(&self.context);
                    let pending = Arc::clone(&self.pending);
                    return self.context.tasks().spawn(Box::pin(async move {
                        context.sleep(std::time::Duration::from_millis(1)).await;
                        pending.proposals().complete(request_id, outcome);
                    }));
                });
                if let Some(proposer) = self.pending.proposals().take(request_id) {
                    completions.push((proposer, outcome));
                }
            }
            ApplyAction::AckToRaft(responses) => {
                self.queues.raft().push_report(RaftEvent::Applied(responses));
            }
            ApplyAction::Commit(job) => self.queues.commit().push(CommitTask::Commit(job)),
            ApplyAction::Compact(compaction, delay, file) => {
                let task = compaction_task(compaction, self.intervals.compaction_batch, file);
                self.compact(task, delay);
            }
            ApplyAction::Install(snapshot) => {
                tracing::info!(
                    "incoming-leader-snapshot-index" = snapshot.metadata.index,
                    "incoming-leader-snapshot-term" = snapshot.metadata.term,
                    "applying snapshot"
                );
                self.context.metrics().install_started();
                self.queues.commit().push(CommitTask::Install(self.installer.job(&snapshot)));
            }
            ApplyAction::Installed { compacted } => {
                self.context.metrics().install_finished();
                self.installed(compacted);
            }
            ApplyAction::CompactionFinished { revision } => {
                let seconds = self.context.clock().wall().0 / 1_000_000_000;
                let took =
                    self.context.metrics().store.compaction_finished(self.context.now(), seconds);
                self.log_compaction(revision, took);
                self.state.set_compacted(revision);
            }
            ApplyAction::CommittedSnapshot(waiter, committed, data) => {
                // The caller may have left.
                let _ = waiter.send((committed, data));
            }
            ApplyAction::GrantTurn(task) => {
                // If the task has left, this drops the turn.
                let _ = task.send(Turn::new(self));
            }
            ApplyAction::Snapshot(committed, data) => {
                self.save_snapshot(&committed, data);
            }
            ApplyAction::SendSnapshot(message, committed, data) => {
                self.send_snapshot(*message, &committed, data);
            }
        }
    }

    /// Queues a compaction step, after a pause if `delay` calls for one.
    fn compact(&self, task: CommitTask, delay: Delay) {
        if delay == Delay::None {
            self.context.metrics().store.compaction_started(self.context.now());
        }

        let sleep = self.intervals.compaction_sleep;
        if delay == Delay::None || sleep.is_zero() {
            self.queues.commit().push(task);
            return;
        }

        let context = Arc::clone(&self.context);
        let queues = Arc::clone(&self.queues);
        self.context.tasks().spawn(Box::pin(async move {
            context.sleep(sleep).await;
            queues.commit().push(task);
        }));
    }

    /// Updates the metrics for an applied entry, and warns if it was slow.
    fn record_applied(&self, applied: &apply::Applied, cost: Cost) {
        let metrics = self.context.metrics();
        metrics.store.count(applied.counts);

        let Some(kind) = applied.kind else { return };
        if kind == RequestKind::Compaction {
            metrics.store.compaction_applied(cost.took);
        }

        // As in Go, repeating a compaction does not count as a failure.
        let is_success = !matches!(&applied.outcome, Err(error) if *error != EtcdError::Compacted);
        metrics.requests.applied(kind, cost.took, is_success, || Slow {
            request: cost.slow.unwrap_or_default(),
            response: match applied.outcome.as_ref().ok().and_then(Response::encoded_len) {
                Some(bytes) => format!("size:{bytes}"),
                None => String::new(),
            },
            error: applied.outcome.as_ref().err().map(|error| error.text().to_owned()),
        });
    }
}

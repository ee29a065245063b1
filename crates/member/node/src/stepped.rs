//! A member without threads, for the simulator and tests. The caller steps the workers one at a
//! time, in any order and on its own clock.
//!
//! Disk writes take time: a step that wrote returns a [`PendingIo`], which the caller passes to
//! [`SteppedNode::deliver`] once that time has passed. Until then the worker is busy.
//!
//! Invariant: a worker is idle exactly when its thread would block.

pub use crate::pipeline::Worker;

use std::sync::Arc;
use std::time::Duration;

use env::Monotonic;
use member_base::{Env, Error, Options};
use telemetry::Registry;
use types::Index;

use crate::assemble::{Assembled, assemble};
use crate::handle::Node;
use crate::member::{start_background_tasks, start_sampling};
use crate::pipeline::apply::Step;
use crate::pipeline::commit::{Begun, CommitTask, Finished};
use crate::pipeline::wal::WalRound;
use crate::pipeline::{Drivers, Lifecycle, Owners, Queues, stop_workers};
use crate::state::{Context, KnownPeers};

/// A write whose completion has not been delivered yet.
#[must_use]
pub struct PendingIo(Completion);

enum Completion {
    Log(WalRound),
    /// The first half of a commit.
    Prepared(Index),
    Finished(Finished),
}

/// The phase of the commit worker.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CommitPhase {
    Idle,
    /// The first half of a commit is written and waits for the WAL to be durable up to this index.
    Waiting(Index),
}

/// A member whose workers are stepped by the caller.
pub struct SteppedNode {
    node: Node,
    context: Arc<Context>,
    queues: Arc<Queues>,
    lifecycle: Arc<Lifecycle>,
    peers: Arc<KnownPeers>,

    drivers: Drivers,
    last_commit_task: Option<CommitTask>,

    commit_phase: CommitPhase,
    wal_busy: bool,
    commit_busy: bool,
}

impl SteppedNode {
    /// Opens or creates a member's files, like [`start`](crate::start). Background tasks run on
    /// `env.tasks`, and their panics are not caught.
    ///
    /// # Errors
    /// If the member cannot start. No data is lost.
    pub async fn start(env: &Env, registry: &Registry, options: &Options) -> Result<Self, Error> {
        // Boxed because the future is large and short-lived.
        let assembled = Box::pin(assemble(env, registry, options)).await?;
        let Assembled { node, owners, mut drivers } = assembled;
        node.jobs().propagate_panics();
        drivers.wal.prepare_segment();
        start_background_tasks(&node, &owners, options);

        let last_commit_task = Some(owners.last_commit_task());
        let Owners { context, queues, lifecycle, peers, .. } = owners;
        Ok(Self {
            node,
            context,
            queues,
            lifecycle,
            peers,
            drivers,
            last_commit_task,
            commit_phase: CommitPhase::Idle,
            wal_busy: false,
            commit_busy: false,
        })
    }

    /// Starts the jobs that sample the member for operators, and that date its revisions.
    pub fn start_sampling(&self) {
        start_sampling(&self.node);
    }

    /// The handle for requests to this member.
    #[must_use]
    pub fn node(&self) -> Node {
        self.node.clone()
    }

    /// When the worker next has work if no input arrives. `None` while it is idle or busy with a
    /// write.
    #[must_use]
    pub fn due(&self, worker: Worker) -> Option<Monotonic> {
        if self.lifecycle.has_failed() {
            return None;
        }

        let now = Some(self.context.now());
        match worker {
            Worker::Raft if self.drivers.raft.has_work() => now,
            Worker::Raft => Some(self.drivers.raft.due()),
            Worker::Log if self.wal_busy || self.queues.wal().is_empty() => None,
            Worker::Log => now,
            Worker::Apply if !self.queues.apply().is_empty() => now,
            Worker::Apply => self.drivers.apply.due(),
            Worker::Commit if self.commit_busy || !self.has_commit_work() => None,
            Worker::Commit => now,
            Worker::Watch if !self.queues.watch().is_empty() => now,
            Worker::Watch => self.drivers.watch.wait().map(|wait| self.context.now() + wait),
        }
    }

    fn has_commit_work(&self) -> bool {
        match self.commit_phase {
            CommitPhase::Idle => !self.drivers.commit.is_idle() || !self.queues.commit().is_empty(),
            CommitPhase::Waiting(index) => self.drivers.commit.can_finish(index),
        }
    }

    /// Runs one step of a worker. An error fails the member: see [`Node::failure`].
    ///
    /// # Panics
    /// If the worker is busy, and wherever its thread would panic.
    pub fn step(&mut self, worker: Worker) -> Option<PendingIo> {
        match self.try_step(worker) {
            Ok(io) => io,
            Err(reason) => {
                self.lifecycle.fail(reason);
                None
            }
        }
    }

    /// Steps raft and then apply as a thread does that has input for them. Returns false, and does
    /// nothing, unless raft has input and apply is idle.
    pub fn step_inline(&mut self) -> bool {
        let is_apply_idle = self.due(Worker::Apply).is_none_or(|due| due > self.context.now());
        let Drivers { raft, apply, .. } = &mut self.drivers;
        if self.lifecycle.has_failed() || !is_apply_idle || !raft.has_work() {
            return false;
        }

        raft.step_inline(raft.idle());
        if let Err(reason) = apply.step_inline() {
            self.lifecycle.fail(reason);
        }
        true
    }

    fn try_step(&mut self, worker: Worker) -> Result<Option<PendingIo>, String> {
        const AT_ONCE: Duration = Duration::ZERO;
        match worker {
            Worker::Raft => self.drivers.raft.step(),
            Worker::Log => {
                assert!(!self.wal_busy, "a write must be delivered before the next step");
                let round = self.drivers.wal.write(Some(AT_ONCE))?;
                self.wal_busy = true;
                return Ok(Some(PendingIo(Completion::Log(round))));
            }
            Worker::Apply => {
                let step = self.drivers.apply.step()?;
                debug_assert!(step == Step::More || self.queues.raft().is_closed());
            }
            Worker::Commit => return self.step_commit(),
            Worker::Watch => {
                self.drivers.watch.step(Some(AT_ONCE)).map_err(|error| error.to_string())?;
            }
        }
        Ok(None)
    }

    fn step_commit(&mut self) -> Result<Option<PendingIo>, String> {
        assert!(!self.commit_busy, "a write must be delivered before the next step");
        let completion = match self.commit_phase {
            CommitPhase::Waiting(index) if self.drivers.commit.can_finish(index) => {
                Completion::Finished(self.drivers.commit.finish(index)?)
            }
            CommitPhase::Waiting(_) => return Ok(None),
            CommitPhase::Idle => {
                self.drivers.commit.drain(Some(Duration::ZERO));
                match self.drivers.commit.begin()? {
                    None => return Ok(None),
                    Some(Begun::Finished(finished)) => Completion::Finished(finished),
                    Some(Begun::Waiting(index)) => Completion::Prepared(index),
                }
            }
        };

        self.commit_busy = true;
        Ok(Some(PendingIo(completion)))
    }

    /// Delivers the completion of a write that has now reached the disk.
    pub fn deliver(&mut self, io: PendingIo) {
        match io.0 {
            Completion::Log(round) => {
                self.drivers.wal.deliver(round);
                self.wal_busy = false;
            }
            Completion::Prepared(index) => {
                self.drivers.commit.request_wal_sync(index);
                self.commit_phase = CommitPhase::Waiting(index);
                self.commit_busy = false;
            }
            Completion::Finished(finished) => {
                self.drivers.commit.deliver(finished);
                self.commit_phase = CommitPhase::Idle;
                self.commit_busy = false;
            }
        }
    }

    /// Whether raft has handed out entries for applying that the WAL has not synced.
    #[must_use]
    pub fn is_applying_ahead(&self) -> bool {
        self.drivers.raft.is_applying_ahead()
    }

    /// Whether all writes have been delivered, which [`stop`](Self::stop) requires.
    #[must_use]
    pub const fn can_stop(&self) -> bool {
        !self.wal_busy && !self.commit_busy
    }

    /// Shuts down gracefully in a single step: commits what was applied to the database, then
    /// closes the WAL.
    ///
    /// # Errors
    /// If a disk operation fails.
    ///
    /// # Panics
    /// Unless [`can_stop`](Self::can_stop).
    pub fn stop(mut self) -> Result<(), String> {
        assert!(self.can_stop(), "all writes must be delivered before stopping");
        self.peers.stop();
        self.lifecycle.set_stopping();

        let queues = Arc::clone(&self.queues);
        let last_commit_task = self.last_commit_task.take().expect("a member stops only once");
        stop_workers(&queues, last_commit_task, |worker| self.run_to_end(worker))?;
        self.drivers.wal.close()
    }

    /// Does what a worker's thread does between the end of its input and its exit.
    fn run_to_end(&mut self, worker: Worker) -> Result<(), String> {
        match worker {
            Worker::Watch => self.drivers.watch.close(),
            Worker::Raft => {}
            Worker::Apply => {
                while self.drivers.apply.step()? == Step::More {
                    self.write_all()?;
                }
            }
            Worker::Commit | Worker::Log => self.write_all()?,
        }
        Ok(())
    }

    /// Steps the WAL and commit workers until both are idle.
    fn write_all(&mut self) -> Result<(), String> {
        loop {
            let mut writers = [Worker::Log, Worker::Commit].into_iter();
            let Some(worker) = writers.find(|worker| self.due(*worker).is_some()) else {
                return Ok(());
            };
            if let Some(io) = self.try_step(worker)? {
                self.deliver(io);
            }
        }
    }

    /// Stops immediately, like a killed process: nothing more is written.
    pub fn kill(self) {
        self.peers.stop();
        self.lifecycle.abort();
        self.drivers.watch.close();
    }
}

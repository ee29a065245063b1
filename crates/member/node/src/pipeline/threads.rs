//! A member's threads. Each runs one driver and exits when its queue is closed.
//!
//! An error or panic in a thread fails the member, and its work in progress is never acknowledged.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use activity::Counter;

use super::Drivers;
use super::lifecycle::Lifecycle;
use super::owners::Owners;
use super::queues::Queues;
use super::workers::{Worker, stop_workers};
use crate::pipeline::apply::{ApplyDriver, Step};
use crate::pipeline::commit::{Begun, CommitDriver, CommitTask};
use crate::pipeline::raft::RaftDriver;
use crate::pipeline::wal::WalDriver;
use crate::pipeline::watch::WatchDriver;
use crate::state::Context;

/// The stack size of a thread that evaluates nested transactions. Unoptimized frames are many times
/// larger, and a program that embeds the server does not inherit this workspace's profiles.
pub const THREAD_STACK_BYTES: usize = if cfg!(debug_assertions) { 16 << 20 } else { 2 << 20 };

/// The running threads.
pub(crate) struct Threads {
    handles: BTreeMap<Worker, JoinHandle<()>>,
    /// In a mutex only to keep the member `Sync`.
    last_commit_task: Mutex<CommitTask>,
    queues: Arc<Queues>,
    lifecycle: Arc<Lifecycle>,
}

impl Threads {
    /// Starts one thread per driver.
    pub(crate) fn start(drivers: Drivers, owners: &Owners) -> std::io::Result<Self> {
        let Drivers { raft, wal, apply, commit, watch } = drivers;
        let runner = || Runner {
            context: Arc::clone(&owners.context),
            queues: Arc::clone(&owners.queues),
            lifecycle: Arc::clone(&owners.lifecycle),
        };

        let raft = runner().spawn("raft", |runner| {
            runner.run_raft(raft);
            Ok(())
        })?;
        let handles = BTreeMap::from([
            (Worker::Raft, raft),
            (Worker::Log, runner().spawn("log", |runner| runner.run_wal(wal))?),
            (Worker::Apply, runner().spawn("apply", |runner| runner.run_apply(apply))?),
            (Worker::Commit, runner().spawn("commit", |runner| runner.run_commit(commit))?),
            (Worker::Watch, runner().spawn("watch", |runner| runner.run_watch(watch))?),
        ]);

        Ok(Self {
            handles,
            last_commit_task: Mutex::new(owners.last_commit_task()),
            queues: Arc::clone(&owners.queues),
            lifecycle: Arc::clone(&owners.lifecycle),
        })
    }

    /// Makes the threads exit without another write, and does not wait for them.
    pub(crate) fn abort(self) {
        self.lifecycle.abort();
    }

    /// Stops the threads, each once it has no more input: applied entries are committed to the
    /// database, and the WAL is closed last.
    pub(crate) fn stop(mut self) {
        self.lifecycle.begin_stop();

        let last_commit_task = self.last_commit_task.into_inner().expect("it is never locked");
        let Ok(()) = stop_workers::<Infallible>(&self.queues, last_commit_task, |worker| {
            let thread = self.handles.remove(&worker).expect("each worker stops once");
            // A panicking thread has already failed the member.
            let _ = thread.join();
            Ok(())
        });
    }
}

/// The main loops of the threads.
struct Runner {
    context: Arc<Context>,
    queues: Arc<Queues>,
    lifecycle: Arc<Lifecycle>,
}

impl Runner {
    fn spawn(
        self,
        name: &'static str,
        body: impl FnOnce(&Self) -> Result<(), String> + Send + 'static,
    ) -> std::io::Result<JoinHandle<()>> {
        Builder::new().name(name.to_owned()).stack_size(THREAD_STACK_BYTES).spawn(move || {
            let guard = FailOnPanic { lifecycle: &self.lifecycle, name };
            if let Err(reason) = body(&self) {
                self.lifecycle.fail(reason);
            }
            // Dropping the guard fails the member, so only a panic may do that.
            std::mem::forget(guard);
        })
    }

    fn run_raft(&self, raft: RaftDriver) {
        self.context.stalls().register(Counter::Raft);
        let mut raft = Box::new(raft);
        // A sole voter campaigns in its first step, which need not wait for a tick.
        raft.step();
        while !self.queues.raft().is_closed() {
            let mut idle = raft.idle();
            (raft, idle) = self.queues.raft().park(raft, idle, self.context.clock());
            if !self.lifecycle.has_failed() {
                lend::scope(|| raft.step_for(idle.wake_on));
            }
        }
    }

    fn run_wal(&self, mut wal: WalDriver) -> Result<(), String> {
        self.context.stalls().register(Counter::Wal);
        wal.prepare_segment();
        while !self.queues.wal().is_closed() {
            let round = wal.write(None)?;
            self.queues.push_inline(&self.lifecycle, || wal.deliver(round));
        }
        if self.lifecycle.has_failed() { Ok(()) } else { wal.close() }
    }

    fn run_apply(&self, apply: ApplyDriver) -> Result<(), String> {
        self.context.stalls().register(Counter::Apply);
        let mut apply = Box::new(apply);
        while apply.step()? == Step::More {
            let idle = apply.idle();
            (apply, _) = self.queues.apply().park(apply, idle, self.context.clock());
        }
        Ok(())
    }

    fn run_commit(&self, mut commit: CommitDriver) -> Result<(), String> {
        self.context.stalls().register(Counter::Commit);
        let result = self.commit_until_closed(&mut commit);
        // Record the failure before the callers of the remaining tasks get their errors.
        if let Err(reason) = &result {
            self.lifecycle.fail(reason.clone());
        }
        self.queues.commit().abandon();
        result
    }

    fn commit_until_closed(&self, commit: &mut CommitDriver) -> Result<(), String> {
        loop {
            // Read before the drain, so that every task from before the close still runs.
            let closed = self.queues.commit().is_closed();
            commit.drain(closed.then_some(Duration::ZERO));

            while let Some(begun) = commit.begin()? {
                let finished = match begun {
                    Begun::Finished(finished) => finished,
                    Begun::Waiting(index) => {
                        commit.request_wal_sync(index);
                        commit.finish(index)?
                    }
                };
                commit.deliver(finished);
            }

            if closed {
                return Ok(());
            }
        }
    }

    fn run_watch(&self, mut watch: WatchDriver) -> Result<(), String> {
        self.context.stalls().register(Counter::Watch);
        while !self.queues.watch().is_closed() {
            let wait = watch.wait();
            watch.step(wait).map_err(|error| error.to_string())?;
        }
        watch.close();
        Ok(())
    }
}

/// Fails the member if its thread unwinds.
struct FailOnPanic<'a> {
    lifecycle: &'a Lifecycle,
    name: &'static str,
}

impl Drop for FailOnPanic<'_> {
    fn drop(&mut self) {
        self.lifecycle.fail(format!("the {} thread panicked", self.name));
    }
}

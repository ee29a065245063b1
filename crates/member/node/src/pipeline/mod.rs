//! A member's five threads, and the queues between them.
//!
//! A proposal flows through `raft`, `wal`, `raft` again, `apply`, and then to `commit` and `watch`.
//! Each of these folders has a core (a state machine, or the sole writer of a file) and a driver
//! that connects the core to the queues and the shared state. The watch core is the `watch` crate.
//!
//! Drivers know no threads. [`Threads`] runs each on its own thread, and `stepped` runs them one
//! step at a time. A driver that writes to disk delivers the result in a second call, so that its
//! caller can let time pass in between. While the raft and apply drivers are idle, a thread that
//! has input for them can step them itself (`inline`).
//!
//! Invariant: a driver's steps never overlap, and a write is delivered before its next step.

pub(crate) mod apply;
pub(crate) mod commit;
mod inline;
mod lifecycle;
pub(crate) mod own_proposals;
mod owners;
mod pending;
mod queues;
pub(crate) mod raft;
mod threads;
pub(crate) mod wal;
pub(crate) mod watch;
mod workers;

pub(crate) use self::lifecycle::Lifecycle;
pub(crate) use self::owners::Owners;
pub use self::pending::ApplyResult;
pub(crate) use self::pending::{PendingRequests, ProposalOutcome};
pub(crate) use self::queues::{Queues, ReadWaiter, SnapshotWaiter};
pub use self::threads::THREAD_STACK_BYTES;
pub(crate) use self::threads::Threads;
pub use self::workers::Worker;
pub(crate) use self::workers::stop_workers;

use std::time::Duration;

use member_base::Options;

use crate::pipeline::apply::ApplyDriver;
use crate::pipeline::commit::CommitDriver;
use crate::pipeline::raft::RaftDriver;
use crate::pipeline::wal::WalDriver;
use crate::pipeline::watch::WatchDriver;

/// The intervals and batch sizes that the drivers take from the options.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Intervals {
    /// `--heartbeat-interval`.
    pub(crate) tick: Duration,
    /// `--backend-batch-interval`.
    pub(crate) batch_interval: Duration,
    /// `--compaction-batch-limit`.
    pub(crate) compaction_batch: usize,
    /// `--compaction-sleep-interval`.
    pub(crate) compaction_sleep: Duration,
    /// `--snapshot-catchup-entries`.
    pub(crate) catchup_entries: u64,
}

impl Intervals {
    pub(crate) const fn new(options: &Options) -> Self {
        Self {
            tick: options.settings.tick,
            batch_interval: options.batch_interval,
            compaction_batch: options.compaction_batch,
            compaction_sleep: options.compaction_sleep,
            catchup_entries: options.catchup_entries,
        }
    }
}

/// The drivers of a member that is not running yet.
pub(crate) struct Drivers {
    pub(crate) raft: RaftDriver,
    pub(crate) wal: WalDriver,
    pub(crate) apply: ApplyDriver,
    pub(crate) commit: CommitDriver,
    pub(crate) watch: WatchDriver,
}

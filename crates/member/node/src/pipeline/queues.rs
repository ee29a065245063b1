//! The input queues of a member's threads.

use backend::CommittedSnapshot;
use bytes::Bytes;
use mvcc::ReadView;
use tokio::sync::oneshot;
use types::Index;

use crate::pipeline::apply::{ApplyDriver, ApplyEvent};
use crate::pipeline::commit::CommitTask;
use crate::pipeline::raft::{RaftDriver, RaftEvent};
use crate::pipeline::wal::{DurableIndex, WalTask};
use crate::sync::Inbox;

/// How many proposals and reads may be queued for the raft thread.
const REQUESTS_MAX: usize = 64 << 10;

/// A linearizable read that waits for its read index.
pub(crate) type ReadWaiter = oneshot::Sender<Index>;

/// A caller that waits for a committed snapshot and its snapshot data.
pub(crate) type SnapshotWaiter = oneshot::Sender<(CommittedSnapshot, Bytes)>;

/// One queue per thread, and the WAL's durable index, which the commit thread waits on.
pub(crate) struct Queues {
    raft: Inbox<RaftEvent<ReadWaiter>, RaftDriver>,
    wal: Inbox<WalTask>,
    apply: Inbox<ApplyEvent<SnapshotWaiter>, ApplyDriver>,
    commit: Inbox<CommitTask>,
    watch: Inbox<watch::Event<ReadView>>,
    durable_index: DurableIndex,
}

impl Queues {
    /// Only the raft queue takes client requests. The others take work that it has admitted.
    pub(super) fn new(peer_bytes_max: usize) -> Self {
        Self {
            raft: Inbox::new(REQUESTS_MAX, peer_bytes_max),
            wal: Inbox::new(0, 0),
            apply: Inbox::new(0, 0),
            commit: Inbox::new(0, 0),
            watch: Inbox::new(0, 0),
            durable_index: DurableIndex::default(),
        }
    }

    pub(crate) const fn raft(&self) -> &Inbox<RaftEvent<ReadWaiter>, RaftDriver> {
        &self.raft
    }

    pub(crate) const fn wal(&self) -> &Inbox<WalTask> {
        &self.wal
    }

    pub(crate) const fn apply(&self) -> &Inbox<ApplyEvent<SnapshotWaiter>, ApplyDriver> {
        &self.apply
    }

    pub(crate) const fn commit(&self) -> &Inbox<CommitTask> {
        &self.commit
    }

    pub(crate) const fn watch(&self) -> &Inbox<watch::Event<ReadView>> {
        &self.watch
    }

    pub(crate) const fn durable_index(&self) -> &DurableIndex {
        &self.durable_index
    }

    /// Takes a snapshot and compacts the raft log past an applied entry whose result depends on
    /// `--max-learners`. A member that lacks the entry then receives its result.
    pub(crate) fn replace_with_snapshot(&self, index: Index) {
        tracing::info!(
            index = index.get(),
            "taking a snapshot, because the result of an entry depends on --max-learners"
        );
        self.raft.push(RaftEvent::CompactLog(index));
        self.apply.push(ApplyEvent::SnapshotFrom(index));
    }

    /// Closes all queues, which makes the threads exit.
    pub(super) fn close(&self) {
        self.raft.close();
        self.wal.close();
        self.apply.close();
        self.commit.close();
        self.watch.close();
        self.durable_index.close();
    }
}

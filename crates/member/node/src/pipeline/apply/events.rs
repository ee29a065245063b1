//! The input and output of the apply core.

use std::time::Duration;

use apply::{Applied, Effect, View};
use backend::{CommitJob, CommittedSnapshot, Done};
use bytes::Bytes;
use mvcc::{Compaction, Step};
use proto::raftpb::{Entry, Message, Snapshot};
use proto::version::Version;
use startup::database::Loaded;
use types::Index;

use super::turns::TurnWaiter;
use crate::pipeline::commit::InstallCount;

/// Input to the apply core. `T` is a caller that waits for a committed snapshot.
pub enum ApplyEvent<T> {
    /// Raft has committed entries.
    Entries {
        /// In log order.
        entries: Vec<Entry>,
        /// Returned to raft once the entries are applied.
        responses: Vec<Message>,
    },
    /// Replace the state with the database that arrived with this snapshot.
    Install(Box<Snapshot>),
    /// The commit thread has installed the received database.
    Installed(Box<Loaded>),
    /// The commit thread has finished a commit.
    Committed(Done),
    /// The commit thread has finished a compaction step.
    Compacted {
        /// The compaction in progress.
        compaction: Box<Compaction>,
        /// The outcome of the step.
        step: Box<Step>,
    },
    /// Commit what is applied, unless a commit is running.
    Tick,
    /// A caller wants a committed snapshot that includes everything applied so far.
    CommittedSnapshot(T),
    /// Send this message to a peer with a snapshot of everything applied so far.
    SendSnapshot(Box<Message>),
    /// Migrate the database schema to this version.
    StorageVersion(Version),
    /// Take a raft snapshot once the entry at this index is applied.
    SnapshotFrom(Index),
    /// The local snapshot at this index is durable.
    SnapshotSaved(Index),
    /// A task wants a turn among the long jobs.
    TurnRequested(TurnWaiter),
    /// The task that had the turn has dropped it.
    TurnFinished,
}

/// Output of the apply core. The driver must perform actions in order.
pub enum ApplyAction<T> {
    /// Publish this view to readers.
    Publish(Box<View>, Origin),
    /// Perform the side effects of the entry at this index.
    Effects(Index, Vec<Effect>),
    /// Advance the applied index. Must follow the effects: until they are performed, a new lease
    /// has no deadline and a new token has no user.
    Applied(Index),
    /// Report to raft that entries are applied.
    AckToRaft(Vec<Message>),
    /// Deliver an entry's result to its proposer. Must follow the report to raft, or raft would
    /// drop the client's next configuration change because it still considers this one pending.
    Respond(Applied, Cost),
    /// Commit a frozen write buffer.
    Commit(CommitJob),
    /// Run the next step of this compaction, immediately or after a pause.
    Compact(Box<Compaction>, Delay, InstallCount),
    /// Install this snapshot's database once all earlier commit tasks have finished.
    Install(Box<Snapshot>),
    /// A received database has replaced the state.
    Installed {
        /// The compact revision of the new state, unless a compaction is still unfinished.
        compacted: Option<i64>,
    },
    /// A compaction has removed its last record.
    CompactionFinished {
        /// The compact revision.
        revision: i64,
    },
    /// Deliver a committed snapshot and its snapshot data to the caller that requested it.
    CommittedSnapshot(T, CommittedSnapshot, Bytes),
    /// Give the turn to this task.
    GrantTurn(TurnWaiter),
    /// Save a raft snapshot of this state, with this data.
    Snapshot(CommittedSnapshot, Bytes),
    /// Send this state and snapshot data to a peer with this message.
    SendSnapshot(Box<Message>, CommittedSnapshot, Bytes),
}

/// The cost of applying one entry.
#[derive(Debug)]
pub struct Cost {
    /// The time spent in the applier.
    pub took: Duration,
    /// The request as text, if applying it exceeded the warning threshold.
    pub slow: Option<String>,
}

/// How a published view relates to the previous one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// Entries were applied to the previous view.
    Applied,
    /// A received snapshot replaced the previous view, skipping the states in between.
    Installed,
}

/// Whether to pause before a compaction step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Delay {
    /// Run immediately.
    None,
    /// Sleep for `--compaction-sleep-interval` first.
    Pause,
}

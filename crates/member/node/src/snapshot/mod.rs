//! Raft snapshots: building one, and installing a received database.

pub(crate) mod install;

pub(crate) use self::install::{InstallJob, Installer};

use backend::CommittedSnapshot;
use bytes::Bytes;
use proto::raftpb::{Snapshot, SnapshotMetadata};

/// The raft snapshot of a committed state.
pub(crate) fn of_committed(committed: &CommittedSnapshot, data: Bytes) -> Snapshot {
    let position = committed.state.position();
    Snapshot {
        data,
        metadata: SnapshotMetadata {
            conf_state: position.conf_state.clone(),
            index: position.index.get(),
            term: position.term.get(),
        },
    }
}

//! The verdicts that a start reaches, each compared with a model or with the real start.

mod directory;
mod forced;
mod forced_entries;
mod lost_data;
mod next_start;
mod peers;
mod recovery;
mod wal_fit;

use std::sync::Arc;

use data_dir::Paths;
use membership::Change;
use prost::Message as _;
use proto::etcdserverpb::Metadata;
use proto::raftpb::{Entry, HardState};
use raft::confchange::ConfChangeEntry;
use simenv::{SimClock, SimDisk};
use types::{ClusterId, MemberId};
use wal::Wal;

/// The WAL in the data directory, and a separate `--wal-dir`.
fn layouts() -> [Paths; 2] {
    [None, Some("/wal".as_ref())].map(|wal| Paths::new("/data".as_ref(), wal))
}

/// Creates a member's directories, and a WAL whose entries make `changes` in the first term.
fn create_wal(
    disk: &SimDisk,
    paths: &Paths,
    (cluster, member): (ClusterId, MemberId),
    state: HardState,
    changes: &[Change],
) -> Wal {
    data_dir::create(disk, paths).unwrap();
    data_dir::sync_names(disk, paths).unwrap();
    let metadata = Metadata { node_id: Some(member.get()), cluster_id: Some(cluster.get()) };
    let options = wal::Options {
        segment_bytes: SEGMENT_BYTES,
        ..wal::Options::new(Arc::new(SimClock::new()))
    };
    let disk = Arc::new(disk.clone());
    let mut wal = Wal::create(disk, &paths.wal, &metadata.encode_to_vec(), options).unwrap();

    let mut entries = Vec::new();
    for (index, change) in (1..).zip(changes) {
        let (entry_type, data) = ConfChangeEntry::V1(change.to_conf_change(0)).encode();
        entries.push(Entry { index, term: 1, entry_type, data });
    }
    wal.append(Some(state), &entries).unwrap();
    wal
}

/// Small segments keep the copies of a simulated disk cheap.
const SEGMENT_BYTES: u64 = 16 << 10;

/// A disk with the same files, on which no lock is held.
fn copy_of(disk: &SimDisk) -> SimDisk {
    disk.killed(disk.operations())
}

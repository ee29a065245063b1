//! An old cluster: its revision, index and term are just below 2^32, so that a run crosses that value.
//!
//! A restore raises only the revision. This module then moves the raft state forward. With a term
//! above 1, the directory counts as used, and no longer as restored.

use std::sync::Arc;
use std::time::Duration;

use backend::Bucket;
use backend::schema::{consistent_index, term};
use data_dir::MemberDir;
use env::{Clock, RealDisk};
use offline::error::Result;
use offline::member_dir::OfflineMember as _;
use offline::restore::{Destination, NewCluster, open_copy, put, v2_member};
use prost::Message as _;
use proto::etcdserverpb::Metadata;
use proto::raftpb::{ConfState, HardState, Snapshot, SnapshotMetadata};
use proto::walpb;
use simenv::SimClock;
use snap::{Snapshots, v2store};
use types::{Index, Term};
use wal::Wal;

use crate::load::nodes;
use crate::sim::Sim;

const BOUNDARY: u64 = 1 << 32;
pub(super) const REVISION_BUMP: u64 = BOUNDARY - 100;
const INDEX: Index = Index(BOUNDARY - 300);
const TERM: Term = Term(BOUNDARY - 4);
/// The monotonic time at which each process starts. It exceeds 2^32 hundredths of a second.
pub(super) const UPTIME: Duration = Duration::from_secs(500 * 86_400);

/// Moves a restored directory to `INDEX` and `TERM`, as if it had received a raft snapshot.
pub(super) fn advance_raft_state(cluster: &NewCluster, restored: &Destination) -> Result<()> {
    let member = MemberDir(restored.data.join("member"));
    let mut writer = open_copy(&member)?;
    put(&mut writer, Bucket::Meta, consistent_index::KEY, &consistent_index::encode(INDEX))?;
    put(&mut writer, Bucket::Meta, term::KEY, &term::encode(TERM))?;
    member.trim_database(writer.commit()?.size_bytes())?;

    let index = INDEX.get();
    let term = TERM.get();
    let voters = cluster.members.iter().map(|it| it.id.get()).collect();
    let conf_state = ConfState { voters, ..ConfState::default() };
    let members = cluster.members.iter().map(v2_member).collect();
    let snapshot = Snapshot {
        data: v2store::encode(&v2store::Membership { members, ..Default::default() }),
        metadata: SnapshotMetadata { conf_state: conf_state.clone(), index, term },
    };
    let clock: Arc<dyn Clock> = Arc::new(SimClock::new());
    Snapshots::new(Arc::new(RealDisk), Arc::clone(&clock), &member.snap()).save(&snapshot)?;

    std::fs::remove_dir_all(&restored.wal)?;
    let ids = Metadata { node_id: Some(cluster.local.get()), cluster_id: Some(cluster.id.get()) };
    let options = wal::Options { marking: wal::Marking::On, ..wal::Options::new(clock) };
    let mut wal = Wal::create(Arc::new(RealDisk), &restored.wal, &ids.encode_to_vec(), options)?;
    wal.save_snapshot(&walpb::Snapshot { index, term, conf_state: Some(conf_state) })?;
    wal.append(Some(HardState { term, vote: 0, commit: index }), &[])?;
    wal.close()?;
    Ok(())
}

/// Counts a run in which all three counters have crossed the boundary.
pub(crate) fn count_crossing(sim: &Sim) {
    let has_crossed = |node: &node::Node| {
        let view = node.view();
        let counters = [view.read.revision() as u64, view.index.get(), view.term.get()];
        counters.iter().all(|counter| *counter >= BOUNDARY)
    };
    if nodes(sim).iter().any(has_crossed) {
        sim.kernel.event("past: revision, index and term cross 2^32");
    }
}

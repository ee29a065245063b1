//! The raft state of a restored member: the committed entries that add the members, and a snapshot
//! that covers them.

use env::{Clock, RealClock, RealDisk};
use membership::Member;
use prost::Message as _;
use proto::etcdserverpb::Metadata;
use proto::raftpb::{
    ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState, Snapshot, SnapshotMetadata,
};
use proto::walpb;
use snap::{Snapshots, v2store};
use std::path::Path;
use std::sync::Arc;
use wal::{Marking, Wal};

use super::cluster::{NewCluster, TERM};
use crate::error::Result;

/// Durably writes the WAL and the `.snap` file.
pub fn write(cluster: &NewCluster, wal_dir: &Path, snap_dir: &Path) -> Result<()> {
    let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
    let index = cluster.last_index().get();
    let term = TERM.get();
    let voters: Vec<u64> = cluster.members.iter().map(|member| member.id.get()).collect();
    // As in Go's restore, the vote is for the lowest ID.
    let hard_state = HardState { term, vote: voters[0], commit: index };
    let conf_state = ConfState { voters, ..ConfState::default() };

    let data = v2store::encode(&v2store::Membership {
        members: cluster.members.iter().map(v2_member).collect(),
        ..v2store::Membership::default()
    });
    let metadata = SnapshotMetadata { conf_state: conf_state.clone(), index, term };
    Snapshots::new(Arc::new(RealDisk), Arc::clone(&clock), snap_dir)
        .save(&Snapshot { data, metadata })?;

    let ids = Metadata { node_id: Some(cluster.local.get()), cluster_id: Some(cluster.id.get()) };
    let options = wal::Options { marking: Marking::On, ..wal::Options::new(clock) };
    let mut wal = Wal::create(Arc::new(RealDisk), wal_dir, &ids.encode_to_vec(), options)?;
    let entries: Vec<Entry> = (1..).zip(&cluster.members).map(add_entry).collect();
    wal.append(Some(hard_state), &entries)?;
    wal.save_snapshot(&walpb::Snapshot { index, term, conf_state: Some(conf_state) })?;
    wal.close()?;
    Ok(())
}

/// The entry at `index` that adds a member.
pub fn add_entry((index, member): (u64, &Member)) -> Entry {
    let change = ConfChange {
        id: 0,
        change_type: ConfChangeType::AddNode,
        node_id: member.id.get(),
        context: member.to_json().into(),
    };
    let data = change.encode_to_vec().into();
    Entry { entry_type: EntryType::ConfChange, term: TERM.get(), index, data }
}

/// A member as the v2 store records it.
pub fn v2_member(member: &Member) -> v2store::Member {
    v2store::Member {
        id: member.id,
        peer_urls: member.peer_urls.clone(),
        name: member.attributes.name.clone(),
        ..v2store::Member::default()
    }
}

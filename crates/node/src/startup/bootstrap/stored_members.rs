//! Reads the membership at the end of the raft log, without changing a file.
//!
//! The result is a best effort, for checks that precede recovery. Recovery reports a corrupt file.

use backend::{Bucket, Committed};
use env::Disk;
use membership::{Change, Cluster, Contents, Member};
use proto::raftpb::Entry;
use types::{ClusterId, Index, MemberId};

use super::{decode_metadata, replay};
use crate::database;
use crate::environment::Env;
use crate::options::Options;

/// The IDs and the members that a data directory has.
pub(super) struct StoredMembers {
    pub(super) cluster_id: ClusterId,
    pub(super) member_id: MemberId,
    /// Includes the changes that are not known to be committed.
    pub(super) cluster: Cluster,
}

/// Returns `None` without a readable WAL. Waits while another process holds the database's lock.
pub(super) async fn read(env: &Env, options: &Options) -> Option<StoredMembers> {
    let database = database::open_read_only(env, options).await.ok();
    read_with(&*env.disk, options, database.as_ref())
}

/// Whether the local member is the only one. False if the files are unreadable or in use.
pub(super) fn is_known_to_be_alone(disk: &dyn Disk, options: &Options) -> bool {
    let Ok(database) = backend::open_read_only(disk, &options.paths.database()) else {
        return false;
    };
    let Some(stored) = read_with(disk, options, Some(&database)) else { return false };
    stored.cluster.members().map(|member| member.id).eq([stored.member_id])
}

fn read_with(
    disk: &dyn Disk,
    options: &Options,
    database: Option<&Committed>,
) -> Option<StoredMembers> {
    let metadata = wal::find_metadata(disk, &options.paths.wal).ok()??;
    let (cluster_id, member_id) = decode_metadata(&metadata).ok()?;

    // A missing database is rebuilt from the WAL, which then has every change.
    let (mut cluster, applied) = database.and_then(of_database).unwrap_or_default();
    for change in changes_after(disk, options, applied) {
        if cluster.validate(&change, usize::MAX).is_ok() {
            cluster.apply(&change);
        }
    }
    Some(StoredMembers { cluster_id, member_id, cluster })
}

/// The members in the database, and the last entry that it contains.
fn of_database(state: &Committed) -> Option<(Cluster, Index)> {
    let mut contents = Contents::default();
    for (_, row) in state.rows(Bucket::Members).ok()? {
        let member = Member::from_json(&row).ok()?;
        contents.members.insert(member.id, member);
    }
    Some((contents.into(), state.position().index))
}

/// The membership changes after `applied`, up to the first record that cannot be read.
fn changes_after(disk: &dyn Disk, options: &Options, applied: Index) -> Vec<Change> {
    let Ok(mut records) = wal::records(disk, &options.paths.wal) else { return Vec::new() };
    let mut changes: Vec<(u64, Change)> = Vec::new();
    while let Ok(Some(record)) = records.next() {
        if record.kind != wal::Kind::Entry {
            continue;
        }
        let Ok(entry) = Entry::decode(record.data) else { break };

        // An entry replaces the earlier entries from its index on.
        changes.retain(|(index, _)| *index < entry.index);
        if entry.index > applied.get()
            && let Some(change) = replay::change(&entry)
        {
            changes.push((entry.index, change));
        }
    }
    changes.into_iter().map(|(_, change)| change).collect()
}

//! Reads the stored membership, without changing a file.
//!
//! The result is a best effort, for checks that precede recovery. Recovery reports a corrupt file.
//!
//! Three functions decide whether the member is the sole voter, because their callers can trust
//! different files:
//!
//! | function | evidence | because |
//! |---|---|---|
//! | [`is_sole_voter_in_database`] | the database | the WAL may be short, corrupt, missing or from before a restore |
//! | [`sole_voter_at_end_of_log`] | the database and the later entries | the database is outdated |
//! | [`is_sole_voter_in_whole_log`] | the entries | the database is unusable |

use backend::{Bucket, Committed};
use env::Disk;
use member_base::{Env, Options};
use membership::{Change, Cluster, Contents, Member};
use proto::raftpb::Entry;
use types::{ClusterId, Index, MemberId};

use super::replay;
use super::wal_summary::WalSummary;
use crate::bootstrap::decode_metadata;
use crate::database;

/// The IDs and the members that a data directory has.
pub(crate) struct StoredMembers {
    pub(crate) cluster_id: ClusterId,
    pub(crate) member_id: MemberId,
    /// Includes the changes that are not known to be committed.
    pub(crate) cluster: Cluster,
}

/// Returns `None` without a readable WAL. Waits while another process holds the database's lock.
pub(crate) async fn read(env: &Env, options: &Options) -> Option<StoredMembers> {
    let database = database::open_read_only(env, options).await.ok();
    read_with(&*env.disk, options, database.as_ref())
}

/// Whether the local member is the only one. False if the files are unreadable or in use.
pub(crate) fn is_known_to_be_alone(disk: &dyn Disk, options: &Options) -> bool {
    let Ok(database) = backend::open_read_only(disk, &options.paths.database()) else {
        return false;
    };
    let Some(stored) = read_with(disk, options, Some(&database)) else { return false };
    stored.cluster.members().map(|member| member.id).eq([stored.member_id])
}

/// Whether this member is the only voter in the database, or is forced to be.
/// `None` if the database is unreadable, in use or empty.
pub(crate) fn is_sole_voter_in_database(disk: &dyn Disk, options: &Options) -> Option<bool> {
    let state = backend::open_read_only(disk, &options.paths.database()).ok()?;
    let rows = state.rows(Bucket::Members).ok()?;
    let members = rows.iter().map(|(_, row)| Member::from_json(row).ok());
    let members = members.collect::<Option<Vec<_>>>()?;
    let voters = Vec::from_iter(members.iter().filter(|it| !it.is_learner).map(|it| it.id));

    let metadata = wal::find_metadata(disk, &options.paths.wal).ok().flatten();
    // Without a readable WAL, only the name identifies this member.
    let me = match metadata.and_then(|metadata| decode_metadata(&metadata).ok()) {
        Some((_, me)) => me,
        None => members.iter().find(|it| it.attributes.name == options.name.trim())?.id,
    };

    if voters == [me] || options.force_new_cluster {
        return Some(true);
    }
    if voters.is_empty() { None } else { Some(false) }
}

/// This member's ID, if it is the only voter at the end of the raft log or is forced to be.
pub(crate) async fn sole_voter_at_end_of_log(env: &Env, options: &Options) -> Option<MemberId> {
    let stored = read(env, options).await?;
    let me = stored.cluster.member(stored.member_id)?.id;
    let is_sole = voter_ids(&stored.cluster).eq([me]) || options.force_new_cluster;
    if is_sole { Some(me) } else { None }
}

/// Whether the entries alone yield the whole state, in which this member is the only voter.
pub(super) fn is_sole_voter_in_whole_log(disk: &dyn Disk, options: &Options) -> bool {
    let Some(wal) = WalSummary::read(disk, &options.paths.wal) else { return false };
    wal.members_of_whole_log().is_some_and(|cluster| voter_ids(cluster).eq(wal.member))
}

fn voter_ids(cluster: &Cluster) -> impl Iterator<Item = MemberId> {
    cluster.members().filter(|member| !member.is_learner).map(|member| member.id)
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
    let Ok(mut records) = wal::records_from(disk, &options.paths.wal, applied) else {
        return Vec::new();
    };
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

//! The database that `backup` writes: a copy of the member's, or an empty one.

use backend::Bucket;
use backend::schema::{cluster, conf_state, consistent_index, term};
use bolt::Writer;
use bytes::Bytes;
use data_dir::MemberDir;
use membership::Member;
use offline::database::Database;
use offline::error::{Result, failure};
use offline::member_dir::OfflineMember as _;
use offline::raft_log::RaftLog;
use offline::restore::{copy_verified, open_copy, put, replace_members};
use proto::raftpb::ConfState;
use types::Index;

/// The index of the last entry that the database has applied. Fails unless `log` includes it.
pub fn applied_index(source: &Database, log: &RaftLog) -> Result<Index> {
    let applied = source.state.position().index;
    let path = source.path.display();
    let first = Index(log.base.index);
    let last = log.last().0;
    if !(first..=last).contains(&applied) {
        return Err(failure(format!(
            "{path} is at index {applied}, but the raft log goes from {first} to {last}; check \
             --wal-dir, or start and stop the member once if it has crashed"
        )));
    }
    Ok(applied)
}

/// Verifies and copies the database, with `placeholder` as its only member.
pub fn copy(source: &Database, target: &MemberDir, placeholder: &Member) -> Result<()> {
    let path = source.path.display();
    let checks_digest = true;
    copy_verified(source, target, checks_digest)?;
    let of_copy = |error: cli::failure::Failure| {
        failure(format!("the copy of {path} is not valid: {}", error.message()))
    };

    let mut writer = open_copy(target).map_err(of_copy)?;
    // This reads every page in use, and so checks it against its checksum.
    writer.find_free_pages().map_err(|error| of_copy(error.into()))?;
    set_member(&mut writer, placeholder)?;
    target.trim_database(writer.commit()?.size_bytes())
}

/// Creates a database without v3 data, at the end of the log.
pub fn create_empty(target: &MemberDir, log: &RaftLog, placeholder: &Member) -> Result<()> {
    let mut writer = open_copy(target)?;
    set_member(&mut writer, placeholder)?;
    let (last_index, last_term) = log.last();
    put(&mut writer, Bucket::Meta, consistent_index::KEY, &consistent_index::encode(last_index))?;
    put(&mut writer, Bucket::Meta, term::KEY, &term::encode(last_term))?;
    target.trim_database(writer.commit()?.size_bytes())
}

fn set_member(writer: &mut Writer, placeholder: &Member) -> Result<()> {
    replace_members(writer, std::slice::from_ref(placeholder))?;
    writer.delete(Bucket::Cluster.as_bytes(), Bytes::from_static(cluster::DOWNGRADE))?;
    let voters = ConfState { voters: vec![placeholder.id.get()], ..ConfState::default() };
    put(writer, Bucket::Meta, conf_state::KEY, &conf_state::encode(&voters))
}

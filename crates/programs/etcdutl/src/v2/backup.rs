//! `backup`: copies a member's data directory without the members of its cluster. Unlike a snapshot,
//! the copy includes the v2 store.
//!
//! The copy's only member is a placeholder, so it cannot disturb the original cluster, and serves
//! only after a start with `--force-new-cluster`.
//!
//! Invariants: the copy has a snapshot at the database's index; the entries after it keep their
//! indexes; the snapshot, the log and the database agree on the placeholder.

use bytes::Bytes;
use cli::{Arguments, Flag, Spec, flags};
use env::{Clock, RealClock, RealDisk};
use membership::{Attributes, Member};
use offline::database::Database;
use offline::error::{Result, failure};
use offline::member_dir::OfflineMember as _;
use offline::progress::{catch_interrupts, check_interrupt};
use offline::raft_log::{RaftLog, Subject};
use offline::restore::{Destination, Staging, add_entry, v2_member};
use proto::etcdserverpb::Metadata;
use proto::raftpb::{ConfState, Entry, EntryType, HardState, Snapshot, SnapshotMetadata};
use proto::walpb;
use snap::Snapshots;
use std::sync::Arc;
use types::MemberId;
use wal::{Marking, Wal};

use super::backup_database;
use crate::flags::{DATA_DIR, TIMEOUT, WAL_DIR, member_dir, path_flag, path_of};

const WITH_V3: Flag<bool> =
    Flag::new("with-v3", "copy the v3 data too; the member must be stopped").default("true");
pub const BACKUP_DIR: Flag<Bytes> =
    Flag::new("backup-dir", "a missing or empty directory for the copy (required)");
const BACKUP_WAL_DIR: Flag<Bytes> =
    Flag::new("backup-wal-dir", "a separate WAL directory, which must not exist");

/// The entries to write between flushes, at which the WAL can start a new segment.
const BATCH_ENTRIES: usize = 1000;

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "backup",
        summary: "Copies a member's data directory, with its v2 store",
        flags: flags![DATA_DIR, WAL_DIR, BACKUP_DIR, BACKUP_WAL_DIR, WITH_V3],
        ..Spec::default()
    }
}

/// Runs the command.
pub fn run(arguments: &Arguments) -> Result<()> {
    let source = member_dir(arguments)?;
    let source_wal = path_flag(arguments, WAL_DIR).unwrap_or_else(|| source.wal());
    let destination = Destination::beside_other_files(
        (BACKUP_DIR.name(), path_of(&arguments.get(BACKUP_DIR))),
        (BACKUP_WAL_DIR.name(), path_flag(arguments, BACKUP_WAL_DIR)),
    )?;

    // Locked first, so that no server appends to the WAL after it is read.
    let database = if arguments.get(WITH_V3) {
        Some(Database::open(&source.database(), arguments.get(TIMEOUT))?)
    } else {
        None
    };
    let mut log = RaftLog::read(&source.snap(), &source_wal)?;
    let placeholder = placeholder(&log)?;
    let applied = match &database {
        Some(database) => {
            let applied = backup_database::applied_index(database, &log)?;
            log.check_continues(&source, &source_wal, &database.state)?;
            applied
        }
        None => log.last().0,
    };

    // Membership changes take indexes of the v2 store. If they were emptied before they are
    // applied, later writes with `prevIndex` would fail in the copy.
    log.compact(applied)?;
    replace_members(&mut log, &placeholder)?;

    // Not at the end: etcd's e2e suite fails a backup whose output is still unread when it exits.
    tracing::info!(
        "backup-dir" = %destination.data.display(),
        "last-index" = log.last().0.get(),
        "with-v3" = database.is_some(),
        "saving backup; start a server on it with --force-new-cluster"
    );

    catch_interrupts()?;
    let staging = Staging::create(&destination)?;
    match &database {
        Some(database) => {
            source.copy_checksums(&source_wal, &staging.member)?;
            backup_database::copy(database, &staging.member, &placeholder)?;
        }
        None => backup_database::create_empty(&staging.member, &log, &placeholder)?,
    }
    write_log(&log, &placeholder, &staging)?;
    check_interrupt()?;
    staging.publish()?;
    Ok(())
}

/// The member that stands for the cluster in the copy. Its ID differs from the WAL's.
fn placeholder(log: &RaftLog) -> Result<Member> {
    let metadata: Metadata = proto::decode(log.wal.metadata.clone())
        .map_err(|error| failure(format!("failed to read wal: its metadata: {error}")))?;
    Ok(Member {
        id: MemberId(metadata.node_id() % u64::MAX + 1),
        // Go has this host in an `http` URL, which makes a server look it up in DNS.
        peer_urls: vec!["unix://use-flag--force-new-cluster:2080".to_owned()],
        is_learner: false,
        attributes: Attributes { name: "etcdctl-v2-backup".to_owned(), client_urls: Vec::new() },
    })
}

/// Replaces the members by `placeholder` in the store, and empties the entries about them.
fn replace_members(log: &mut RaftLog, placeholder: &Member) -> Result<()> {
    let version = log.store.membership()?.version;
    let members = vec![v2_member(placeholder)];
    log.store.align(&v2store::Membership { members, removed: Vec::new(), version });
    for entry in &mut log.wal.entries {
        let subject = Subject::of(entry)?;
        if subject == Subject::Members && entry.index == 1 {
            *entry = Entry { term: entry.term, ..add_entry((1, placeholder)) };
        } else if subject == Subject::Members {
            entry.entry_type = EntryType::Normal;
            entry.data = Bytes::new();
        }
    }
    Ok(())
}

/// Durably writes the `.snap` file, if there is a snapshot, and the WAL.
fn write_log(log: &RaftLog, placeholder: &Member, staging: &Staging) -> Result<()> {
    let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
    let snapshots = Snapshots::new(Arc::new(RealDisk), Arc::clone(&clock), &staging.member.snap());
    let options = wal::Options { marking: Marking::On, ..wal::Options::new(clock) };
    let mut wal = Wal::create(Arc::new(RealDisk), &staging.wal, &log.wal.metadata, options)?;

    let SnapshotMetadata { index, term, .. } = log.base;
    if index > 0 {
        let conf_state = ConfState { voters: vec![placeholder.id.get()], ..ConfState::default() };
        let metadata = SnapshotMetadata { conf_state: conf_state.clone(), index, term };
        snapshots.save(&Snapshot { data: log.store.save().into(), metadata })?;
        wal.save_snapshot(&walpb::Snapshot { index, term, conf_state: Some(conf_state) })?;
    }

    for batch in log.wal.entries.chunks(BATCH_ENTRIES) {
        check_interrupt()?;
        wal.append(None, batch)?;
        wal.flush(wal::Sync::Required)?;
    }

    // The commit index in a WAL can lag behind acknowledged writes, and Go's `--force-new-cluster`
    // discards what is after it. So every entry is committed, as if this member had been elected.
    let (commit, last_term) = log.last();
    let term = log.wal.hard_state.term.max(last_term.get());
    wal.append(Some(HardState { term, vote: 0, commit: commit.get() }), &[])?;
    wal.close()?;
    Ok(())
}

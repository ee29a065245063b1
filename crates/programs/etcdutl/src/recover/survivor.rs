//! Reads the position and the membership of a stopped member, without changing any file.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use apply::{Replayed, snapshot_data};
use data_dir::MemberDir;
use data_dir::state_file::{StateFile, StateFiles};
use env::RealDisk;
use go_format::quote;
use membership::Cluster;
use offline::database::Database;
use offline::error::{IoContext as _, Result, failure};
use offline::member_dir::{OfflineMember as _, open_with_checksums};
use offline::progress::Progress;
use offline::raft_log::{RaftLog, Subject};
use proto::etcdserverpb::Metadata;
use proto::raftpb::ConfState;
use types::{ClusterId, MemberId};

/// The highest `--max-learners` that is recognized.
const LEARNERS_TRIED_MAX: usize = 8;

/// Why a member's data may not be the cluster's, from the weaker reason to the stronger.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubt {
    Unconfirmed,
    Diverged,
    Superseded,
}

impl Doubt {
    /// The strongest doubt that a member's state files record.
    fn strongest(files: StateFiles<'_>) -> Result<Option<Self>> {
        let is_unconfirmed = files.has(StateFile::Unconfirmed)?;
        let is_diverged = files.has(StateFile::Diverged)?;
        let history = files.parse(StateFile::History, membership::history::Record::parse)?;

        Ok(if history.is_some_and(|history| history.is_superseded) {
            Some(Self::Superseded)
        } else if is_diverged {
            Some(Self::Diverged)
        } else if is_unconfirmed {
            Some(Self::Unconfirmed)
        } else {
            None
        })
    }

    pub const fn text(self) -> &'static str {
        match self {
            Self::Unconfirmed => {
                "is unconfirmed: no quorum has confirmed its restored or resynced data"
            }
            Self::Diverged => "is diverged: a majority of the voters had other data",
            Self::Superseded => "is superseded: since a restore, a quorum has another history",
        }
    }
}

/// A member that has data.
pub struct Survivor {
    pub dir: PathBuf,
    pub cluster_id: ClusterId,
    pub id: MemberId,
    /// The term and the index of the last entry.
    pub term: u64,
    pub index: u64,
    /// The last index that the member knows to be committed.
    pub commit: u64,
    /// The last index that the database contains, and its revision there.
    pub applied: u64,
    pub revision: i64,
    /// The membership at `commit`.
    pub cluster: Cluster,
    /// The voters at `commit` and at `index`. Either set can have committed later entries.
    pub voters: [Vec<u64>; 2],
    pub has_v2_data: bool,
    /// The log is known to lack entries that the member has acknowledged.
    pub lacks_entries: bool,
    pub doubt: Option<Doubt>,
    /// The bump amount of a finished takeover, which a start would ignore.
    pub used_bump: Option<u64>,
}

impl Survivor {
    /// Verifies and reads a data directory; `None` if it has no entries.
    pub fn read(dir: &Path, timeout: Duration) -> Result<Option<Self>> {
        // A wrong path must not pass for a member without data.
        std::fs::read_dir(dir).context("open", dir)?;
        let member = MemberDir::inside(dir).checked()?;
        let has_wal = wal::exists(&RealDisk, &member.wal())?;
        let files = member.state_files();
        // A member that was found to have lost its data has forgotten what it acknowledged.
        if files.has(StateFile::Lost)? || (!has_wal && !member.database().exists()) {
            return Ok(None);
        }

        let database = open_with_checksums(&member.database(), timeout)?;
        let applied = database.state.position().index.get();
        if !has_wal && applied > 0 {
            let wal = member.wal();
            return Err(failure(format!(
                "there is no WAL in {}; if it is elsewhere, make that path a link to it",
                wal.display()
            )));
        }
        if !has_wal {
            return Ok(None);
        }

        let log = RaftLog::read(&member.snap(), &member.wal())?;
        let (index, term) = log.last();
        if index.get() == 0 {
            return Ok(None);
        }

        log.check_continues(&member, &member.wal(), &database.state)?;
        let summary = database.verify(Progress::new(database.state.size()), |_, _| {})?;
        let metadata: Metadata = proto::decode(log.wal.metadata.clone())?;

        // Only committed entries are applied, and the WAL's commit index may lag behind them.
        let commit = log.wal.hard_state.commit.max(applied);
        let learners_max = learners_max(&log, &database)?;
        let committed = replay(&log, commit, learners_max)?;
        let latest = replay(&log, index.get(), learners_max)?;

        let mut has_v2_data = log.store.has_data();
        for entry in &log.wal.entries {
            has_v2_data |= Subject::of(entry)? == Subject::V2Write;
        }

        let doubt = Doubt::strongest(files)?;
        // A corrupt record must not prevent a recovery. Only a takeover needs it, and reports it.
        let taken_over = files.numbers(StateFile::TakenOver).ok().flatten();
        // In a copy of a running member, the database or `end.tmp` can be newer than the WAL.
        let lacks_entries = applied > index.get()
            || files.has(StateFile::RolledBack)?
            || wal::copies::offsets_are_newer(&RealDisk, &member.wal())?;

        Ok(Some(Self {
            dir: dir.to_owned(),
            cluster_id: ClusterId(metadata.cluster_id.unwrap_or_default()),
            id: MemberId(metadata.node_id.unwrap_or_default()),
            term: term.get(),
            index: index.get(),
            commit,
            applied,
            revision: summary.revision.max(1),
            cluster: committed.cluster,
            voters: [committed.conf_state.voters, latest.conf_state.voters],
            has_v2_data,
            lacks_entries,
            doubt,
            used_bump: taken_over.map(|[amount]| amount),
        }))
    }

    /// Orders logs as raft's elections do. The term comes first: a deposed leader can have the
    /// longest log, and still lack committed entries.
    pub const fn last(&self) -> (u64, u64) {
        (self.term, self.index)
    }

    /// The quoted name of a member, or its ID if this survivor knows no name.
    pub fn name_of(&self, id: u64) -> String {
        match self.cluster.member(MemberId(id)) {
            Some(member) if member.is_started() => quote(&member.attributes.name),
            _ => format!("{id:x}"),
        }
    }
}

/// The membership at `index`. It comes from the raft snapshot and the entries, because etcd before
/// 3.6 does not keep the members in the database up to date.
fn replay(log: &RaftLog, index: u64, learners_max: usize) -> Result<Replayed> {
    let cluster = snapshot_data::decode(log.store.save().as_bytes())?;
    let mut state = Replayed::new(cluster, log.base.conf_state.clone());
    for entry in log.wal.entries.iter().take_while(|entry| entry.index <= index) {
        state.entry(entry, learners_max)?;
    }
    Ok(state)
}

/// The member's `--max-learners`, which decides whether an entry added a learner: the lowest value
/// that leads to the configuration in the database.
fn learners_max(log: &RaftLog, database: &Database) -> Result<usize> {
    let position = database.state.position();
    let ids = |state: &ConfState| -> BTreeSet<u64> {
        state.voters.iter().chain(&state.learners).copied().collect()
    };
    for limit in membership::LEARNERS_MAX..=LEARNERS_TRIED_MAX {
        let replayed = replay(log, position.index.get(), limit)?;
        if ids(&replayed.conf_state) == ids(&position.conf_state) {
            return Ok(limit);
        }
    }
    // Go 3.4 stores no configuration, and has no such flag.
    Ok(membership::LEARNERS_MAX)
}

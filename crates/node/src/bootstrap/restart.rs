//! From what is on the disk to a member that can run: founding a cluster, or going on from log,
//! snapshot and database (spec/snap.md 4.7, spec/wal.md 3.8).
//!
//! Invariants: the database's index lies within the log; members and configuration are those of that
//! index; what the log says to be committed covers it.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use backend::{Backend, Committer};
use bytes::Bytes;
use membership::{Cluster, Member, Store as Members};
use prost::Message;
use proto::etcdserverpb::Metadata;
use proto::raftpb::{ConfState, HardState, Snapshot, SnapshotMetadata};
use proto::version::{self, Version};
use proto::walpb;
use raft::{MemoryStorage, Peer, Storage as _};
use snap::Snapshots;
use types::{ClusterId, Index, MemberId, Term};
use wal::{Contents, Standing, Wal};

use crate::document;
use crate::founding::{self, Beginning};
use crate::replay;
use crate::start::{Error, Options};
use crate::world::World;

/// The term of the entries that a cluster is founded with.
pub(crate) const FOUNDING_TERM: u64 = 1;

/// Whether a cluster is founded or joined.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterState {
    /// Founded.
    New,
    /// Joined.
    Existing,
}

/// The highest cluster version that this member agrees to (`--max-cluster-version`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MaxClusterVersion {
    /// 3.7, but a cluster found at 3.5 or below stays there.
    Auto,
    /// This one.
    At(Version),
}

impl MaxClusterVersion {
    /// The level that the member speaks for in a cluster of this version.
    #[must_use]
    pub fn level(self, cluster: Option<Version>) -> Version {
        match (self, cluster) {
            (Self::At(level), _) => level,
            (Self::Auto, Some(known)) if known > version::MIN_CLUSTER && known <= version::V3_5 => {
                version::V3_5
            }
            (Self::Auto, _) => version::V3_7,
        }
    }
}

impl MaxClusterVersion {
    /// The version that the member tells others in a cluster of this version: the newest patch of
    /// its level's line, which is what tools expect to see.
    #[must_use]
    pub fn announced(self, cluster: Option<Version>) -> Version {
        match self.level(cluster) {
            version::V3_5 => Version::new(3, 5, 33),
            version::V3_6 => Version::new(3, 6, 14),
            _ => version::SERVER,
        }
    }
}

/// A member that can run.
pub(crate) struct Booted {
    pub(crate) cluster_id: ClusterId,
    pub(crate) member_id: MemberId,
    pub(crate) wal: Wal,
    pub(crate) storage: MemoryStorage,
    /// Everything up to here is in the database.
    pub(crate) applied: Index,
    /// The term of the entry there.
    pub(crate) applied_term: Term,
    pub(crate) last_snapshot: Index,
    /// The cluster version went down since, and that snapshot was to be followed by another at once.
    pub(crate) is_lowered: bool,
    pub(crate) backend: Backend,
    pub(crate) committer: Committer,
    pub(crate) members: Members,
    pub(crate) conf_state: ConfState,
    /// Whom a new cluster is founded with; nobody after a restart.
    pub(crate) founders: Vec<Peer>,
    /// The others of a cluster that was just joined.
    pub(crate) remotes: Vec<Member>,
    /// The version of a cluster that was just joined.
    pub(crate) joined: Option<Version>,
}

/// What booting needs.
pub(crate) struct Ground<'a> {
    pub(crate) world: &'a World,
    pub(crate) options: &'a Options,
    pub(crate) snapshots: &'a Snapshots,
}

impl Booted {
    /// Whether nothing was ever in the log: the member has promised nothing to anybody. One that joins
    /// may have heard of a term, in which it has not voted.
    pub(crate) fn is_blank(&self, cluster: ClusterState) -> bool {
        let state = self.storage.initial_state().0;
        let is_silent = cluster == ClusterState::Existing && state.vote == 0;
        self.applied == Index(0)
            && self.storage.last_index() == Index(0)
            && (is_silent || state == HardState::default())
    }
}

impl Ground<'_> {
    pub(crate) fn wal_options(&self) -> wal::Options {
        let mut options = wal::Options::new(Arc::clone(&self.world.clock));
        // What raft would not keep in memory either.
        options.segment_bytes = self.options.segment_bytes;
        options.marks = wal::Marking::On;
        options.entries_bytes_max = self.options.limits.raft_log_bytes;
        if self.options.unsafe_no_fsync {
            options.durability = wal::Durability::UnsafeNoSync;
        }
        options
    }

    pub(crate) fn wal_dir(&self) -> PathBuf {
        self.options.paths.wal.clone()
    }

    /// Founds a cluster, or joins one.
    pub(crate) async fn begin(
        &self,
        backend: Backend,
        committer: Committer,
    ) -> Result<Booted, Error> {
        let options = self.options;
        let index = backend.last_committed().position().index;
        if index != Index(0) {
            return Err(Error::LogMissing { index, dir: self.wal_dir() });
        }
        let beginning = self.beginning().await?;
        self.discard_snapshots_behind(Index(0))?;
        let wal = Wal::create(
            Arc::clone(&self.world.disk),
            &self.wal_dir(),
            &metadata((beginning.cluster_id, beginning.member_id)),
            self.wal_options(),
        )?;
        let members = Members::open(&backend)?;
        Ok(Booted {
            cluster_id: beginning.cluster_id,
            member_id: beginning.member_id,
            wal,
            storage: MemoryStorage::bounded(options.limits.raft_log_bytes),
            applied: Index(0),
            applied_term: Term(0),
            last_snapshot: Index(0),
            is_lowered: false,
            backend,
            committer,
            members,
            conf_state: ConfState::default(),
            founders: beginning.founders,
            remotes: beginning.remotes,
            joined: beginning.joined,
        })
    }

    /// Begins again with a log that nothing was ever stored in. It is no different from none: the
    /// first start ended early, be it that of a new member or that of one that lost its data.
    pub(crate) async fn begin_again(&self, booted: Booted) -> Result<Booted, Error> {
        if self.options.force_new_cluster {
            return Ok(booted);
        }
        let beginning = match self.beginning().await {
            Ok(beginning) => beginning,
            Err(error @ (Error::AlreadyBootstrapped { .. } | Error::LostData { .. })) => {
                return Err(error);
            }
            // Whom it joins may be down, and reach it later.
            Err(error) if self.options.cluster_state == ClusterState::Existing => {
                tracing::warn!(%error, "the log is empty, and nobody tells of the cluster");
                return Ok(booted);
            }
            Err(error) => return Err(error),
        };
        if (beginning.cluster_id, beginning.member_id) != (booted.cluster_id, booted.member_id) {
            let (member, cluster) = (booted.member_id, booted.cluster_id);
            return Err(Error::OtherBeginning { dir: self.wal_dir(), member, cluster });
        }
        tracing::info!("local-member-id" = %booted.member_id,
            "the log is empty: the first start is made again");
        let Beginning { founders, remotes, joined, .. } = beginning;
        Ok(Booted { founders, remotes, joined, ..booted })
    }

    async fn beginning(&self) -> Result<Beginning, Error> {
        let options = self.options;
        let initial = options.initial_cluster.parse().map_err(Error::InitialClusterText)?;
        let flags = founding::Flags {
            name: &options.name,
            initial: &initial,
            advertised: &options.peer_urls,
            token: &options.initial_cluster_token,
            settings: &options.settings,
        };
        match options.cluster_state {
            ClusterState::New => founding::found(self.world, &flags).await,
            ClusterState::Existing => founding::join(self.world, &flags).await,
        }
    }

    /// Goes on from what is there.
    pub(crate) fn restart(
        &self,
        mut backend: Backend,
        committer: Committer,
        base: &Base,
    ) -> Result<Booted, Error> {
        let at = walpb::Snapshot {
            index: base.metadata.index,
            term: base.metadata.term,
            conf_state: None,
        };
        let applied = backend.last_committed().position().index.max(Index(base.metadata.index));
        let options = wal::Options { needed: applied, ..self.wal_options() };
        let opened = Wal::recover(Arc::clone(&self.world.disk), &self.wal_dir(), &at, options)?;
        let (mut wal, mut contents, repaired) = opened;
        if let Some(repaired) = repaired {
            tracing::warn!(?repaired, "repaired the end of the log");
        }
        let (cluster_id, member_id) = identity(&contents.metadata)?;
        let (members, conf_state) = self.members(&mut backend, base, &wal, applied)?;
        self.check_origin(members.cluster(), base, member_id)?;
        self.discard_snapshots_behind(applied.max(Index(contents.hard_state.commit)))?;
        if self.options.force_new_cluster {
            let at = (members.cluster(), &conf_state, applied);
            self.force(&mut wal, &mut contents, at, member_id)?;
        }
        let is_founded = self.options.cluster_state == ClusterState::New;
        if is_founded && applied == Index(0) && is_cut_short(&contents) {
            contents.truncate(Index(0));
        }
        let hard_state = covering(contents.hard_state, applied);
        if hard_state != contents.hard_state {
            wal.append(Some(hard_state), &[])?;
            wal.flush(wal::Sync::Required)?;
        }
        let mut storage = MemoryStorage::bounded(self.options.limits.raft_log_bytes);
        let metadata = SnapshotMetadata { conf_state: conf_state.clone(), ..base.metadata.clone() };
        let snapshot = Snapshot { data: base.data.clone(), metadata };
        storage.apply_snapshot(snapshot).map_err(|error| Error::Raft(error.to_string()))?;
        fill(&mut storage, &contents, Term(base.metadata.term));
        storage.set_hard_state(hard_state);
        let applied_term = storage.term(applied).map_err(|error| Error::Raft(error.to_string()))?;
        let behind = Index(base.metadata.index).next()..applied.next();
        let version = members.cluster().version();
        let is_lowered = replay::has_higher_version(version, &base.data, &wal, behind)?;
        Ok(Booted {
            cluster_id,
            member_id,
            wal,
            storage,
            applied,
            applied_term,
            last_snapshot: Index(base.metadata.index),
            is_lowered,
            backend,
            committer,
            members,
            conf_state,
            founders: Vec::new(),
            remotes: Vec::new(),
            joined: None,
        })
    }

    /// Removes snapshots that were never taken up. The log may go on in another history: a database
    /// would then pass for a later one of its index, and a purge keep a document in the place of one
    /// that a start needs.
    fn discard_snapshots_behind(&self, commit: Index) -> Result<(), Error> {
        for path in self.snapshots.discard_behind(commit)? {
            tracing::info!(path = %path.display(), "removed a snapshot that was never taken up");
        }
        Ok(())
    }

    /// Members and configuration as of the database's index. From 3.6 on the database's rows are
    /// the authority for the members; before, the snapshot's document and the log behind it.
    fn members(
        &self,
        backend: &mut Backend,
        base: &Base,
        wal: &Wal,
        applied: Index,
    ) -> Result<(Members, ConfState), Error> {
        let mut members = Members::open(backend)?;
        if document::is_authority(backend)? {
            let mut cluster = document::cluster(&base.data, members.cluster())?;
            let mut conf_state = base.metadata.conf_state.clone();
            let behind = Index(base.metadata.index).next()..applied.next();
            let learners_max = self.options.settings.learners_max;
            replay::entries(&mut cluster, &mut conf_state, wal, behind, learners_max)?;
            members.reset(backend, cluster);
            return Ok((members, conf_state));
        }
        let conf_state = self.conf_state(backend, members.cluster(), base, wal)?;
        Ok((members, conf_state))
    }

    /// The configuration as raft has it. Rows may be left over of members who are none, or
    /// say of a learner that it votes: then all other members still count as the log says.
    fn conf_state(
        &self,
        backend: &Backend,
        cluster: &Cluster,
        base: &Base,
        wal: &Wal,
    ) -> Result<ConfState, Error> {
        let position = backend.last_committed().position();
        if agree(cluster, &position.conf_state) {
            return Ok(position.conf_state.clone());
        }
        // A restored database keeps the configuration of the cluster that it came from until the first
        // change.
        let is_known = |id: &u64| {
            let id = MemberId(*id);
            cluster.member(id).is_some() || cluster.is_removed(id)
        };
        let ConfState { voters, learners, .. } = &position.conf_state;
        let is_of_here = voters.iter().chain(learners).all(is_known);
        let behind = Index(base.metadata.index).next()..position.index.next();
        let of_raft = if is_of_here && replay::has_changes(wal, behind)? {
            &position.conf_state
        } else {
            &base.metadata.conf_state
        };
        Ok(if of_raft.voters.is_empty() { of_members(cluster) } else { of_raft.clone() })
    }

    /// Refuses a database that is of another member's log, such as one of another cluster. Whoever
    /// was a member once is one in all later databases, or was removed.
    fn check_origin(&self, cluster: &Cluster, base: &Base, me: MemberId) -> Result<(), Error> {
        let then = &base.metadata.conf_state;
        let was_member = then.voters.contains(&me.get()) || then.learners.contains(&me.get());
        if was_member && cluster.member(me).is_none() && !cluster.is_removed(me) {
            let database = self.options.paths.database();
            return Err(Error::ForeignDatabase { database, member: me });
        }
        Ok(())
    }

    /// Where to go on from: the newest snapshot with a valid record and, before 3.6, a document.
    /// One that entries have overtaken brings no database, and counts only up to `applied`.
    pub(crate) fn base(&self, document_needed: bool, applied: Index) -> Result<Base, Error> {
        if !self.options.unsafe_no_fsync {
            wal::settle(&*self.world.disk, &self.wal_dir())?;
        }
        let usable = |(record, standing): (walpb::Snapshot, Standing)| match standing {
            Standing::TakenUp => Some(record),
            Standing::Overtaken => (record.index <= applied.get()).then_some(record),
            Standing::Unused => None,
        };
        let records = wal::snapshot_entries(&*self.world.disk, &self.wal_dir())?;
        let records: Vec<_> = records.into_iter().filter_map(usable).collect();
        let loaded = self.snapshots.load_newest_of(&records)?;
        for broken in &loaded.broken {
            tracing::warn!(path = %broken.path.display(), reason = %broken.reason,
                "renamed a broken snapshot file");
        }
        let document = loaded
            .snapshot
            .map(|snapshot| Base { metadata: snapshot.metadata, data: snapshot.data });
        let of_log = records.iter().find(|record| {
            document.as_ref().is_some_and(|found| {
                (found.metadata.index, found.metadata.term) == (record.index, record.term)
            })
        });
        let told = of_log.and_then(|record| record.conf_state.as_ref());
        if let (Some(found), Some(told)) = (&document, told)
            && !is_same(&found.metadata.conf_state, told)
        {
            return Err(Error::ForeignSnapshot { folder: self.options.paths.snap.clone() });
        }
        let newest = records.into_iter().max_by_key(|record| record.index);
        let record = newest.filter(|record| record.index > 0 && !document_needed);
        let record = record.and_then(|record| {
            let conf_state = record.conf_state?;
            let metadata = SnapshotMetadata { conf_state, index: record.index, term: record.term };
            Some(Base { metadata, data: Bytes::new() })
        });
        let newer = |record: &Base| {
            document.as_ref().is_none_or(|found| found.metadata.index < record.metadata.index)
        };
        Ok(record.filter(newer).or(document).unwrap_or_default())
    }
}

/// The snapshot that a restart goes on from.
#[derive(Clone, Debug, Default)]
pub(crate) struct Base {
    pub(crate) metadata: SnapshotMetadata,
    /// The members' document; empty where only the log's record is there.
    pub(crate) data: Bytes,
}

/// Whether two configurations have the same members, in whatever order.
fn is_same(one: &ConfState, other: &ConfState) -> bool {
    let sorted = |members: &[u64]| members.iter().copied().collect::<BTreeSet<u64>>();
    sorted(&one.voters) == sorted(&other.voters) && sorted(&one.learners) == sorted(&other.learners)
}

/// What each segment of a member's log begins with.
pub(crate) fn metadata((cluster, member): (ClusterId, MemberId)) -> Vec<u8> {
    let (node_id, cluster_id) = (Some(member.get()), Some(cluster.get()));
    Metadata { node_id, cluster_id }.encode_to_vec()
}

/// Whose log it is.
pub(crate) fn identity(metadata: &Bytes) -> Result<(ClusterId, MemberId), Error> {
    let metadata: Metadata =
        proto::decode(metadata.clone()).map_err(|error| Error::Metadata(error.to_string()))?;
    let (Some(node), Some(cluster)) = (metadata.node_id, metadata.cluster_id) else {
        return Err(Error::Metadata("it names no member or no cluster".to_owned()));
    };
    Ok((ClusterId(cluster), MemberId(node)))
}

/// Whether there is nothing but founding entries, without the hard state that is stored with them in
/// one write: a power cut kept only its beginning, and nobody was promised anything. They are not
/// committed, and name no voters to raft, so that there would never be a leader.
fn is_cut_short(contents: &Contents) -> bool {
    contents.hard_state == HardState::default()
        && contents.before.index == Index(0)
        && replay::founders(&contents.entries).len() == contents.entries.len()
}

/// Tells raft's log what is in the log behind the snapshot: terms of all entries, and the contents of
/// those that are in memory.
fn fill(storage: &mut MemoryStorage, contents: &Contents, snapshot_term: Term) {
    // A crash right behind a snapshot of another member leaves entries in the log that it took the
    // place of. Terms never fall along a log, so those show themselves.
    let stale = contents.terms.iter().find(|run| run.term < snapshot_term);
    let end = stale.map_or(Index(u64::MAX), |run| run.index);
    let left_out = contents.before.index.min(Index(end.get() - 1));
    let ends = contents.terms.iter().skip(1).map(|next| Index(next.index.get() - 1));
    for (run, last) in contents.terms.iter().zip(ends.chain([left_out])) {
        storage.leave_out(last.min(left_out), run.term);
    }
    let valid = contents.entries.partition_point(|entry| entry.index < end.get());
    storage.append(&contents.entries[..valid]);
}

/// A hard state that covers what is applied: Go does not sync a commit index by itself, so its
/// database may be ahead of it.
fn covering(state: HardState, applied: Index) -> HardState {
    HardState { commit: state.commit.max(applied.get()), ..state }
}

fn of_members(cluster: &Cluster) -> ConfState {
    let ids = |learner: bool| {
        cluster.members().filter(move |m| m.is_learner == learner).map(|m| m.id.get()).collect()
    };
    ConfState { voters: ids(false), learners: ids(true), ..ConfState::default() }
}

fn agree(cluster: &Cluster, conf_state: &ConfState) -> bool {
    let sorted = |ids: &[u64]| {
        let mut ids = ids.to_vec();
        ids.sort_unstable();
        ids
    };
    let of_rows = of_members(cluster);
    sorted(&conf_state.voters) == of_rows.voters && sorted(&conf_state.learners) == of_rows.learners
}

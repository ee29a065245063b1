//! The state machine: it owns the replicated state, applies entries, and produces commit jobs and
//! views.

use backend::{Backend, CommitJob, CommittedSnapshot, Done, Position, SnapshotRequestId};
use bytes::Bytes;
use membership::Store as Members;
use mvcc::{Compaction, Counts, ScheduledCompaction, Slice, Store};
use proto::RequestKind;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{ConfState, Entry, EntryType};
use proto::version::Version;
use types::{Index, MemberId, Term};

use crate::alarms::Alarms;
use crate::applied::{Applied, Effect, RESPONSE_BYTES_MAX, Response};
use crate::content::V2Entry;
use crate::digest::{self, DigestLog};
use crate::quota::Quota;
use crate::v2::V2;
use crate::view::View;

/// This member's configuration for the applier. Apply reads only these local settings:
///
/// | setting | if members differ |
/// |---|---|
/// | `--max-learners` | Their member lists can differ, so `node` checks before it proposes. |
/// | `--quota-backend-bytes` | The state stays equal. The lowest quota raises `NOSPACE`. |
/// | `--election-timeout`, through [`Parts::leases`] | A short lease gets another minimum TTL. The leader's counts. |
/// | `LeaseCheckpointPersist` | At cluster version 3.5, only some keep a remaining TTL across a restart. |
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The local member's id.
    pub member: MemberId,
    /// `--quota-backend-bytes`.
    pub quota: Quota,
    /// Persist lease checkpoints (feature gate `LeaseCheckpointPersist`).
    pub persist_checkpoints: bool,
    /// `--max-learners`.
    pub learners_max: usize,
}

/// The parts of the state, all loaded from the same database.
pub struct Parts {
    /// The backend that the other parts were loaded from.
    pub backend: Backend,
    /// The MVCC key-value store.
    pub store: Store,
    /// Leases, with their keys attached.
    pub leases: lease::Leases,
    /// Users and roles.
    pub auth: auth::Store,
    /// The cluster's members and version.
    pub members: Members,
    /// The term of the last entry applied to the database, taken from the raft log because etcd 3.4
    /// does not store it.
    pub term: Term,
    /// The raft configuration at the database's consistent index.
    pub conf_state: ConfState,
}

/// Whether a client on this member waits for an entry's response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Waiter {
    /// A client is waiting.
    Present,
    /// No client is waiting, so work that only produces the response may be skipped.
    Absent,
}

/// A fatal error: the process must exit.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The backend failed.
    #[error(transparent)]
    Backend(#[from] backend::Error),
    /// An entry has content that no etcd version writes.
    #[error("entry {index} cannot be applied: {reason}")]
    Entry {
        /// The entry's raft index.
        index: Index,
        /// Why the entry is invalid.
        reason: String,
    },
}

/// The replicated state and its only writer.
pub struct Applier {
    pub(crate) backend: Backend,
    pub(crate) store: Store,
    pub(crate) leases: lease::Leases,
    pub(crate) auth: auth::Store,
    pub(crate) members: Members,
    pub(crate) alarms: Alarms,
    pub(crate) v2: V2,
    /// The time from which v2 events count their TTLs, in nanoseconds since 1970.
    pub(crate) wall_time: i64,
    pub(crate) settings: Settings,
    pub(crate) conf_state: ConfState,
    /// The store operations of the entry being applied.
    pub(crate) counts: Counts,
    /// The number of keys that the entry being applied has put or deleted.
    pub(crate) changed_keys: usize,
    /// The keys that the entry being applied has deleted with their lease.
    pub(crate) revoked_keys: Vec<lease::Key>,
    pub(crate) digest_log: DigestLog,
    /// The digest of the membership, as of the last configuration change.
    pub(crate) members_digest: u64,
    index: Index,
    term: Term,
}

impl Applier {
    /// Creates the applier from the loaded state, at the database's consistent index.
    ///
    /// # Errors
    /// If the alarms cannot be read.
    pub fn new(parts: Parts, settings: Settings) -> Result<Self, Error> {
        let Parts { backend, mut store, leases, auth, members, term, conf_state } = parts;
        store.defer_above(RESPONSE_BYTES_MAX);
        let alarms = Alarms::load(&backend)?;
        let index = backend.last_committed().position().index;

        let applier = Self {
            digest_log: DigestLog::default(),
            members_digest: digest::of_members(members.cluster()),
            backend,
            store,
            leases,
            auth,
            members,
            alarms,
            v2: V2::default(),
            wall_time: 0,
            settings,
            conf_state,
            counts: Counts::default(),
            changed_keys: 0,
            revoked_keys: Vec::new(),
            index,
            term,
        };

        // The first view is published before any entry is applied, and needs its digests too.
        applier.log_digests();
        Ok(applier)
    }

    /// Sets the v2 store, as of the same index as the database.
    #[must_use]
    pub fn with_v2(self, v2: V2) -> Self {
        Self { v2, ..self }
    }

    /// Continues with the state of a received snapshot. Handles to the v2 store stay valid.
    pub fn install(&mut self, received: Self) {
        self.v2.install(&received.v2);
        *self = Self { v2: self.v2.clone(), digest_log: self.digest_log(), ..received };

        // The logged digests describe the database that was replaced.
        self.digest_log.clear();
        self.log_digests();
    }

    /// Sets the time from which v2 events count their TTLs.
    pub const fn set_wall_time(&mut self, now: env::WallTime) {
        self.wall_time = now.0.cast_signed();
    }

    /// The data of a raft snapshot at the last applied entry.
    #[must_use]
    pub fn snapshot_data(&self) -> Bytes {
        self.v2.snapshot_data(self.cluster())
    }

    /// The index of the last applied entry.
    #[must_use]
    pub const fn index(&self) -> Index {
        self.index
    }

    /// The raft configuration after the last applied entry.
    #[must_use]
    pub const fn conf_state(&self) -> &ConfState {
        &self.conf_state
    }

    /// The cluster's members and version.
    #[must_use]
    pub const fn cluster(&self) -> &membership::Cluster {
        self.members.cluster()
    }

    /// Write access to the backend for member-local state, namely the storage version.
    pub const fn backend(&mut self) -> &mut Backend {
        &mut self.backend
    }

    pub(crate) fn cluster_version(&self) -> Option<Version> {
        self.members.cluster().version()
    }

    /// Applies the next entry. `waiter` reports whether a local client waits for the request with a
    /// given id.
    ///
    /// # Errors
    /// Any error is fatal: the process must exit.
    ///
    /// # Panics
    /// If the entry is not the next one.
    pub fn apply(
        &mut self,
        entry: &Entry,
        waiter: impl FnOnce(u64) -> Waiter,
    ) -> Result<Applied, Error> {
        assert!(
            entry.index == self.index.0 + 1,
            "entry {} comes after entry {}",
            entry.index,
            self.index
        );
        env::fail_point!("beforeApplyOneEntryNormal");

        let index = Index(entry.index);
        let mut effects = Vec::new();
        self.counts = Counts::default();
        self.changed_keys = 0;
        let mut kind = None;

        let (request_id, outcome) = match entry.entry_type {
            // A new leader appends an empty entry, which carries no request.
            EntryType::Normal if entry.data.is_empty() => {
                effects.push(Effect::TermBegun(Term(entry.term)));
                (0, Ok(Response::Empty))
            }
            EntryType::Normal => {
                self.normal(index, &entry.data, waiter, &mut kind, &mut effects)?
            }
            EntryType::ConfChange | EntryType::ConfChangeV2 => {
                env::fail_point!("beforeApplyOneConfChange");
                let changed = self.conf_change(entry, &mut effects)?;
                self.members_digest = digest::of_members(self.cluster());
                changed
            }
        };

        // A rejected request counts as applied too. Only a fatal error leaves the index where it
        // was.
        self.index = index;
        self.term = Term(entry.term);
        self.log_digests();

        Ok(Applied {
            index,
            request_id,
            kind,
            counts: self.counts,
            revision: self.store.revision(),
            changed_keys: self.changed_keys,
            outcome,
            revoked_keys: std::mem::take(&mut self.revoked_keys),
            effects,
        })
    }

    /// Applies a normal entry, in either the current or the legacy request format. Returns the
    /// request's id and its outcome, and sets `kind` unless it is a v2 request.
    fn normal(
        &mut self,
        index: Index,
        data: &Bytes,
        waiter: impl FnOnce(u64) -> Waiter,
        kind: &mut Option<RequestKind>,
        effects: &mut Vec<Effect>,
    ) -> Result<(u64, Result<Response, EtcdError>), Error> {
        // The request is borrowed from the result, because its struct is too large to move.
        let Ok(request) = &proto::decode::<InternalRaftRequest>(data.clone()) else {
            // A v2 request does not decode as this message.
            let (id, entry) =
                V2Entry::parse(data).map_err(|reason| Error::Entry { index, reason })?;
            return Ok((id, Ok(self.v2_request(entry, effects))));
        };

        *kind = Some(RequestKind::of(request));
        // The legacy `id` field overrides the ID in the header.
        let header_id = request.header.as_ref().map_or(0, |header| header.id);
        let id = if request.id == 0 { header_id } else { request.id };
        let outcome = self.request(index, request, waiter(id), effects)?;
        Ok((id, outcome))
    }

    /// A snapshot of everything applied so far, for readers.
    #[must_use]
    pub fn view(&self) -> View {
        View {
            index: self.index,
            term: self.term,
            read: self.store.view(&self.backend),
            auth: self.auth.view().clone(),
            leases: self.leases.view().clone(),
            cluster: self.members.cluster().clone(),
            alarms: self.alarms.clone(),
        }
    }

    fn position(&self) -> Position {
        Position { index: self.index, term: self.term, conf_state: self.conf_state.clone() }
    }

    /// Whether the pending writes should be committed now rather than at the next tick.
    #[must_use]
    pub fn is_commit_due(&self) -> bool {
        self.backend.is_commit_due()
    }

    /// Whether applying must pause until the next commit.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.backend.is_full()
    }

    /// Whether there is something to commit and no commit is in progress.
    #[must_use]
    pub fn can_commit(&self) -> bool {
        // An entry that wrote nothing still needs a commit, which stores the new applied index.
        let has_uncommitted_entries = self.backend.last_committed().position().index < self.index;
        self.backend.can_freeze()
            && (has_uncommitted_entries || self.backend.pending_operations() > 0)
    }

    /// Whether everything applied is committed and no commit is in progress.
    #[must_use]
    pub fn is_committed(&self) -> bool {
        self.backend.can_freeze() && !self.can_commit()
    }

    /// Freezes everything applied so far for the commit thread. `None` while a commit is in
    /// progress.
    pub fn freeze(&mut self) -> Option<CommitJob> {
        let position = self.position();
        if !self.backend.can_freeze() {
            return None;
        }
        Some(self.backend.freeze(position))
    }

    /// Requests a committed snapshot that includes everything applied so far.
    pub fn request_snapshot(&mut self) -> SnapshotRequestId {
        self.backend.request_snapshot()
    }

    /// Takes the result of a commit job. Returns the requested snapshots that it completes.
    pub fn committed(&mut self, done: Done) -> Vec<CommittedSnapshot> {
        self.backend.committed(done)
    }

    /// Compacts up to `leaves_max` leaves of the key index.
    pub fn compact_index(&mut self, scheduled: &ScheduledCompaction, leaves_max: usize) -> Slice {
        self.store.compact_index(scheduled, leaves_max)
    }

    /// Creates the job that deletes a compaction's records, once its index is compacted.
    #[must_use]
    pub fn begin_compaction(&mut self, scheduled: ScheduledCompaction) -> Compaction {
        self.store.begin_compaction(scheduled)
    }

    /// A handle for reading the database's sizes.
    #[must_use]
    pub fn sizes(&self) -> backend::Sizes {
        self.backend.sizes()
    }
}

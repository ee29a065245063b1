//! The state that the raft and apply threads publish for readers.
//!
//! The raft thread alone writes the raft status, the local read index, the confirmers and the
//! leadership. The apply thread alone writes the view, the v2 keys, the applied index and the
//! compacted revision.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use activity::Period;
use apply::{V2, View};
use backend::Sizes;
use env::Monotonic;
use membership::Member;
use proto::error::Error as EtcdError;
use proto::oxetcd::v1::event::Kind as EventKind;
use proto::oxetcd::v1::stall;
use proto::version::Version;
use tokio::sync::watch::{Receiver, Sender};
use types::{Index, MemberId, Term, locked};

use super::context::Context;
use super::events::Events;
use crate::sync::Published;

/// A snapshot of raft's state, published after each round.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RaftStatus {
    /// The leader's ID, or 0 if there is none.
    pub leader: MemberId,
    /// Whether this member is the leader.
    pub is_leader: bool,
    /// The current term.
    pub term: Term,
    /// The commit index.
    pub committed: Index,
    /// The term and index of the last entry in the raft log.
    pub last: (Term, Index),
    /// Whether the leader's log contradicts a committed entry, so that no append can succeed.
    pub has_conflict: bool,
}

/// The current leader, and when it last changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leadership {
    /// The leader's ID, or 0 if there is none.
    pub leader: MemberId,
    /// When `leader` took this value.
    pub since: Monotonic,
    /// Without a leader, the time until which clients wait for one: an election timeout after the
    /// last contact with the previous leader.
    pub expected_until: Monotonic,
}

/// The latest published state, and ways to wait for its changes.
pub(crate) struct PublishedState {
    context: Arc<Context>,
    raft_status: RwLock<RaftStatus>,
    /// Whether the status has a leader. Every call checks this, and a lock would make the client
    /// threads write to one cache line.
    has_leader: AtomicBool,
    /// The read index of a sole voter; 0 if reads must go through raft.
    /// Without it, the benchmark `get-1` takes 2.3 times the CPU time.
    local_read_index: AtomicU64,
    /// The members of which each is a quorum with this leader, and the leader's term.
    confirmers: RwLock<(Vec<MemberId>, Term)>,
    leadership: Sender<Leadership>,
    former_leader: AtomicU64,
    view: Published<View>,
    v2: V2,
    /// Entries up to this index are visible in the view, and their effects are performed.
    applied: Sender<Index>,
    /// The revision of the last finished physical compaction. One from before the start counts as
    /// finished.
    compacted: Sender<i64>,
    sizes: Sizes,
    events: Events,
    /// The cluster version at the time this member joined, if it joined in this run.
    joined_version: Option<Version>,
    /// The highest cluster version that this process has joined, restored or served at.
    seen_version: Mutex<Option<Version>>,
}

impl PublishedState {
    pub(crate) fn new(
        context: Arc<Context>,
        view: View,
        v2: V2,
        sizes: Sizes,
        joined_version: Option<Version>,
        restored_version: Option<Version>,
    ) -> Self {
        let events = Events::default();
        let now = context.now();
        let started = format!("started at revision {}", view.read.revision());
        events.record(context.clock(), EventKind::Start, &started);
        Self {
            events,
            raft_status: RwLock::default(),
            has_leader: AtomicBool::new(false),
            local_read_index: AtomicU64::new(0),
            confirmers: RwLock::default(),
            former_leader: AtomicU64::new(0),
            leadership: Sender::new(Leadership {
                leader: MemberId(0),
                since: now,
                expected_until: now,
            }),
            applied: Sender::new(view.index),
            compacted: Sender::new(view.read.compact_revision().max(0)),
            view: Published::new(view),
            v2,
            sizes,
            joined_version,
            seen_version: Mutex::new(joined_version.or(restored_version)),
            context,
        }
    }

    pub(super) fn context(&self) -> &Context {
        &self.context
    }

    pub(crate) fn raft_status(&self) -> RaftStatus {
        *self.raft_status.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Publishes raft's status. Returns whether this member has just stepped down as the leader.
    /// `last_contact` returns the time of the last contact with a leader.
    pub(crate) fn publish_raft_status(
        &self,
        status: RaftStatus,
        now: Monotonic,
        last_contact: impl FnOnce(MemberId) -> Option<Monotonic>,
    ) -> bool {
        let before = self.raft_status();
        if status == before {
            return false;
        }

        // Both change under the lock, so that a reader of one never finds the other older.
        let mut published = self.raft_status.write().unwrap_or_else(PoisonError::into_inner);
        *published = status;
        self.has_leader.store(status.leader != MemberId(0), Ordering::Release);
        drop(published);

        let metrics = self.context.metrics();
        metrics.leader(before.leader, status.leader, status.is_leader);

        // The status is written first, so a task that this wakes finds the new leader in it.
        if before.leader != status.leader {
            let election = self.context.settings().election;
            let last_contact = last_contact(before.leader);
            let expected_until = last_contact.map_or(now, |last| last + election);
            let leader = status.leader;
            // A contact is forgotten after an election timeout.
            let start = last_contact.unwrap_or(Period::before(now, election).start);
            self.record_election([before.leader, leader], Period { start, end: now });
            self.leadership.send_replace(Leadership { leader, since: now, expected_until });
        }

        let is_reelected = status.leader != MemberId(0) && before.term != status.term;
        if before.leader != status.leader || is_reelected {
            let clock = self.context.clock();
            let view = self.view();
            self.events.leader(clock, &view.cluster, status.leader, status.term);
        }

        before.is_leader && !status.is_leader
    }

    /// Records the time between two leaders as a stall. `silence` begins at the last contact.
    fn record_election(&self, [before, leader]: [MemberId; 2], silence: Period) {
        let stalls = self.context.stalls();
        if before != MemberId(0) {
            self.former_leader.store(before.get(), Ordering::Relaxed);
            stalls.begin(stall::Kind::Election, silence.start);
        }
        if leader != MemberId(0) {
            let former = MemberId(self.former_leader.load(Ordering::Relaxed));
            let [old, new] = [former, leader].map(|id| self.name_of(id));
            let detail = format!("the leader was {old}, and is now {new}");
            stalls.finish(stall::Kind::Election, silence.end, |it| it.detail = detail);
        }
    }

    /// A member's printable name, or its ID if it has none.
    pub(super) fn name_of(&self, id: MemberId) -> String {
        match self.view().cluster.member(id).filter(|member| member.is_started()) {
            Some(member) => display::name(&member.attributes.name),
            None => id.to_string(),
        }
    }

    /// The read index, if this member leads and needs no other member to confirm it.
    pub(crate) fn local_read_index(&self) -> Option<Index> {
        match self.local_read_index.load(Ordering::SeqCst) {
            0 => None,
            index => Some(Index(index)),
        }
    }

    pub(crate) fn set_local_read_index(&self, index: Option<Index>) {
        self.local_read_index.store(index.map_or(0, Index::get), Ordering::SeqCst);
    }

    /// The read index of a request that began while `follower` was in `term`, if this member leads
    /// that term and the two are a quorum.
    pub(crate) fn read_index_confirmed_by(&self, follower: MemberId, term: Term) -> Option<Index> {
        let confirmers = self.confirmers.read().unwrap_or_else(PoisonError::into_inner);
        let (members, own_term) = &*confirmers;
        env::planted!("renewal-ignores-term", term = *own_term);
        let is_confirmed = term == *own_term && members.contains(&follower);

        // The status is published first, so it has the commit that the confirmers require.
        is_confirmed.then(|| self.raft_status().committed)
    }

    /// Publishes [`raft::RawNode::confirmers`], after the status of the same round.
    pub(crate) fn set_confirmers(
        &self,
        members: impl Iterator<Item = MemberId> + Clone,
        term: Term,
    ) {
        let before = self.confirmers.read().unwrap_or_else(PoisonError::into_inner);
        let is_same = before.1 == term && members.clone().eq(before.0.iter().copied());
        drop(before);

        if !is_same {
            let next = (members.collect(), term);
            *self.confirmers.write().unwrap_or_else(PoisonError::into_inner) = next;
        }
    }

    pub(crate) fn has_leader(&self) -> bool {
        self.has_leader.load(Ordering::Acquire)
    }

    pub(crate) fn leadership(&self) -> Leadership {
        *self.leadership.borrow()
    }

    pub(crate) fn watch_leadership(&self) -> Receiver<Leadership> {
        self.leadership.subscribe()
    }

    pub(crate) async fn wait_for_leader(&self) {
        let mut leadership = self.leadership.subscribe();
        // Cannot fail: `self` owns the sender.
        let _ = leadership.wait_for(|now| now.leader != MemberId(0)).await;
    }

    /// Whether there is a leader, or [one is expected](Leadership::expected_until).
    pub(crate) fn expects_leader(&self) -> bool {
        let Leadership { leader, expected_until, .. } = self.leadership();
        leader != MemberId(0) || self.context.now() < expected_until || self.has_leader()
    }

    /// Waits while there is no leader, but [one is expected](Leadership::expected_until).
    pub(crate) async fn wait_for_election(&self) {
        let left = self.leadership().expected_until.since(self.context.now());
        if !left.is_zero() {
            let _ = self.context.timeout(left, self.wait_for_leader()).await;
        }
    }

    /// Awaits `done` for as long as `leader` leads. A frozen leader would never respond.
    pub(crate) async fn while_led_by<T>(
        &self,
        leader: MemberId,
        done: impl Future<Output = T>,
    ) -> Option<T> {
        tokio::select! {
            biased;
            done = done => Some(done),
            () = self.leader_leaves(leader) => None,
        }
    }

    /// Resolves once `leader` is not the leader.
    pub(crate) async fn leader_leaves(&self, leader: MemberId) {
        // Cannot fail: `self` owns the sender.
        let _ = self.leadership.subscribe().wait_for(|now| now.leader != leader).await;
    }

    /// Resolves once no leader has been known or expected for `duration`.
    pub(crate) async fn leaderless_for(&self, duration: Duration) {
        let mut leadership = self.leadership.subscribe();
        loop {
            let _ = leadership.wait_for(|now| now.leader == MemberId(0)).await;
            let expected = self.leadership().expected_until.since(self.context.now());
            let back = leadership.wait_for(|now| now.leader != MemberId(0));
            if self.context.timeout(expected + duration, back).await.is_err() {
                return;
            }
        }
    }

    pub(crate) fn view(&self) -> Arc<View> {
        self.view.get()
    }

    /// The v2 store, which may be ahead of the view.
    pub(crate) const fn v2(&self) -> &V2 {
        &self.v2
    }

    /// Publishes a view. See [`Published::replace`] for when `notify` runs.
    pub(crate) fn publish_view(&self, view: View, notify: impl FnOnce()) {
        self.events.applied(self.context.clock(), &self.view(), &view);
        self.view.replace(view, notify);
    }

    /// The recent events. Those that follow from raft's status and from views are recorded here.
    pub(crate) const fn events(&self) -> &Events {
        &self.events
    }

    pub(crate) fn applied(&self) -> Index {
        *self.applied.borrow()
    }

    pub(crate) fn set_applied(&self, index: Index) {
        self.applied.send_replace(index);
    }

    pub(crate) fn watch_applied(&self) -> Receiver<Index> {
        self.applied.subscribe()
    }

    /// Waits until the entry at `index` is visible and its effects are performed.
    pub(crate) async fn wait_applied(&self, index: Index) -> Result<(), EtcdError> {
        if *self.applied.borrow() >= index {
            return Ok(());
        }
        let mut applied = self.applied.subscribe();
        let reached = applied.wait_for(|applied| *applied >= index).await;
        reached.map(|_| ()).map_err(|_| EtcdError::Stopped)
    }

    pub(crate) fn set_compacted(&self, revision: i64) {
        self.compacted.send_replace(revision);
    }

    pub(crate) fn watch_compacted(&self) -> Receiver<i64> {
        self.compacted.subscribe()
    }

    /// The sizes of the database file.
    pub(crate) const fn sizes(&self) -> &Sizes {
        &self.sizes
    }

    pub(crate) const fn joined_version(&self) -> Option<Version> {
        self.joined_version
    }

    /// The cluster version, which a member that has just joined knows only from its peers.
    pub(crate) fn cluster_version(&self) -> Option<Version> {
        self.view().cluster.version().or(self.joined_version)
    }

    /// Keeps this member at the present cluster version if a downgrade lowers it. Otherwise the
    /// downgrade would finish without a restart, and could not be cancelled.
    pub(crate) fn remember_version(&self) {
        let present = self.view().cluster.version();
        let mut seen = locked(&self.seen_version);
        *seen = present.max(*seen);
    }

    /// The highest cluster version that this process has seen, apart from those that it has replayed.
    pub(crate) fn highest_version(&self) -> Option<Version> {
        // The view comes first: a version is remembered before a lower one is published.
        let present = self.view().cluster.version();
        present.max(*locked(&self.seen_version))
    }

    /// The server version that this member reports to its peers.
    pub(crate) fn advertised_version(&self) -> Version {
        let limit = self.context.settings().version_limit(self.cluster_version());
        limit.advertised_version(self.highest_version())
    }

    /// All members but this one.
    pub(crate) fn other_members(&self) -> Vec<Member> {
        let me = self.context.member_id();
        self.view().cluster.members().filter(|member| member.id != me).cloned().collect()
    }

    /// The leader's peer URLs. Empty if the leader is unknown or is this member.
    pub(crate) fn leader_urls(&self) -> Vec<String> {
        let leader = self.raft_status().leader;
        if leader == self.context.member_id() {
            return Vec::new();
        }
        let view = self.view();
        view.cluster.member(leader).map(|member| member.peer_urls.clone()).unwrap_or_default()
    }
}

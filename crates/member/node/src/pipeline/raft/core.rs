//! The raft thread's core: the raft node and the reads that wait for a read index.
//!
//! A state machine: [`RaftEvent`]s in, [`RaftAction`]s out. It does no I/O and takes the time as an
//! argument. It does not interpret entries, except that [`apply::check`] validates forwarded
//! proposals.
//!
//! Invariants: entries are handed out for storing and applying in order and once; stored entries
//! enter the in-memory log before raft learns that they are stored; raft's configuration equals
//! apply's; a snapshot is handed out for installing before any later entry is for applying.

use std::time::Duration;

use bytes::Bytes;
use env::Monotonic;
use proto::raftpb::{ConfState, Entry, Message, MessageType, Snapshot};
use raft::confchange::ConfChangeEntry;
use raft::{Binding, MemoryStorage, RawNode, Role, SoftState, Storage};
use types::{Index, MemberId, Term};

use super::events::{RaftAction, RaftEvent};
use super::forwarded::ForwardedProposals;
use super::in_flight::InFlight;
use super::leader_change::{Contacts, Failover, Orphans, Replication, Thaw};
use super::read_index::Reads;
use crate::pipeline::wal::Append;
use crate::state::{RaftStatus, RequestIds};

/// A leader that knows this member sends it a heartbeat within this many ticks.
const LISTEN_TICKS: u32 = 3;

/// The most proposal bytes in one message to the leader, unless a single proposal is larger. A
/// message that finds the leader's queue full is dropped as a whole.
const PROPOSED_BYTES_MAX: usize = 1 << 20;

/// The raft node and the reads that wait for a read index.
pub struct RaftCore<R> {
    pub(super) me: MemberId,
    pub(super) raw: RawNode<MemoryStorage>,
    reads: Reads<R>,
    ids: RequestIds,
    /// This round's proposals, proposed together.
    batch: Vec<(u64, Bytes)>,
    /// Forwarded proposals that raft cannot accept yet.
    pub(super) proposals: ForwardedProposals,
    /// Local proposals that raft has accepted, for as long as their callers wait.
    pub(super) orphans: Orphans,
    /// Whether a peer accepts proposals that are bound to its term.
    accepts_bound: Box<dyn Fn(MemberId) -> bool + Send>,
    pub(super) contacts: Contacts,
    /// `None` without pre-vote.
    failover: Option<Failover>,
    /// `None` if a slow leader stays.
    handover: Option<fitness::SlowDiskDetector>,
    thaw: Option<Thaw>,
    /// The leader as of the last `Ready`.
    lead: MemberId,
    /// The leader has changed since the last read index request.
    leader_changed: bool,
    /// This member has not been leader since it started.
    may_campaign_alone: bool,
    /// Ticks left to listen for an existing leader before leading a newly bootstrapped
    /// single-member cluster.
    pub(super) listen_ticks: u32,
    /// The index of the last bootstrap entry, if this run bootstrapped the cluster.
    bootstrap_index: Index,
    /// Snapshots being sent to peers.
    in_flight: InFlight,
    /// Entries up to this index may be compacted once no snapshot is in flight.
    compact_to: Index,
    /// The index of the last [`RaftEvent::CompactLog`].
    compact_to_min: Index,
    /// The index of a pending [`RaftEvent::TrimLog`].
    pub(super) trim_to: Option<Index>,
    pub(super) faults: LogFaults,
}

/// What leaders have shown to be wrong with the raft log.
#[derive(Default)]
pub(super) struct LogFaults {
    /// The term whose leader has shown that the log lacks acknowledged entries.
    pub(super) lost_entries_in: Option<Term>,
    /// The term whose leader has another entry at the commit index, and that index.
    pub(super) conflict: Option<(Term, Index)>,
}

impl<R> RaftCore<R> {
    /// Creates the core. `ids` identifies read index requests, and `is_abandoned` reports whether a
    /// read's caller has left. Forwarded proposals are buffered for at most `request_timeout`.
    #[must_use]
    pub fn new(
        me: MemberId,
        raw: RawNode<MemoryStorage>,
        ids: RequestIds,
        is_abandoned: fn(&R) -> bool,
        request_timeout: Duration,
    ) -> Self {
        Self {
            me,
            raw,
            reads: Reads::new(is_abandoned),
            ids,
            batch: Vec::new(),
            proposals: ForwardedProposals::new(request_timeout),
            orphans: Orphans::default(),
            accepts_bound: Box::new(|_| false),
            contacts: Contacts::default(),
            failover: None,
            handover: None,
            thaw: None,
            lead: MemberId(0),
            leader_changed: false,
            may_campaign_alone: true,
            listen_ticks: 0,
            bootstrap_index: Index(0),
            in_flight: InFlight::default(),
            compact_to: Index(0),
            compact_to_min: Index(0),
            trim_to: None,
            faults: LogFaults::default(),
        }
    }

    /// Records that the log was just bootstrapped with this many members. Raft's configuration has
    /// them all from the start, while apply adds them one at a time.
    #[must_use]
    pub fn bootstrapped_with(self, members: usize) -> Self {
        let listen_ticks = if members == 1 { LISTEN_TICKS } else { 0 };
        Self { bootstrap_index: Index(members as u64), listen_ticks, ..self }
    }

    /// Sets how long a `ReadIndex` round may take before it is retried.
    #[must_use]
    pub fn retrying_reads_after(mut self, interval: Duration) -> Self {
        self.reads.retry_interval = interval;
        self
    }

    /// Sets how the member reacts to a leader that exits, and to its own slow disk while it leads.
    #[must_use]
    pub fn replacing_leaders(
        self,
        failover: Option<Failover>,
        handover: Option<fitness::SlowDiskDetector>,
    ) -> Self {
        Self { failover, handover, ..self }
    }

    /// Binds forwarded proposals to the term of each leader that `accepts` them.
    #[must_use]
    pub fn binding_proposals(self, accepts: impl Fn(MemberId) -> bool + Send + 'static) -> Self {
        Self { accepts_bound: Box::new(accepts), ..self }
    }

    /// Sets the election timeout, by which the member judges whether it was frozen.
    #[must_use]
    pub fn noticing_freezes(self, election: Duration) -> Self {
        Self { thaw: Some(Thaw::new(election)), ..self }
    }

    /// When a round is due, apart from ticks.
    #[must_use]
    pub fn due(&self) -> Option<Monotonic> {
        let campaign = self.failover.as_ref().and_then(Failover::due);
        [campaign, self.reads.due()].into_iter().flatten().min()
    }

    /// A sole voter campaigns immediately at start-up, since it has no peer to wait for. It first
    /// applies all committed entries, which may include configuration changes.
    fn campaign_alone(&mut self) {
        if !self.may_campaign_alone || self.listen_ticks > 0 {
            return;
        }

        let status = self.raw.status();
        if status.soft_state.role == Role::Leader {
            self.may_campaign_alone = false;
        } else if status.soft_state.role == Role::Follower
            && status.applied.get() >= status.hard_state.commit
            && status.config.conf_state().voters == [self.me.get()]
        {
            self.raw.campaign();
        }
    }

    /// The state to publish.
    #[must_use]
    pub fn status(&self) -> RaftStatus {
        let SoftState { lead, role } = self.raw.soft_state();
        let state = self.raw.hard_state();
        RaftStatus {
            leader: lead,
            is_leader: role == Role::Leader,
            term: self.raw.term(),
            committed: Index(state.commit),
            last: self.last(),
            has_conflict: self.faults.conflict == Some((self.raw.term(), Index(state.commit))),
        }
    }

    /// The index that raft would return for any read without a round of messages: the commit index
    /// of a leader that is the sole voter, once it has committed an entry in its term.
    #[must_use]
    pub fn local_read_index(&self) -> Option<Index> {
        let committed = Index(self.raw.hard_state().commit);
        let leads_alone = self.raw.soft_state().role == Role::Leader && self.raw.is_sole_voter();
        (leads_alone && self.is_of_this_term(committed)).then_some(committed)
    }

    /// When the oldest read index round in flight began.
    #[must_use]
    pub fn read_round_began(&self) -> Option<Monotonic> {
        self.reads.began()
    }

    /// The index of the last applied entry.
    #[must_use]
    pub fn applied(&self) -> Index {
        self.raw.applied()
    }

    /// True if the next entry to apply is being evicted from the in-memory log and would have to be
    /// read back. The WAL is then outrunning the database, typically on a slow disk, and accepting
    /// more work would only delay the requests that already wait. Entries covered by a snapshot do
    /// not count. Neither does a learner: no request waits for it, and it catches up sooner if it
    /// accepts more.
    #[must_use]
    pub fn is_apply_lagging(&self) -> bool {
        let next = self.raw.applied().next();
        let storage = self.raw.storage();
        storage.is_leaving(next)
            && next >= storage.first_index()
            && next.get() <= self.raw.hard_state().commit
            && self.raw.is_voter()
    }

    /// The term and index of the last entry in the raft log.
    pub(super) fn last(&self) -> (Term, Index) {
        let index = self.raw.last_index();
        (self.raw.log_term(index).unwrap_or_default(), index)
    }

    /// Processes all pending events and returns the resulting actions.
    pub fn round(
        &mut self,
        now: Monotonic,
        events: impl Iterator<Item = RaftEvent<R>>,
    ) -> Vec<RaftAction<R>> {
        let mut actions = Vec::new();

        // Events come first, so that the steps below see every queued message. A heartbeat among
        // them makes a campaign needless.
        for event in events {
            self.take(now, event, &mut actions);
        }

        let lost = self.orphans.take_lost(&self.raw);
        if !lost.is_empty() {
            actions.push(RaftAction::Lost(lost));
        }

        self.campaign_alone();
        if let Some(failover) = &mut self.failover {
            failover.campaign_if_due(now, &mut self.raw);
        }

        // Proposals follow, because the events may have brought a leader. The buffered ones are
        // older than this round's batch, so they enter the log first.
        self.propose_waiting(now, &mut actions);
        let must_wait = match &mut self.thaw {
            Some(thaw) => thaw.update(now, &mut self.raw, &self.ids),
            None => false,
        };
        if must_wait {
            // Their callers submit them again.
            actions.extend(self.batch.drain(..).map(|(id, _)| RaftAction::Dropped(id)));
        }
        self.propose_batch(&mut actions);

        self.hand_over_if_slow(now, &mut actions);

        // `Ready` is taken only now, so that all new entries share one append. It can deliver a
        // read index or show a new leader, after which waiting reads send their request at once.
        self.read(now, &mut actions);
        while self.raw.has_ready() {
            self.ready(now, &mut actions);
            self.read(now, &mut actions);
        }

        // The log is compacted last, when the snapshots that this round sends count as in flight.
        self.compact(now, &mut actions);
        self.trim(&mut actions);
        actions
    }

    pub(super) fn is_of_this_term(&self, index: Index) -> bool {
        self.raw.log_term(index) == Ok(self.raw.term())
    }

    fn take(&mut self, now: Monotonic, event: RaftEvent<R>, actions: &mut Vec<RaftAction<R>>) {
        match event {
            RaftEvent::Tick => {
                self.listen_ticks = self.listen_ticks.saturating_sub(1);
                self.raw.tick();
                let orphaned = self.orphans.tick(&self.raw);
                if !orphaned.is_empty() {
                    actions.push(RaftAction::Orphaned(orphaned));
                }
            }
            RaftEvent::Propose { id, data } => self.batch.push((id, data)),
            RaftEvent::ProposeIfLeader { term, data } => self.propose_if_leader(term, data),
            RaftEvent::ProposeConfChange { id, change } => {
                let outcome = self.raw.propose_conf_change(&change);
                // Its checks were made against the old leader's members, so it is never repeated.
                self.proposed([id].into_iter(), Binding::None, outcome.is_ok(), actions);
            }
            RaftEvent::Message(message) if self.is_outsider(MemberId(message.from)) => {
                self.on_outsider(&message, actions);
            }
            RaftEvent::Message(message) => {
                self.orphans.observe(&message);
                self.contacts.observe(now, &message);
                if let Some(failover) = &mut self.failover {
                    failover.observe(now, &message, &self.raw);
                }
                self.message(now, *message, actions);
            }
            RaftEvent::Exited(member) => {
                if let Some(failover) = &mut self.failover {
                    failover.on_exit(now, member, &mut self.raw);
                }
            }
            RaftEvent::Unreachable(member) => self.raw.report_unreachable(member),
            RaftEvent::SnapshotSent(member, status) => {
                self.in_flight.finished(now, member, status);
                self.raw.report_snapshot(member, status);
            }
            RaftEvent::Appended(append) => self.appended(append, actions),
            RaftEvent::Applied(responses) => self.deliver(responses, actions),
            RaftEvent::ConfChange { index, change, conf_state } => {
                self.conf_change(index, change, &conf_state);
            }
            RaftEvent::Read(read) => self.reads.add(read),
            RaftEvent::SnapshotSaved { snapshot, compact_to } => {
                self.snapshot_saved(*snapshot, compact_to);
            }
            RaftEvent::TrimLog(index) => self.trim_to = Some(index),
            RaftEvent::CompactLog(index) => self.compact_to_min = index,
            RaftEvent::Transfer(member) => self.raw.transfer_leader(member),
            RaftEvent::Progress { id } => actions.push(RaftAction::Progress(id, self.progress())),
            RaftEvent::GetStatusJson { id } => {
                actions.push(RaftAction::StatusJson(id, self.raw.status().to_string()))
            }
            RaftEvent::GetEntry { id, index } => {
                actions.push(RaftAction::Entry(id, self.committed(index)))
            }
            RaftEvent::Fetched(low, entries) => {
                self.raw.storage_mut().insert_fetched(entries);
                self.raw.log_read_done(low);
            }
        }
    }

    fn propose_if_leader(&mut self, term: Term, data: Bytes) {
        env::planted!("lease-revoke-forwarded", {
            let _ = self.raw.propose(data);
            return;
        });
        // The proposer retries for as long as this member leads.
        let _ = self.raw.propose_if_leader(term, data);
    }

    fn progress(&self) -> Option<Vec<(MemberId, Index)>> {
        let status = self.raw.status();
        let progress = status.progress.iter().map(|(id, progress)| (*id, progress.matched));
        status.is_leader().then(|| progress.collect())
    }

    fn committed(&self, index: Index) -> Option<Entry> {
        let is_committed = index.get() <= self.raw.hard_state().commit;
        let storage = self.raw.storage();
        // A quorum of others can commit an entry before this member has stored it.
        if !is_committed || index > storage.last_index() {
            return None;
        }

        storage.entries(index, index.next(), 0).ok()?.pop()
    }

    fn propose_batch(&mut self, actions: &mut Vec<RaftAction<R>>) {
        let mut batch = std::mem::take(&mut self.batch);
        while !batch.is_empty() {
            let later = batch.split_off(proposed_at_once(&batch));
            let contents = batch.iter().map(|(_, data)| data.clone()).collect();
            let binding = self.binding();
            let outcome = self.raw.propose_batch(contents, binding);
            self.proposed(batch.into_iter().map(|(id, _)| id), binding, outcome.is_ok(), actions);
            batch = later;
        }
    }

    /// The binding of a proposal that is made now.
    fn binding(&self) -> Binding {
        let leader = self.raw.soft_state().lead;
        let is_bound = leader == self.me || (self.accepts_bound)(leader);
        if is_bound { Binding::ToTerm } else { Binding::None }
    }

    /// Tracks local proposals that raft has accepted, and reports those that it has dropped.
    fn proposed(
        &mut self,
        ids: impl Iterator<Item = u64>,
        binding: Binding,
        is_accepted: bool,
        actions: &mut Vec<RaftAction<R>>,
    ) {
        if is_accepted {
            self.orphans.accepted(self.raw.term(), binding, ids);
        } else {
            actions.extend(ids.map(RaftAction::Dropped));
        }
    }

    fn hand_over_if_slow(&mut self, now: Monotonic, actions: &mut Vec<RaftAction<R>>) {
        let Some(handover) = &mut self.handover else { return };
        if let Some(slow_disk) = handover.update(now, self.me, &Replication(&self.raw)) {
            actions.push(RaftAction::HandOver(slow_disk));
        }
    }

    fn appended(&mut self, append: Append, actions: &mut Vec<RaftAction<R>>) {
        let Append { hard_state, snapshot, entries, responses } = append;
        let storage = self.raw.storage_mut();
        if let Some(snapshot) = snapshot {
            env::fail_point!("raftBeforeApplySnap");
            let applied = storage.apply_snapshot((*snapshot).clone());
            applied.expect("raft restores only what is newer than its log");
            env::fail_point!("raftAfterApplySnap");
            self.orphans.on_snapshot();
            actions.push(RaftAction::Install(snapshot));
        }

        // The in-memory log must have the entries before raft learns that they are stored.
        let storage = self.raw.storage_mut();
        storage.append(&entries);
        if let Some(hard_state) = hard_state {
            storage.set_hard_state(hard_state);
        }
        env::fail_point!("raftBeforeAdvance");
        self.deliver(responses, actions);
    }

    /// Delivers messages that waited for storage: local ones to raft, the rest to peers.
    fn deliver(&mut self, mut others: Vec<Message>, actions: &mut Vec<RaftAction<R>>) {
        let me = self.me.get();
        for response in others.extract_if(.., |message| message.to == me) {
            self.raw.storage_response(response);
        }
        if !others.is_empty() {
            env::fail_point!("raftBeforeFollowerSend");
            actions.push(RaftAction::Send(others));
        }
    }

    fn conf_change(&mut self, index: Index, change: Option<ConfChangeEntry>, expected: &ConfState) {
        let Some(change) = change else { return };
        // A snapshot has superseded the change, and raft already has the snapshot's configuration.
        if index < self.raw.first_index() {
            return;
        }

        let leader = self.raw.soft_state().lead;
        let was_voter = self.raw.config().voters.ids().contains(&leader);
        let made = self.raw.apply_conf_change(index, change);
        let conf_state = made.expect("apply made the same change of the same configuration");

        // Only during a bootstrap may the two differ, since raft begins with all initial members.
        let is_ahead = index < self.bootstrap_index;
        assert!(
            is_ahead || conf_state == *expected,
            "raft has {conf_state:?}, apply has {expected:?}"
        );

        if was_voter
            && !conf_state.voters.contains(&leader.get())
            && let Some(failover) = &mut self.failover
        {
            failover.on_removal(leader);
        }

        let ConfState { voters, learners, .. } = conf_state;
        self.in_flight.retain(|id| voters.contains(&id.get()) || learners.contains(&id.get()));
    }

    fn snapshot_saved(&mut self, snapshot: Snapshot, compact_to: Index) {
        let metadata = snapshot.metadata;
        let storage = self.raw.storage_mut();
        // Fails if a newer snapshot was stored meanwhile, which makes this one redundant.
        let index = Index(metadata.index);
        if storage.create_snapshot(index, metadata.conf_state, snapshot.data).is_ok() {
            self.compact_to = self.compact_to.max(compact_to);
            if self.compact_to_min <= index {
                self.compact_to = self.compact_to.max(self.compact_to_min);
            }
        }
    }

    /// Compacts the in-memory log, unless a peer that is catching up from a snapshot will
    /// need those entries next.
    fn compact(&mut self, now: Monotonic, actions: &mut Vec<RaftAction<R>>) {
        let lacks = |id| self.raw.match_index(id).is_some_and(|index| index < self.compact_to);
        if self.compact_to < self.raw.storage().first_index() || self.in_flight.holds(now, lacks) {
            return;
        }

        let compacted = self.raw.storage_mut().compact(self.compact_to);
        compacted.expect("a snapshot of this log covers the index");
        actions.push(RaftAction::Release(self.compact_to));
    }

    /// Requests a read index for the waiting reads. A request to a former leader is retried
    /// immediately.
    fn read(&mut self, now: Monotonic, actions: &mut Vec<RaftAction<R>>) {
        let id = if self.reads.due().is_some_and(|due| due <= now) {
            let id = self.ids.next();
            self.reads.begin(id, now);
            id
        } else if self.reads.is_late(now) || (self.leader_changed && self.reads.is_in_flight()) {
            let id = self.ids.next();
            if self.reads.is_late(now) {
                actions.push(RaftAction::LateRead);
            }
            let has_callers = self.reads.retry(id, now);
            if !has_callers {
                return;
            }
            id
        } else {
            return;
        };

        self.leader_changed = false;
        self.raw.read_index(Bytes::copy_from_slice(&id.to_be_bytes()));
    }

    fn ready(&mut self, now: Monotonic, actions: &mut Vec<RaftAction<R>>) {
        let ready = self.raw.ready();
        if let Some(soft_state) = ready.soft_state {
            self.leader_changed |= soft_state.lead != MemberId(0);
            let before = std::mem::replace(&mut self.lead, soft_state.lead);
            if self.lead != MemberId(0)
                && self.raw.is_applying_ahead()
                && !self.is_of_this_term(self.raw.applied())
            {
                env::cover!("apply ahead: a leader is elected");
            }
            let term = self.raw.term().get();
            if let Some(line) = raft::describe::leader_change(self.me, before, soft_state, term) {
                actions.push(RaftAction::Leader(line));
            }
        }

        // The context of a read state is the ID of the round that requested it.
        for state in ready.read_states {
            let Ok(id) = state.context[..].try_into().map(u64::from_be_bytes) else { continue };
            if let Some(thaw) = &mut self.thaw {
                thaw.on_read_index(id);
            }
            if let Some(reads) = self.reads.complete(id, now) {
                actions.push(RaftAction::Reads(state.index, reads));
            }
        }

        // A leader sends its messages before its own WAL is synced.
        if self.raw.soft_state().role == Role::Leader {
            env::fail_point!("raftBeforeLeaderSend");
        }
        self.send(now, ready.messages, actions);

        if let Some(append) = ready.append {
            let raft::StorageAppend { hard_state, snapshot, entries, responses } = append;
            let snapshot = snapshot.map(Box::new);
            actions.push(RaftAction::Append(Append { hard_state, snapshot, entries, responses }));
        }
        if let Some(apply) = ready.apply {
            let raft::StorageApply { entries, responses } = apply;
            actions.push(RaftAction::Apply { entries, responses });
        }
        actions.extend(ready.log_reads.into_iter().map(RaftAction::Fetch));
    }

    fn send(
        &mut self,
        now: Monotonic,
        mut messages: Vec<Message>,
        actions: &mut Vec<RaftAction<R>>,
    ) {
        // A snapshot needs the database, so it goes to the apply thread instead of the transport.
        let is_snapshot = |message: &mut Message| message.message_type == MessageType::Snap;
        let snapshots: Vec<_> = messages.extract_if(.., is_snapshot).collect();
        if !messages.is_empty() {
            actions.push(RaftAction::Send(messages));
        }
        for snapshot in snapshots {
            self.in_flight.started(now, MemberId(snapshot.to));
            actions.push(RaftAction::SendSnapshot(Box::new(snapshot)));
        }
    }
}

/// How many proposals at the front of `batch` fit in one message.
fn proposed_at_once(batch: &[(u64, Bytes)]) -> usize {
    let mut bytes = 0;
    let fits = |(_, data): &&(u64, Bytes)| {
        bytes += data.len();
        bytes <= PROPOSED_BYTES_MAX
    };
    batch.iter().take_while(fits).count().max(1)
}

#[cfg(test)]
#[path = "core_test.rs"]
mod tests;

//! The interface between a raft member and its driver.
//!
//! The driver passes in messages, ticks and proposals, takes a [`Ready`], processes it, and reports
//! completion. No call blocks.
//!
//! Invariant: with synchronous writes, at most one [`Ready`] is outstanding.

use bytes::Bytes;
use proto::raftpb::{ConfState, Entry, HardState, Message, MessageType};
use types::{Index, MemberId, Term};

use crate::confchange::ConfChangeEntry;
use crate::config::{Config, StorageWrites};
use crate::error::{Error, Result};
use crate::raft::{Raft, Role, SoftState};
use crate::ready::{Ready, StorageAppend, StorageApply};
use crate::status::Status;
use crate::storage::{Storage, StorageError};
use crate::{LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, NONE};

/// In which terms a forwarded proposal may become an entry. A leader's own proposals always become
/// entries of its term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Binding {
    /// In any term: a former leader forwards it again, as in etcd's raft.
    None,
    /// Only in the current term. The leader must support that: etcd's raft can panic on a
    /// `MsgProp` with a term.
    ToTerm,
}

/// The outcome of sending a snapshot to a follower.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotStatus {
    /// The follower received the snapshot.
    Finish,
    /// The transfer failed.
    Failure,
}

/// One member of a raft cluster (etcd-raft's `RawNode`).
pub struct RawNode<S: Storage> {
    pub(crate) raft: Raft<S>,
    previous_soft_state: SoftState,
    pub(crate) previous_hard_state: HardState,
    /// Local responses that the next `advance` steps.
    steps_on_advance: Vec<Message>,
}

impl<S: Storage> RawNode<S> {
    /// Creates a member that resumes from the state in `storage`.
    ///
    /// # Errors
    /// If the settings are invalid or the persisted state is inconsistent.
    pub fn new(config: Config, storage: S) -> Result<Self> {
        let raft = Raft::new(config, storage)?;
        Ok(Self {
            previous_soft_state: raft.soft_state(),
            previous_hard_state: raft.hard_state(),
            raft,
            steps_on_advance: Vec::new(),
        })
    }

    /// Advances the logical clock by one tick.
    pub fn tick(&mut self) {
        self.raft.tick();
    }

    /// Starts an election now, if this member is eligible.
    pub fn campaign(&mut self) {
        let hup = Message { message_type: MessageType::Hup, ..Message::default() };
        self.step_infallible(hup);
    }

    /// Proposes an entry; a follower forwards it to the leader. The proposal may be lost silently.
    ///
    /// # Errors
    /// `ProposalDropped` if it is not accepted.
    pub fn propose(&mut self, data: Bytes) -> Result<()> {
        self.propose_entries(vec![Entry { data, ..Entry::default() }])
    }

    /// Proposes several entries at once, which takes only one message per follower.
    ///
    /// # Errors
    /// `ProposalDropped` if the batch is not accepted; then none of its entries is.
    pub fn propose_batch(&mut self, contents: Vec<Bytes>, binding: Binding) -> Result<()> {
        if contents.is_empty() {
            return Ok(());
        }

        let entry = |data| Entry { data, ..Entry::default() };
        let mut proposal = self.proposal(contents.into_iter().map(entry).collect());
        if binding == Binding::ToTerm && self.raft.role == Role::Follower {
            proposal.term = self.raft.term.0;
            return self.raft.forward_proposal(proposal);
        }
        self.raft.step(proposal)
    }

    /// Proposes an entry only if this member is the leader of `term`. The proposal is never
    /// forwarded.
    ///
    /// # Errors
    /// `NotLeader` if it is not that leader; `ProposalDropped` if the entry is not accepted.
    pub fn propose_if_leader(&mut self, term: Term, data: Bytes) -> Result<()> {
        if self.raft.role != Role::Leader || self.raft.term != term {
            return Err(Error::NotLeader { term });
        }
        self.propose(data)
    }

    /// Proposes a configuration change. If the change is not allowed now, the leader appends an
    /// empty entry instead.
    ///
    /// # Errors
    /// `ProposalDropped` if the proposal is not accepted.
    pub fn propose_conf_change(&mut self, change: &ConfChangeEntry) -> Result<()> {
        let (entry_type, data) = change.encode();
        self.propose_entries(vec![Entry { entry_type, data, ..Entry::default() }])
    }

    fn propose_entries(&mut self, entries: Vec<Entry>) -> Result<()> {
        self.raft.step(self.proposal(entries))
    }

    fn proposal(&self, entries: Vec<Entry>) -> Message {
        let message_type = MessageType::Prop;
        Message { message_type, from: self.raft.id.0, entries, ..Message::default() }
    }

    /// Applies the committed configuration change at `index`. Call it in log order, before applying
    /// later entries. For a change that the server rejected, either set its member id to 0 or skip
    /// the call. A change that a snapshot has superseded is a no-op, because the snapshot's
    /// configuration took effect when it was received.
    ///
    /// # Errors
    /// If the change is invalid for the current configuration, which then stays unchanged.
    pub fn apply_conf_change(
        &mut self,
        index: Index,
        change: ConfChangeEntry,
    ) -> Result<ConfState> {
        if index < self.raft.log.first_index() {
            return Ok(self.raft.tracker.config().conf_state());
        }
        Ok(self.raft.apply_conf_change(&change.into_v2())?)
    }

    /// Processes a message from another member.
    ///
    /// # Errors
    /// `ProposalDropped` if a forwarded proposal is not accepted. `LogLost` and `CommittedConflict`
    /// indicate a problem with the local log; the other errors, an invalid message.
    pub fn step(&mut self, message: Message) -> Result<()> {
        self.raft.validate(&message)?;
        self.raft.step(message)
    }

    /// Processes a response that a completed [`StorageAppend`] or [`StorageApply`] job addresses to
    /// this member.
    pub fn storage_response(&mut self, response: Message) {
        debug_assert_eq!(response.to, self.raft.id.0, "a response for another member");
        if response.message_type == MessageType::StorageAppendResp {
            self.raft.stall.acknowledged();
        }
        self.step_infallible(response);
    }

    /// Reports that the [`LogRead`](crate::LogRead) starting at `low` has completed, with as many
    /// entries as could be read.
    pub fn log_read_done(&mut self, low: Index) {
        self.raft.log_read_done(low);
    }

    /// With asynchronous writes, lets a follower or learner apply committed entries before it has
    /// persisted them, once it has persisted an entry of the current term. Configuration changes
    /// still wait. Off by default; it may change at any time, and members may differ in it.
    ///
    /// The driver must not persist applied state, create a snapshot or compact the log at an index
    /// before the append jobs up to that index have completed.
    pub fn set_applies_ahead(&mut self, is_on: bool) {
        self.raft.settings.applies_ahead = is_on;
    }

    /// Whether entries were handed out for applying that are not known to be persisted.
    #[must_use]
    pub fn is_applying_ahead(&self) -> bool {
        self.raft.log.applying.index() > self.raft.log.stable_index()
    }

    /// Requests the index that a linearizable read must wait for. The index arrives in
    /// [`Ready::read_states`] with this context, or never if the request is lost or no leader is
    /// known.
    pub fn read_index(&mut self, context: Bytes) {
        let entries = vec![Entry { data: context, ..Entry::default() }];
        let message_type = MessageType::ReadIndex;
        self.step_infallible(Message { message_type, entries, ..Message::default() });
    }

    /// The members of which each is a quorum with this leader, by the rule of
    /// [`Config::requester_confirms_reads`](crate::Config::requester_confirms_reads). If one of them
    /// was still in this term after a request began, the commit index is a read index for it.
    pub fn confirmers(&self) -> impl Iterator<Item = MemberId> + Clone {
        self.raft.confirmers()
    }

    /// Reports that the last message to member `id` could not be delivered.
    pub fn report_unreachable(&mut self, id: MemberId) {
        let message_type = MessageType::Unreachable;
        self.step_infallible(Message { message_type, from: id.0, ..Message::default() });
    }

    /// Reports the outcome of sending a snapshot to member `id`. Replication to that member is
    /// paused until then.
    pub fn report_snapshot(&mut self, id: MemberId, status: SnapshotStatus) {
        let message_type = MessageType::SnapStatus;
        let reject = status == SnapshotStatus::Failure;
        self.step_infallible(Message { message_type, from: id.0, reject, ..Message::default() });
    }

    /// Requests that the leader transfer leadership to `transferee`.
    pub fn transfer_leader(&mut self, transferee: MemberId) {
        let message_type = MessageType::TransferLeader;
        self.step_infallible(Message { message_type, from: transferee.0, ..Message::default() });
    }

    /// Makes a follower forget its leader without waiting for the election timeout, so that it
    /// grants votes despite recent contact with that leader.
    pub fn forget_leader(&mut self) {
        let message_type = MessageType::ForgetLeader;
        self.step_infallible(Message { message_type, ..Message::default() });
    }

    /// Steps a locally generated message, which must not be a proposal.
    fn step_infallible(&mut self, message: Message) {
        let outcome = self.raft.step(message);
        debug_assert!(outcome.is_ok(), "a local message was rejected: {outcome:?}");
    }

    /// Whether [`ready`](Self::ready) would return any work.
    #[must_use]
    pub fn has_ready(&self) -> bool {
        let raft = &self.raft;
        let hard_state = raft.hard_state();
        raft.soft_state() != self.previous_soft_state
            || (!hard_state.is_empty() && hard_state != self.previous_hard_state)
            || raft.log.unstable.next_snapshot().is_some()
            || !raft.messages.is_empty()
            || !raft.messages_after_append.is_empty()
            || raft.log.unstable.has_next_entries()
            || raft.log.has_next_committed(raft.which_to_apply())
            || !raft.read_states.is_empty()
            || raft.log_reads.has_requests()
    }

    /// Takes all pending work. The caller must process all of it.
    ///
    /// # Panics
    /// With synchronous writes, if the previous `Ready` was not advanced.
    pub fn ready(&mut self) -> Ready {
        assert!(
            self.steps_on_advance.is_empty(),
            "two accepted Ready structs without call to Advance"
        );

        let mut ready = self.take_state_changes();
        ready.entries = self.raft.log.unstable.next_entries();
        ready.snapshot = self.raft.log.unstable.next_snapshot().cloned();
        ready.committed_entries = self.take_committed();
        ready.must_sync |= !ready.entries.is_empty();
        ready.messages = std::mem::take(&mut self.raft.messages);
        ready.log_reads = self.raft.log_reads.take_requests();

        let after_append = std::mem::take(&mut self.raft.messages_after_append);
        if self.is_asynchronous() {
            self.make_jobs(&mut ready, after_append);
        } else {
            self.queue_advance_steps(&mut ready, after_append);
        }

        // The next `Ready` must not hand out these entries or this snapshot again.
        self.raft.log.unstable.accept_in_progress();
        ready
    }

    fn is_asynchronous(&self) -> bool {
        self.raft.settings.storage_writes == StorageWrites::Asynchronous
    }

    fn take_state_changes(&mut self) -> Ready {
        let mut ready = Ready::default();
        let soft_state = self.raft.soft_state();
        if soft_state != self.previous_soft_state {
            self.previous_soft_state = soft_state;
            ready.soft_state = Some(soft_state);
        }

        // A changed commit index alone needs no sync, because a member can learn it again.
        let now = self.raft.hard_state();
        let before = self.previous_hard_state;
        ready.must_sync = (now.term, now.vote) != (before.term, before.vote);
        if now != before && !now.is_empty() {
            self.previous_hard_state = now;
            ready.hard_state = Some(now);
        }

        ready.read_states = std::mem::take(&mut self.raft.read_states);
        ready
    }

    fn take_committed(&mut self) -> Vec<Entry> {
        let which = self.raft.which_to_apply();
        match self.raft.log.next_committed(which) {
            Ok(entries) => {
                self.raft.log.accept_applying(&entries, which);
                entries
            }
            Err(StorageError::Unavailable) => {
                // The entries are evicted. Applying pauses until the driver has read them back.
                let range = self.raft.log.stored_range(self.raft.log.applying.index().next());
                let size_max = self.raft.log.applying.size_max();
                self.raft.log_reads.request(range, size_max);
                self.raft.log.applying.set_reading(true);
                Vec::new()
            }
            Err(error) => panic!("unexpected error when getting unapplied entries ({error})"),
        }
    }

    /// The `MsgStorageAppendResp` that confirms that everything dispatched so far is persisted;
    /// `None` if nothing depends on it.
    fn append_response(&self, ready: &Ready) -> Option<Message> {
        let unstable = self.raft.log.unstable.len() > 0;
        // The stall detector also times the sync of a term or vote.
        let is_timed = ready.must_sync && self.raft.settings.step_down_on_stalled_append;
        if !unstable && ready.snapshot.is_none() && !is_timed {
            return None;
        }

        let mut response = Message {
            message_type: MessageType::StorageAppendResp,
            to: self.raft.id.0,
            from: LOCAL_APPEND_THREAD.0,
            term: self.raft.term.0,
            snapshot: ready.snapshot.clone().map(Box::new),
            ..Message::default()
        };
        if unstable {
            let last = self.raft.log.last_id();
            response.index = last.index.0;
            response.log_term = last.term.0;
        }
        Some(response)
    }

    fn apply_response(&self, entries: &[Entry]) -> Option<Message> {
        if entries.is_empty() {
            return None;
        }
        Some(Message {
            message_type: MessageType::StorageApplyResp,
            to: self.raft.id.0,
            from: LOCAL_APPLY_THREAD.0,
            entries: entries.to_vec(),
            ..Message::default()
        })
    }

    /// With asynchronous writes, moves the `Ready`'s writes and committed entries into jobs.
    fn make_jobs(&mut self, ready: &mut Ready, mut responses: Vec<Message>) {
        // Responses need a job even without writes, because they must wait for the earlier jobs.
        let has_writes =
            !ready.entries.is_empty() || ready.hard_state.is_some() || ready.snapshot.is_some();
        if has_writes || !responses.is_empty() {
            // The storage response goes after this member's own `MsgAppResp`s, so that they still
            // find their entries' terms in the unstable log.
            if let Some(report) = self.append_response(ready) {
                self.raft.stall.dispatched();
                responses.push(report);
            }
            ready.append = Some(StorageAppend {
                hard_state: ready.hard_state.take(),
                entries: std::mem::take(&mut ready.entries),
                snapshot: ready.snapshot.take(),
                responses,
            });
        }

        let entries = std::mem::take(&mut ready.committed_entries);
        if let Some(response) = self.apply_response(&entries) {
            ready.apply = Some(StorageApply { entries, responses: vec![response] });
        }
    }

    /// With synchronous writes, keeps this member's own responses for `advance`. The others go into
    /// the `Ready`, whose messages the driver sends only after its writes.
    fn queue_advance_steps(&mut self, ready: &mut Ready, after_append: Vec<Message>) {
        let id = self.raft.id.0;
        let (own, others): (Vec<_>, Vec<_>) =
            after_append.into_iter().partition(|message| message.to == id);
        ready.messages.extend(others);
        self.steps_on_advance = own;
        self.steps_on_advance.extend(self.append_response(ready));
        self.steps_on_advance.extend(self.apply_response(&ready.committed_entries));
    }

    /// With synchronous writes, reports that the last [`Ready`] has been processed.
    ///
    /// # Panics
    /// With asynchronous writes, where storage responses replace this call.
    pub fn advance(&mut self) {
        assert!(
            !self.is_asynchronous(),
            "Advance must not be called when using AsyncStorageWrites"
        );
        for message in std::mem::take(&mut self.steps_on_advance) {
            self.step_infallible(message);
        }
    }

    /// The persisted log as the core sees it.
    #[must_use]
    pub fn storage(&self) -> &S {
        &self.raft.log.storage
    }

    /// The storage, for the driver to record what it has persisted.
    pub fn storage_mut(&mut self) -> &mut S {
        &mut self.raft.log.storage
    }

    /// The size of the entry payloads that are not known to be persisted, in bytes.
    #[must_use]
    pub fn unstable_size(&self) -> u64 {
        self.raft.log.unstable.bytes()
    }

    /// The current leader and this member's role.
    #[must_use]
    pub fn soft_state(&self) -> SoftState {
        self.raft.soft_state()
    }

    /// The term, vote and commit index, which may not be persisted yet.
    #[must_use]
    pub fn hard_state(&self) -> HardState {
        self.raft.hard_state()
    }

    /// The current term, which may not be persisted yet.
    #[must_use]
    pub fn term(&self) -> Term {
        self.raft.term
    }

    /// Whether this member is the only voter, in a configuration that is not joint.
    #[must_use]
    pub fn is_sole_voter(&self) -> bool {
        self.raft.tracker.config().sole_voter() == Some(self.raft.id)
    }

    /// Whether this member is in the configuration and is not a learner.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        self.raft.tracker.get(self.raft.id).is_some_and(|own| !own.is_learner)
    }

    /// The index of the last applied entry.
    #[must_use]
    pub fn applied(&self) -> Index {
        self.raft.log.applying.applied()
    }

    /// The last index of the log, which may not be persisted yet.
    #[must_use]
    pub fn last_index(&self) -> Index {
        self.raft.log.last_index()
    }

    /// The highest index that member `id` is known to have persisted. `None` for an unknown member,
    /// and unless this member leads.
    #[must_use]
    pub fn match_index(&self, id: MemberId) -> Option<Index> {
        if self.raft.role != Role::Leader {
            return None;
        }
        self.raft.tracker.get(id).map(|progress| progress.matched)
    }

    /// The first index after the last compaction or snapshot.
    #[must_use]
    pub fn first_index(&self) -> Index {
        self.raft.log.first_index()
    }

    /// The term of the entry at `index`, whether persisted or not.
    ///
    /// # Errors
    /// `Compacted` or `Unavailable` if the log has no such entry.
    pub fn log_term(&self, index: Index) -> std::result::Result<Term, StorageError> {
        self.raft.log.term(index)
    }

    /// The current voters and learners.
    #[must_use]
    pub fn config(&self) -> &crate::tracker::Config {
        self.raft.tracker.config()
    }

    /// Checks the invariants that hold between calls. For tests and the simulator.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn check_invariants(&self) {
        self.raft.log.check_invariants();
        self.raft.tracker.check_invariants();
    }

    /// A copy of this member's observable state.
    #[must_use]
    pub fn status(&self) -> Status {
        let raft = &self.raft;
        let is_leader = raft.role == Role::Leader;
        let progress = if is_leader { raft.tracker.progress().clone() } else { Default::default() };
        Status {
            id: raft.id,
            hard_state: raft.hard_state(),
            soft_state: raft.soft_state(),
            applied: raft.log.applying.applied(),
            lead_transferee: raft.lead_transferee,
            config: raft.tracker.config().clone(),
            progress,
        }
    }

    /// Whether this member is the leader and a leadership transfer is in progress.
    #[must_use]
    pub fn is_transferring(&self) -> bool {
        self.raft.lead_transferee != NONE
    }

    /// Overrides the randomized election timeout, in ticks, until the member's role changes. For
    /// scripted tests.
    pub fn set_randomized_election_timeout(&mut self, ticks: u32) {
        self.raft.randomized_election_timeout = ticks;
    }
}

#[cfg(test)]
#[path = "raw_node_test.rs"]
mod tests;

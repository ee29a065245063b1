//! Drives the raft core: drains the raft queue, runs a round and performs its actions.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use activity::{Role, Stage};
use env::Monotonic;
use go_format::GoDuration;
use proto::outage::Outage;
use proto::oxetcd::v1::stall;
use proto::raftpb::{Entry, Message, MessageType};
use types::{Index, MemberId, Term};

use super::appending::{Appending, STALL};
use super::core::RaftCore;
use super::data_loss::DataLossGuard;
use super::disk_gate::drop_unfit;
use super::events::{RaftAction, RaftEvent};
use super::hold::Hold;
use super::removal;
use crate::pipeline::apply::ApplyEvent;
use crate::pipeline::wal::{Append, WalTask};
use crate::pipeline::{Intervals, Owners, PendingRequests, ProposalOutcome, Queues, ReadWaiter};
use crate::state::{Context, KnownPeers, LeaseDeadlines, PublishedState};
use crate::sync::{Idle, WakeOn};

/// How long work and acknowledgements wait for the member's own sync, to batch. The other voters
/// can commit without a member whose disk is slower.
const SYNC_WAIT_MAX: Duration = Duration::from_millis(5);

/// Connects the raft core to the queues, the transport and the published state.
pub(crate) struct RaftDriver {
    core: RaftCore<ReadWaiter>,
    tick: Duration,
    next_tick: Monotonic,
    events: Vec<RaftEvent<ReadWaiter>>,
    appending: Appending,
    /// The last term and vote sent to the WAL thread.
    last_vote: Option<(u64, u64)>,
    /// The last entry sent to the apply thread.
    applying: Index,
    hold: Hold,
    /// The size of the in-memory log at the last tick.
    log_bytes: Arc<AtomicUsize>,
    /// The messages to send at the end of this step.
    messages: Vec<Message>,
    data_loss: DataLossGuard,
    context: Arc<Context>,
    state: Arc<PublishedState>,
    queues: Arc<Queues>,
    pending: Arc<PendingRequests>,
    peers: Arc<KnownPeers>,
    deadlines: Arc<LeaseDeadlines>,
}

impl RaftDriver {
    pub(crate) fn new(
        core: RaftCore<ReadWaiter>,
        intervals: Intervals,
        data_loss: DataLossGuard,
        owners: &Owners,
        now: Monotonic,
    ) -> Self {
        let next_tick = now + intervals.tick;
        let peers = Arc::clone(&owners.peers);
        let core = core.binding_proposals(move |id| peers.transport().accepts_bound_proposals(id));
        Self {
            core,
            tick: intervals.tick,
            next_tick,
            events: Vec::new(),
            appending: Appending::default(),
            last_vote: None,
            applying: Index(0),
            hold: Hold::default(),
            log_bytes: owners.context.memory().gauge(flow::Budget::RaftLog),
            messages: Vec::new(),
            data_loss,
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            queues: Arc::clone(&owners.queues),
            pending: Arc::clone(&owners.pending),
            peers: Arc::clone(&owners.peers),
            deadlines: Arc::clone(&owners.deadlines),
        }
    }

    /// When the next step is due if no event arrives.
    pub(crate) fn due(&self) -> Monotonic {
        let Idle { held_until, due, .. } = self.idle();
        held_until.map_or(due, |until| until.min(due))
    }

    /// What the next step waits for. While a WAL append is in flight, proposals do not wake raft,
    /// so they batch into the next append (etcd also takes the next `Ready` only after persisting
    /// the last). Without this wait, the benchmark `put-100` takes 11% more CPU time.
    pub(crate) fn idle(&self) -> Idle {
        let now = self.context.now();
        let sync_wait_end = self.appending.oldest().map(|sent| sent + SYNC_WAIT_MAX);
        let (wake_on, held_until) = match (self.hold.until(now), sync_wait_end) {
            (Some(deadline), _) => (WakeOn::NonWork, Some(deadline)),
            (None, Some(_)) if self.core.local_read_index().is_some() => (WakeOn::Urgent, None),
            (None, Some(deadline)) if now < deadline => {
                // A timer costs a wake-up. A follower whose syncs end sooner relies on heartbeats.
                let usual = Duration::from_micros(self.context.signals().sync_micros());
                let needs_timer = usual >= SYNC_WAIT_MAX || self.leads_others();
                (WakeOn::Urgent, needs_timer.then_some(deadline))
            }
            (None, _) => (self.idle_wake_on(), None),
        };

        let due = self.core.due().map_or(self.next_tick, |due| due.min(self.next_tick));
        Idle { wake_on, held_until, due }
    }

    /// Whether the queue has events that a step would take.
    pub(crate) fn has_work(&self) -> bool {
        let is_held = self.hold.until(self.context.now()).is_some();
        self.queues.raft().has(if is_held { WakeOn::NonWork } else { self.idle_wake_on() })
    }

    /// Runs one step.
    pub(crate) fn step(&mut self) {
        self.step_for(self.idle().wake_on);
    }

    /// Runs a step on a borrower's thread, if one is needed. Acknowledgements that would not wake
    /// the raft thread are taken too, since holding them would cost that thread a timer.
    pub(crate) fn step_inline(&mut self, idle: Idle) -> Idle {
        let queue = self.queues.raft();
        if queue.has(idle.wake_on) {
            self.step_for(idle.wake_on);
        } else if idle.wake_on == WakeOn::Urgent && queue.has(WakeOn::NonWork) {
            self.step_for(WakeOn::NonWork);
        } else {
            return idle;
        }
        self.idle()
    }

    /// Runs one step after a wait for `wake_on`.
    pub(crate) fn step_for(&mut self, wake_on: WakeOn) {
        self.run(wake_on);
        // Proposals that waited for a commit leave together with its index.
        if wake_on == WakeOn::NonWork
            && self.idle().wake_on == self.idle_wake_on()
            && self.has_work()
        {
            self.run(WakeOn::Anything);
        }

        if self.context.outages().has(Outage::Removed) {
            let is_applied = self.state.view().cluster.is_removed(self.context.member_id());
            self.messages.retain(|message| removal::may_send(message, is_applied));
        }

        // A peer whose history is unchecked or differs gets no messages.
        if !self.messages.is_empty() {
            let fence = self.context.fence();
            let is_withheld = |message: &mut Message| !fence.sends_to(MemberId(message.to));
            let withheld = Vec::from_iter(self.messages.extract_if(.., is_withheld));
            // The threads that receive messages need this lock, so it is not held while sending.
            drop(fence);

            for message in withheld {
                self.peers.transport().report_withheld(MemberId(message.to));
            }
            self.peers.transport().send(std::mem::take(&mut self.messages));
        }
    }

    /// Passes the queued events to the core and performs its actions, except for sending.
    fn run(&mut self, wake_on: WakeOn) {
        // Entries that do not fit are dropped before raft sees them: a failed write is fatal.
        self.queues.raft().drain_for(wake_on, &mut self.events, Some(Duration::ZERO));
        drop_unfit(self.context.disk_space(), &self.core.status(), &mut self.events);

        // Completed appends are recorded before the check for a stall below.
        let now = self.context.now();
        let mut responder = None;
        for event in &self.events {
            if let RaftEvent::Message(message) = event
                && let MessageType::AppResp | MessageType::HeartbeatResp = message.message_type
            {
                // Among several followers, the one that completes a quorum is unknown.
                let is_only = responder.is_none_or(|id| id == message.from);
                responder = Some(if is_only { message.from } else { 0 });
            } else if let RaftEvent::Appended(append) = event {
                self.appending.on_completed(now);
                self.mark(Stage::Synced, now, &append.entries);
            } else if let RaftEvent::SnapshotSaved { snapshot, .. } = event {
                self.context.fence().on_snapshot_saved(Index(snapshot.metadata.index));
            }
        }

        // The tick follows the messages, so that a queued heartbeat prevents an election.
        if now >= self.next_tick {
            if now.since(self.next_tick) > self.tick {
                self.late_tick(now.since(self.next_tick));
            }
            self.core.orphans.retain(|id| self.pending.proposals().is_registered(id));
            self.core.contacts.expire(now, self.context.settings().election);
            self.log_bytes.store(self.core.raw.storage().size() as usize, Ordering::Relaxed);
            self.events.push(RaftEvent::Tick);
            self.next_tick = now + self.tick;

            // A pause lasts from when a tick is due until it runs.
            self.context.stalls().finish(stall::Kind::Pause, now, |_| ());
            self.context.stalls().begin(stall::Kind::Pause, self.next_tick);
        }

        // This filter must see the tick too, or a removed member would campaign.
        if self.context.outages().has(Outage::Removed) {
            let is_leader = self.core.status().is_leader;
            self.events.retain(|event| removal::may_take(event, is_leader));
        }

        let is_stalled = self.appending.is_stalled(now);
        self.core.raw.set_applies_ahead(!is_stalled);

        // An append of only a commit index completes at once, and its event needs another round.
        loop {
            let reads_began = self.core.read_round_began().unwrap_or(now);
            let actions = self.core.round(now, self.events.drain(..));

            // Before the actions: nothing that this round commits or sends may be visible earlier.
            let read_index = self.core.local_read_index();
            let status = self.core.status();
            self.state.set_local_read_index(read_index);
            let (role, peer) = match read_index {
                Some(_) => (Role::SoleVoter, 0),
                None if status.is_leader => (Role::Leader, responder.unwrap_or(0)),
                None => (Role::Follower, status.leader.get()),
            };
            self.context.activity().timeline().set_role(role, peer);
            self.mark_round(&actions, now, reads_began);

            // The status precedes the demotion, or apply could promote the lessor again.
            let last_contact = |leader| self.core.contacts.last(leader, &self.core.raw);
            let stepped_down = self.state.publish_raft_status(status, now, last_contact);
            self.state.set_confirmers(self.core.raw.confirmers(), status.term);
            if stepped_down {
                self.deadlines.lock().demote();
            }

            for action in actions {
                self.perform(action);
            }
            if self.events.is_empty() {
                break;
            }
        }

        // Judge the WAL and apply by the state after the rounds. New work waits while apply lags.
        self.report_stall(is_stalled && (self.lags_quorum() || self.core.raw.is_sole_voter()));
        let is_lagging = self.core.is_apply_lagging();
        self.hold.on_progress(self.core.status().committed, is_lagging);
        if is_lagging && wake_on != WakeOn::NonWork {
            self.hold.on_lag(now, self.core.applied(), self.tick);
        }
    }

    pub(crate) fn is_applying_ahead(&self) -> bool {
        self.core.raw.is_applying_ahead()
    }

    /// Whether this follower lacks committed entries, in its WAL or in its applied state.
    fn lags_quorum(&self) -> bool {
        let status = self.core.status();
        self.is_applying_ahead() || (!status.is_leader && self.core.applied() < status.committed)
    }

    fn report_stall(&self, is_stalled: bool) {
        let was_stalled = self.context.signals().set_wal_stalled(is_stalled);
        match (was_stalled, is_stalled) {
            (false, true) => tracing::warn!("stalled-for" = %GoDuration::from(STALL),
                "stopped applying entries, because the WAL's disk does not respond"),
            (true, false) => tracing::info!("the WAL's disk responds again"),
            _ => {}
        }
    }

    /// Marks a round's batches on the timeline, which tells where slow requests waited.
    fn mark_round(&self, actions: &[RaftAction<ReadWaiter>], now: Monotonic, began: Monotonic) {
        let timeline = self.context.activity().timeline();
        for action in actions {
            match action {
                RaftAction::Append(append) => self.mark(Stage::Appended, now, &append.entries),
                RaftAction::Apply { entries, .. } => self.mark(Stage::Committed, now, entries),
                RaftAction::Install(it) => timeline.mark(Stage::Committed, now, it.metadata.index),
                RaftAction::Reads(..) => timeline.mark(Stage::Confirmed, now, began.0),
                _ => {}
            }
        }
    }

    fn mark(&self, stage: Stage, now: Monotonic, entries: &[Entry]) {
        if let Some(last) = entries.last() {
            self.context.activity().timeline().mark(stage, now, last.index);
        }
    }

    fn perform(&mut self, action: RaftAction<ReadWaiter>) {
        match action {
            RaftAction::Append(append) => self.append(append),
            RaftAction::Send(messages) => self.messages.extend(messages),
            RaftAction::Apply { entries, responses } => {
                if let Some(last) = entries.last() {
                    env::invariant!(
                        Index(last.index) <= self.core.status().committed,
                        "entry {} is applied before it is committed",
                        last.index
                    );
                    self.applying = Index(last.index);
                }
                self.context.fence().on_committed(&entries);
                self.queues.apply().push(ApplyEvent::Entries { entries, responses });
            }
            RaftAction::Install(snapshot) => {
                let leader = self.core.status().leader;
                let index = Index(snapshot.metadata.index);
                let term = Term(snapshot.metadata.term);
                self.context.fence().on_snapshot_received(leader, index, term);
                self.queues.apply().push(ApplyEvent::Install(snapshot));
            }
            RaftAction::SendSnapshot(message) => {
                self.queues.apply().push(ApplyEvent::SendSnapshot(message));
            }
            RaftAction::Release(index) => self.queues.wal().push(WalTask::Release(index)),
            RaftAction::Reads(index, reads) => {
                let reads = reads.into_iter().map(|read| (read, index)).collect();
                // A reader may have left.
                self.context.wake_each(reads, |(read, index)| _ = read.send(index));
            }
            RaftAction::LateRead => {
                self.context.metrics().requests.late_read();
                tracing::warn!("waiting for ReadIndex response took too long, retrying");
            }
            RaftAction::Dropped(id) => {
                self.pending.proposals().complete(id, ProposalOutcome::Dropped)
            }
            RaftAction::Lost(ids) => {
                for caller in ids.into_iter().filter_map(|id| self.pending.proposals().take(id)) {
                    env::cover!("raft: a lost proposal is repeated");
                    self.context.metrics().requests.lost();
                    // The caller may have left just now.
                    let _ = caller.send(ProposalOutcome::Dropped);
                }
            }
            RaftAction::Orphaned(ids) => {
                for id in ids {
                    self.pending.proposals().complete(id, ProposalOutcome::Orphaned);
                }
            }
            RaftAction::HandOver(slow) => {
                let signals = self.context.signals();
                signals.mark_slow(self.context.now(), self.context.settings().election);
                signals.resign(self.state.raft_status().term, slow);
            }
            RaftAction::Progress(id, progress) => self.pending.progress().complete(id, progress),
            RaftAction::Entry(id, entry) => self.pending.entries().complete(id, entry),
            RaftAction::StatusJson(id, state) => self.pending.status_json().complete(id, state),
            RaftAction::Fetch(read) => {
                self.queues.wal().push(WalTask::Read {
                    low: read.low,
                    high: read.high,
                    bytes_max: read.size_max,
                });
            }
            RaftAction::LogLost => self.data_loss.on_log_lost(),
            RaftAction::RolledBack { term, is_one_of_two } => {
                self.data_loss.on_rollback(term, is_one_of_two)
            }
            RaftAction::UnknownLeader(leader) => self.data_loss.on_unknown_leader(leader),
            RaftAction::Leader(line) => tracing::info!("{line}"),
        }
    }

    fn leads_others(&self) -> bool {
        self.core.status().is_leader && self.core.local_read_index().is_none()
    }

    /// Apply's progress wakes raft only if an election, further committed entries or a lost proposal
    /// may wait for it. Otherwise raft learns of it with the next event, which saves a wake-up per
    /// batch.
    /// With that wake-up, the benchmark `put-1` takes 13% more CPU time.
    fn idle_wake_on(&self) -> WakeOn {
        let status = self.core.status();
        let is_waiting = status.leader == MemberId(0)
            || self.applying < status.committed
            || self.core.orphans.awaits_apply(status.term);
        if is_waiting { WakeOn::Anything } else { WakeOn::NonReports }
    }

    /// Sends an append to the WAL thread. One that only advances the commit index completes
    /// immediately, because raft rediscovers the commit index after a crash.
    fn append(&mut self, append: Append) {
        let is_only_hard_state = append.entries.is_empty() && append.snapshot.is_none();
        if !is_only_hard_state {
            self.context.disk_space().on_append(&append.entries);
        }

        // A new term or vote must be synced before its messages are sent.
        let vote = append.hard_state.map(|state| (state.term, state.vote));
        let has_same_vote = vote.is_none() || vote == self.last_vote;
        self.last_vote = vote.or(self.last_vote);

        // Go's v2 `backup` drops the entries after the WAL's commit index, so with the v2 API that
        // index is written at once, though not synced.
        let may_defer = !self.context.settings().enable_v2;
        // Appends must complete in order, so none overtakes one that is in flight.
        if is_only_hard_state && has_same_vote && may_defer && self.appending.oldest().is_none() {
            if let Some(hard_state) = append.hard_state {
                self.queues.wal().push_no_wake(WalTask::Commit(hard_state));
            }
            self.events.push(RaftEvent::Appended(append));
        } else {
            let now = self.context.now();
            if let Some(last) = append.entries.last()
                && self.leads_others()
            {
                self.hold.on_append(now, Index(last.index), append.entries.len());
            }
            self.appending.on_sent(now);
            self.queues.wal().push(WalTask::Append(append));
        }
    }

    /// Reports a late heartbeat if this member leads other members. Called when a tick is more than
    /// one interval late. Go's message goes on to blame the disk, for which this thread never waits.
    fn late_tick(&self, late: Duration) {
        let has_followers = self.state.view().cluster.members().nth(1).is_some();
        if self.state.raft_status().is_leader && has_followers {
            self.context.metrics().late_heartbeat();
            tracing::warn!(
                "heartbeat-interval" = %GoDuration::from(self.tick),
                "expected-duration" = %GoDuration::from(2 * self.tick),
                "exceeded-duration" = %GoDuration::from(late),
                "leader failed to send out heartbeat on time; took too long, leader is overloaded"
            );
        }
    }
}

impl Drop for RaftDriver {
    fn drop(&mut self) {
        // Otherwise a member that has stopped would seem paused.
        self.context.stalls().cancel(stall::Kind::Pause);
    }
}

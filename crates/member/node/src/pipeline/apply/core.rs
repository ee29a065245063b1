//! The apply thread's core: feeds entries to the applier, publishes views and results, and decides
//! when to commit the backend.
//!
//! A state machine: [`ApplyEvent`]s in, [`ApplyAction`]s out. It knows no threads or waiters, and
//! reads the clock only to measure durations and for the TTLs in v2 responses.
//!
//! Invariants: a view is published before the results that it contains; at most one commit is in
//! flight; compactions run one at a time, each after a commit that holds its scheduled revision;
//! nothing is applied while the write buffer is full or a received database is being installed.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use activity::Period;
use apply::{Applied, Applier, Effect, Error, V2, Waiter};
use backend::{Done, SnapshotRequestId};
use bytes::Bytes;
use env::Clock;
use member_base::Limits;
use mvcc::{Compaction, ScheduledCompaction, Slice, Step};
use proto::etcdserverpb::InternalRaftRequest;
use proto::oxetcd::v1::Stall;
use proto::raftpb::{Entry, EntryType, Message, Snapshot};
use proto::redacted::Redacted;
use proto::version::Version;
use startup::database::Loaded;
use types::Index;

use super::batch::{Batch, Due};
use super::events::{ApplyAction, ApplyEvent, Cost, Delay, Origin};
use super::stalls;
use super::turns::Turns;
use crate::pipeline::commit::InstallCount;

/// The longest that one round applies entries. Results are delivered only when the round finishes.
const ROUND_MAX: Duration = Duration::from_millis(50);

/// The most entries of a [quick round](ApplyCore::quick_round). A larger batch pays for a wake-up.
const QUICK_ENTRIES_MAX: usize = 4;

/// Why a committed snapshot was requested.
enum Purpose<T> {
    Compaction(Box<Compaction>),
    Snapshot,
    Send(Box<Message>),
    Caller(T),
}

/// The applier, with the commits, compactions and snapshots in progress.
pub struct ApplyCore<T> {
    applier: Applier,
    waiting: VecDeque<Work>,
    batch: Batch,
    /// A received database is being installed.
    installing: bool,
    installs: InstallCount,
    purposes: BTreeMap<SnapshotRequestId, Purpose<T>>,
    /// The snapshot data as of the write buffer that is being committed, if a purpose needs it.
    frozen_data: Option<Bytes>,
    turns: Turns,
    snapshot_count: u64,
    last_snapshot: Index,
    /// The index of the last [`ApplyEvent::SnapshotFrom`].
    snapshot_from: Index,
    /// A raft snapshot is waiting for its commit.
    snapshotting: bool,
    /// The index of the entry that lowered the cluster version or raised it beyond 3.5, until a
    /// snapshot that includes it is durable. That snapshot is due immediately: Go etcd of the new
    /// version must not read earlier entries.
    version_at: Option<Index>,
    /// How many index leaves a compaction rewrites between two batches of entries.
    compacted_leaves: usize,
    /// Applying an entry for longer than this counts as slow.
    slow: Duration,
    /// Applying an entry for this long is a stall.
    pub(super) stall: Duration,
    /// The stalls that the driver has yet to take.
    pub(super) long_entries: Vec<(Period, Stall)>,
    /// A pending schema migration, retried until the current schema version can be detected.
    storage_version: Option<Version>,
}

/// Which entries a round applies.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    All,
    /// Those before the first that is not [quick](Applier::is_quick).
    Quick,
}

enum Work {
    Apply { entries: VecDeque<Entry>, responses: Vec<Message> },
    Install(Box<Snapshot>),
}

impl<T> ApplyCore<T> {
    /// Creates the core at start-up. `compaction` is one that the last run left unfinished.
    #[must_use]
    pub fn new(
        applier: Applier,
        compaction: Option<ScheduledCompaction>,
        snapshot_count: u64,
        last_snapshot: Index,
    ) -> Self {
        if compaction.is_some() {
            env::cover!("compaction: found unfinished at a start");
        }
        env::planted!("compaction-forgotten", compaction = None);
        Self {
            applier,
            waiting: VecDeque::new(),
            batch: Batch::new(Duration::ZERO, apply::Quota::Unlimited),
            installing: false,
            installs: InstallCount::default(),
            purposes: BTreeMap::new(),
            frozen_data: None,
            turns: Turns::new(compaction),
            snapshot_count,
            last_snapshot,
            snapshot_from: Index(0),
            snapshotting: false,
            version_at: None,
            compacted_leaves: Limits::default().compacted_leaves,
            slow: Duration::MAX,
            stall: Duration::MAX,
            long_entries: Vec::new(),
            storage_version: None,
        }
    }

    /// Lets keys and leases wait this long for a commit, unless the database is near its quota.
    #[must_use]
    pub const fn batching_for(mut self, age: Duration, quota: apply::Quota) -> Self {
        self.batch = Batch::new(age, quota);
        self
    }

    /// Ends a batch interval, and returns what is due.
    pub(super) fn end_interval(&mut self, now: env::Monotonic) -> Due {
        self.batch.end_interval(now, &self.applier.sizes())
    }

    /// Reports entries that take longer than `slow` to apply.
    #[must_use]
    pub const fn slow_beyond(mut self, slow: Duration) -> Self {
        self.slow = slow;
        self
    }

    /// What keeps entries from being applied.
    pub(super) fn blocker(&self) -> Option<&'static str> {
        if self.installing {
            return Some("the installation of a snapshot");
        }
        (!self.waiting.is_empty() && self.applier.is_full()).then_some("a full write buffer")
    }

    /// Starts with a snapshot if the one required by a changed cluster version is still missing.
    #[must_use]
    pub fn with_snapshot_due(mut self, is_due: bool) -> Self {
        self.version_at = is_due.then_some(self.applier.index());
        self
    }

    /// Limits how many index leaves a compaction rewrites between two batches of entries.
    #[must_use]
    pub const fn compacting_index_by(mut self, leaves: usize) -> Self {
        self.compacted_leaves = leaves;
        self
    }

    /// Processes all pending events and returns the resulting actions. `waiter` reports whether a
    /// local caller waits for a request ID.
    ///
    /// # Errors
    /// If an entry or a migration cannot be applied. The error is fatal.
    pub fn round(
        &mut self,
        events: impl Iterator<Item = ApplyEvent<T>>,
        waiter: impl Fn(u64) -> Waiter,
        clock: &dyn Clock,
    ) -> Result<Vec<ApplyAction<T>>, Error> {
        self.round_of(Scope::All, events, waiter, clock)
    }

    /// Like [`round`](Self::round), for a thread that must not block. It does nothing unless the
    /// events are a few entries, and stops before an entry that could take long. The next round
    /// must take the remaining events, and [`has_more`](Self::has_more) reports the remaining
    /// entries.
    ///
    /// # Errors
    /// As [`round`](Self::round).
    pub fn quick_round(
        &mut self,
        events: &mut Vec<ApplyEvent<T>>,
        waiter: impl Fn(u64) -> Waiter,
        clock: &dyn Clock,
    ) -> Result<Vec<ApplyAction<T>>, Error> {
        if !self.is_quick(events) {
            return Ok(Vec::new());
        }
        self.round_of(Scope::Quick, events.drain(..), waiter, clock)
    }

    /// Whether the events are only a few entries, and the round would have no other work.
    fn is_quick(&self, events: &[ApplyEvent<T>]) -> bool {
        let mut count = 0;
        for event in events {
            let ApplyEvent::Entries { entries, .. } = event else { return false };
            count += entries.len();
        }

        // A snapshot encodes the v2 store, and a migration reads the database.
        let last = Index(self.applier.index().get() + count as u64);
        count <= QUICK_ENTRIES_MAX
            && !self.is_snapshot_due(last)
            && self.storage_version.is_none()
            && self.waiting.is_empty()
            && !self.has_more()
    }

    fn round_of(
        &mut self,
        scope: Scope,
        events: impl Iterator<Item = ApplyEvent<T>>,
        waiter: impl Fn(u64) -> Waiter,
        clock: &dyn Clock,
    ) -> Result<Vec<ApplyAction<T>>, Error> {
        let mut actions = Vec::new();
        let mut commit_wanted = false;
        let mut changed = false;
        let mut installed = false;
        let mut finished = Vec::new();

        // Take the events. Entries and received snapshots share a queue, which keeps raft's order.
        for event in events {
            match event {
                ApplyEvent::Entries { entries, responses } => {
                    self.waiting.push_back(Work::Apply { entries: entries.into(), responses });
                }
                ApplyEvent::Install(snapshot) => self.waiting.push_back(Work::Install(snapshot)),
                ApplyEvent::Installed(loaded) => {
                    self.installed(*loaded);
                    installed = true;
                }
                ApplyEvent::Committed(done) => {
                    self.committed(done, &mut actions);
                    changed = true;
                }
                ApplyEvent::Compacted { compaction, step } => {
                    finished.extend(self.compacted(compaction, *step, &mut actions));
                    changed = true;
                }
                ApplyEvent::Tick => commit_wanted = true,
                ApplyEvent::CommittedSnapshot(caller) => self.want(Purpose::Caller(caller)),
                ApplyEvent::SendSnapshot(message) => self.want(Purpose::Send(message)),
                ApplyEvent::StorageVersion(version) => self.migrate(version)?,
                ApplyEvent::SnapshotFrom(index) => self.snapshot_from = index,
                ApplyEvent::SnapshotSaved(index) => {
                    self.version_at.take_if(|at| *at <= index);
                }
                ApplyEvent::TurnRequested(task) => self.turns.add_task(task),
                ApplyEvent::TurnFinished => self.turns.finish(),
            }
        }
        self.migrate_late()?;

        // Apply after the events, since a finished commit or installation lets entries proceed.
        let mut applied = Vec::new();
        let mut done = Vec::new();
        let install = self.apply(scope, waiter, clock, &mut applied, &mut done)?;

        // Publish before any result, so that a client can read its own write.
        let has_changes = changed || installed || !applied.is_empty();
        if has_changes {
            let origin = if installed { Origin::Installed } else { Origin::Applied };
            actions.push(ApplyAction::Publish(Box::new(self.applier.view()), origin));
        }
        // After the publish, so that a caller waiting for a compaction sees no removed record.
        actions.extend(finished);
        if installed {
            actions.push(self.installed_action());
        }
        self.report(applied, done, has_changes, &mut actions);

        // Start work on the commit thread, but none for a file that is being replaced. The commit
        // comes last, because a snapshot and a compaction each request one.
        if let Some(snapshot) = install {
            self.installing = true;
            self.last_snapshot = Index(snapshot.metadata.index);
            actions.push(ApplyAction::Install(snapshot));
        }
        if !self.installing {
            self.snapshot_if_due();
            self.begin_long_job(&mut actions);
            self.commit(commit_wanted, &mut actions);
        }
        Ok(actions)
    }

    /// Reports a round's entries, after their view is published. `done` has the responses for raft.
    fn report(
        &mut self,
        mut applied: Vec<(Applied, Cost)>,
        done: Vec<Message>,
        has_changes: bool,
        actions: &mut Vec<ApplyAction<T>>,
    ) {
        // Effects precede the applied index: a caller that has waited for the index expects a new
        // lease to have its deadline, and a new token its user.
        for (result, _) in &mut applied {
            self.keep_compactions(result);
            actions.extend(effects_of(result));
        }
        if has_changes {
            actions.push(ApplyAction::Applied(self.applier.index()));
        }

        // The callers are taken first. Raft would count an applied proposal as lost if its caller
        // still seemed to wait, and the write would be applied twice.
        for (result, cost) in applied {
            actions.push(ApplyAction::Respond(result, cost));
        }
        if !done.is_empty() {
            actions.push(ApplyAction::AckToRaft(done));
        }
    }

    /// Applies queued entries until the round's time is up or a snapshot must be installed first.
    /// Returns that snapshot.
    fn apply(
        &mut self,
        scope: Scope,
        waiter: impl Fn(u64) -> Waiter,
        clock: &dyn Clock,
        applied: &mut Vec<(Applied, Cost)>,
        done: &mut Vec<Message>,
    ) -> Result<Option<Box<Snapshot>>, Error> {
        let began = clock.now();
        let mut before = began;
        // Each auth state gets a view, so that a watch ends even if its user is soon added again.
        let mut has_auth_change = false;
        self.applier.set_wall_time(clock.wall());

        while !self.installing {
            let Some(work) = self.waiting.pop_front() else { break };
            let (mut entries, mut responses) = match work {
                Work::Apply { entries, responses } => (entries, responses),
                Work::Install(snapshot) => return Ok(Some(snapshot)),
            };

            // Raft must learn of a configuration change before the client does, or it would drop
            // the client's next one. So a batch with such a change is never split.
            let mut has_change = false;
            applied.reserve(entries.len());
            while let Some(entry) = entries.pop_front() {
                // If the round ends here, the rest of the batch stays first in the queue.
                let is_full = self.applier.is_full();
                let is_slow = scope == Scope::Quick && !self.applier.is_quick(&entry);
                let is_over = has_auth_change || before.since(began) >= ROUND_MAX;
                if !has_change && (is_full || is_slow || is_over) {
                    if is_full {
                        env::cover!("apply: the write buffer is full");
                    }
                    entries.push_front(entry);
                    self.waiting.push_front(Work::Apply { entries, responses });
                    return Ok(None);
                }

                let result = self.applier.apply(&entry, &waiter)?;
                has_change |= entry.entry_type != EntryType::Normal;
                has_auth_change |= result.effects.iter().any(|it| matches!(it, Effect::Auth(_)));

                let now = clock.now();
                let took = now.since(before);
                before = now;
                self.batch.add(now, &result);
                let slow = (took > self.slow).then(|| request_text(&entry));
                // A quick entry is long only if its thread has lost the CPU.
                if took >= self.stall && scope == Scope::All {
                    let stall = stalls::of_entry(&entry, &result);
                    self.long_entries.push((Period::before(now, took), stall));
                }
                applied.push((result, Cost { took, slow }));
            }

            // Raft's responses cover the whole batch, so they wait for its last entry.
            done.append(&mut responses);
        }
        Ok(None)
    }

    /// Continues with the installed state. Work in progress on the old file is discarded, and
    /// callers waiting for a committed snapshot get one of the new file.
    fn installed(&mut self, loaded: Loaded) {
        let Loaded { applier, compaction } = loaded;
        self.applier.install(applier);
        self.batch.make_urgent();
        self.installing = false;
        self.installs = self.installs.next();
        self.turns.installed(compaction);
        self.snapshotting = false;
        self.version_at = None;
        self.frozen_data = None;

        for purpose in std::mem::take(&mut self.purposes).into_values() {
            match purpose {
                Purpose::Compaction(_) | Purpose::Snapshot => {}
                purpose @ (Purpose::Send(_) | Purpose::Caller(_)) => self.want(purpose),
            }
        }
    }

    fn installed_action(&self) -> ApplyAction<T> {
        let revision = self.applier.view().read.compact_revision();
        let is_finished = !self.turns.has_waiting_compaction();
        ApplyAction::Installed { compacted: is_finished.then_some(revision) }
    }

    /// Removes compaction orders from the effects, because the core runs those itself. Also notes a
    /// version change that needs a snapshot.
    fn keep_compactions(&mut self, applied: &mut Applied) {
        let effects = std::mem::take(&mut applied.effects);
        for effect in effects {
            match effect {
                Effect::Compact(order) => self.turns.add_compaction(order),
                Effect::ClusterVersion { from, to } => {
                    if from.is_some_and(|from| to < from) || V2::is_left(from, to) {
                        self.version_at = Some(applied.index);
                    }
                    applied.effects.push(Effect::ClusterVersion { from, to });
                }
                effect => applied.effects.push(effect),
            }
        }
    }

    /// Requests a committed snapshot that includes everything applied so far.
    fn want(&mut self, purpose: Purpose<T>) {
        let id = self.applier.request_snapshot();
        self.purposes.insert(id, purpose);
    }

    /// Starts the job whose turn has come. A compaction first compacts the index, one slice in each
    /// round, and then starts removing its records.
    fn begin_long_job(&mut self, actions: &mut Vec<ApplyAction<T>>) {
        if let Some(order) = self.turns.due_compaction() {
            if self.applier.compact_index(&order, self.compacted_leaves) == Slice::More {
                env::cover!("compaction: the index is done in slices");
                return;
            }
            let compaction = self.applier.begin_compaction(order);
            self.want(Purpose::Compaction(Box::new(compaction)));
        }
        if let Some(task) = self.turns.start_next() {
            actions.push(ApplyAction::GrantTurn(task));
        }
    }

    /// Whether the next round has work even if no event arrives.
    #[must_use]
    pub fn has_more(&self) -> bool {
        let can_apply = !self.waiting.is_empty() && !self.applier.is_full();
        !self.installing && (can_apply || self.turns.is_due())
    }

    /// Handles a finished compaction step. After the last step, returns the action that announces
    /// completion.
    fn compacted(
        &mut self,
        compaction: Box<Compaction>,
        step: Step,
        actions: &mut Vec<ApplyAction<T>>,
    ) -> Option<ApplyAction<T>> {
        let Step { done, more, .. } = step;
        self.committed(done, actions);
        if more {
            actions.push(ApplyAction::Compact(compaction, Delay::Pause, self.installs));
            return None;
        }
        self.turns.finish();
        Some(ApplyAction::CompactionFinished { revision: compaction.revision() })
    }

    /// Whether a snapshot must be started once the entries up to `applied` are applied.
    fn is_snapshot_due(&self, applied: Index) -> bool {
        let since = applied.get().saturating_sub(self.last_snapshot.get());
        let is_new_version = self.version_at.is_some_and(|at| at > self.last_snapshot);
        let is_requested = (self.last_snapshot.next()..=applied).contains(&self.snapshot_from);
        !self.snapshotting && (since > self.snapshot_count || is_new_version || is_requested)
    }

    fn snapshot_if_due(&mut self) {
        if self.is_snapshot_due(self.applier.index()) {
            self.snapshotting = true;
            self.want(Purpose::Snapshot);
        }
    }

    fn committed(&mut self, done: Done, actions: &mut Vec<ApplyAction<T>>) {
        let snapshots = self.applier.committed(done);
        for committed in snapshots {
            match self.purposes.remove(&committed.id) {
                Some(Purpose::Compaction(compaction)) => {
                    env::fail_point!("compactAfterCommitScheduledCompact");
                    actions.push(ApplyAction::Compact(compaction, Delay::None, self.installs));
                }
                Some(Purpose::Snapshot) => {
                    self.last_snapshot = committed.state.position().index;
                    self.snapshotting = false;
                    actions.push(ApplyAction::Snapshot(committed, self.frozen_data()));
                }
                Some(Purpose::Send(message)) => {
                    actions.push(ApplyAction::SendSnapshot(message, committed, self.frozen_data()));
                }
                Some(Purpose::Caller(caller)) => {
                    actions.push(ApplyAction::CommittedSnapshot(
                        caller,
                        committed,
                        self.frozen_data(),
                    ));
                }
                None => {}
            }
        }
    }

    fn frozen_data(&self) -> Bytes {
        self.frozen_data.clone().expect("the purpose preceded the freeze")
    }

    /// Migrates the schema to `version`. The migration is deferred if the current version cannot be
    /// detected because nothing is committed yet. It also waits for the snapshot of a version
    /// change, since the storage version signals that a server of that version may be started.
    fn migrate(&mut self, version: Version) -> Result<(), Error> {
        if self.version_at.is_some() {
            self.storage_version = Some(version);
            return Ok(());
        }
        let Ok(current) = self.applier.backend().schema_version()? else {
            self.storage_version = Some(version);
            return Ok(());
        };

        if let Ok(steps) = backend::schema::migration::plan(current, version)
            && !steps.is_empty()
        {
            self.applier.backend().migrate(&steps);
            self.batch.make_urgent();
            tracing::info!("new-storage-version" = %version, "updated storage version");
            if let Some(target) = self.applier.cluster().downgrade().target_version() {
                tracing::info!("target-version" = %target, "server-version" = %proto::version::SERVER,
                    "The server is ready to downgrade");
            }
        }
        Ok(())
    }

    /// Retries a deferred migration.
    fn migrate_late(&mut self) -> Result<(), Error> {
        match self.storage_version.take() {
            Some(version) => self.migrate(version),
            None => Ok(()),
        }
    }

    /// Starts a commit if one is needed and none is in flight. `wanted` is set by a tick.
    fn commit(&mut self, wanted: bool, actions: &mut Vec<ApplyAction<T>>) {
        let due = self.applier.is_commit_due() || self.applier.is_full() || wanted;
        // A requested snapshot needs a commit even if nothing was applied since the last.
        let has_requests = !self.purposes.is_empty();
        let is_needed = has_requests || (due && self.applier.can_commit());
        if !is_needed {
            return;
        }

        if let Some(job) = self.applier.freeze() {
            // The snapshot data is taken now, because entries go on being applied during the
            // commit.
            let needs_data = |purpose: &Purpose<T>| !matches!(purpose, Purpose::Compaction(_));
            let is_wanted = self.purposes.values().any(needs_data);
            self.frozen_data = is_wanted.then(|| self.applier.snapshot_data());
            self.batch.clear();
            actions.push(ApplyAction::Commit(job));
        }
    }

    /// Whether all received entries are applied and committed.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        !self.installing && self.waiting.is_empty() && self.applier.is_committed()
    }
}

/// Takes the entry's side effects as an action, if it has any.
fn effects_of<T>(applied: &mut Applied) -> Option<ApplyAction<T>> {
    let effects = std::mem::take(&mut applied.effects);
    (!effects.is_empty()).then_some(ApplyAction::Effects(applied.index, effects))
}

/// Formats an entry's request for the log.
fn request_text(entry: &Entry) -> String {
    proto::decode::<InternalRaftRequest>(entry.data.clone())
        .map_or_else(|_| String::new(), |request| request.redacted())
}

#[cfg(test)]
#[path = "core_test.rs"]
mod tests;

#[cfg(test)]
#[path = "jobs_test.rs"]
mod jobs_tests;

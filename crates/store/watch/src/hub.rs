//! The hub's state machine: streams and their watchers.
//!
//! This file handles client requests; [`delivery`] sends events, [`steps`] serves lagging watchers,
//! and [`room`] bounds the queues.

pub(crate) mod backpressure;
pub(crate) mod clients;
mod delivery;
pub(crate) mod lag;
pub(crate) mod permissions;
pub(crate) mod probes;
mod room;
mod standing;
mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use proto::raw::WatchResponse;

use self::backpressure::Backpressure;
use self::permissions::Permissions;
use self::probes::Probes;
use self::standing::StandingRequests;
use crate::catch_up::ScanState;
use crate::change::History;
use crate::event::{Action, Create, Event, StreamId};
use crate::id_map::IdMap;
use crate::index::Index;
use crate::response;
use crate::stream::Stream;
use crate::sweep::Sweep;
use crate::views::Views;
use crate::watcher::{COMPACTED, Watcher};

/// The number of ticks over which one interval's progress notifications are spread.
pub const PROGRESS_SLOTS: u64 = 10;

/// The time between two [`Event::Tick`]s. Lagging watchers can read compacted history for at least
/// this long, and at most twice as long.
pub const TICK_INTERVAL: Duration = Duration::from_secs(5);

/// etcd's cancel reason for a duplicate watch id.
pub const DUPLICATE_ID: &str = "mvcc: duplicate watch ID provided on the WatchStream";
/// etcd's cancel reason for a range that can contain no key.
pub const EMPTY_RANGE: &str = "mvcc: watcher range is empty";
/// etcd's cancel reason for a negative start revision.
const NEGATIVE_START: &str = "etcdserver: mvcc: required revision has been compacted";

/// Limits on the hub's memory use and response sizes.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Bytes that may be queued for a stream before its watchers have to wait.
    pub stream_bytes_max: usize,
    /// Bytes that are divided equally among the streams. Streams keep what they queued while there
    /// were fewer, so the total can be higher. At twice this, each gets only `stream_bytes_min`.
    pub total_bytes_max: usize,
    /// Bytes that each stream may have queued, regardless of the number of streams.
    pub stream_bytes_min: usize,
    /// Bytes of history read at a time, and of events encoded at a time, `prev_kv` included. This
    /// bounds the events of a response, unless they are all of one revision.
    pub read_bytes_max: usize,
    /// Events produced per batch, summed over all watchers. A revision's events are never split
    /// across batches.
    pub events_max: usize,
    /// The size in bytes at which a response is fragmented, if the client allows it.
    pub fragment_bytes_max: usize,
}

impl Limits {
    /// The size of a group of a [crowded](crate::lagging) stream's watchers. It is small enough for
    /// a batch to have many events for each, which then share a response.
    fn group_size(&self) -> usize {
        const EVENTS_PER_WATCHER: usize = 128;
        (self.events_max / EVENTS_PER_WATCHER).max(1)
    }
}

/// All watch streams and watchers, and the revision that each watcher has reached.
#[derive(Debug)]
pub struct Hub<H> {
    limits: Limits,
    views: Views<H>,
    /// Synced watchers have been sent all events through this revision.
    revision: i64,
    streams: BTreeMap<StreamId, Stream>,
    watchers: IdMap<u64, Watcher>,
    next_watcher: u64,
    /// The synced watchers.
    index: Index,
    scans: ScanState,
    /// Streams that have lagging watchers and enough room for a catch-up step.
    ready: BTreeSet<StreamId>,
    sweep: Sweep,
    backpressure: Backpressure,
    /// The bytes queued for all streams.
    queued: usize,
    /// The overdraft of each connection that has one, by the connection's number.
    overdrafts: BTreeMap<u64, room::Overdraft>,
    permissions: Option<Arc<dyn Permissions>>,
    probes: Arc<Probes>,
    standing: StandingRequests,
}

impl<H: History> Hub<H> {
    /// Creates a hub without watchers, at the revision of `view`.
    pub fn new(view: H, limits: Limits) -> Self {
        let revision = view.revision();
        Self {
            limits,
            views: Views::new(view),
            revision,
            streams: BTreeMap::new(),
            watchers: IdMap::default(),
            next_watcher: 0,
            index: Index::default(),
            scans: ScanState::default(),
            ready: BTreeSet::new(),
            sweep: Sweep::default(),
            backpressure: Backpressure::default(),
            queued: 0,
            overdrafts: BTreeMap::new(),
            permissions: None,
            probes: Arc::default(),
            standing: StandingRequests::default(),
        }
    }

    /// The number of watchers, and the number of those that lag or are paused.
    #[must_use]
    pub fn counts(&self) -> (usize, usize) {
        let lagging = self.streams.values().map(|it| it.lagging.len() + it.paused.len()).sum();
        (self.watchers.len(), lagging)
    }

    /// The number of watchers. Unlike [`counts`](Self::counts), this visits no stream.
    #[must_use]
    pub fn watchers(&self) -> usize {
        self.watchers.len()
    }

    /// The number of open streams.
    #[must_use]
    pub fn streams(&self) -> usize {
        self.streams.len()
    }

    /// Handles an event. The caller must not skip the first view with a new compact revision:
    /// changes that are new in that view may be removed in the next.
    ///
    /// # Errors
    /// If the history cannot be read.
    pub fn handle(&mut self, event: Event<H>) -> Result<Vec<Action>, H::Error> {
        let mut actions = Vec::new();
        match event {
            Event::View(view) => self.advance(view, &mut actions)?,
            Event::Replaced(view) => self.replace(view),
            Event::Open(stream) => {
                self.streams.insert(stream, Stream::default());
            }
            Event::Connection(stream, number) => {
                if let Some(entry) = self.streams.get_mut(&stream) {
                    entry.connection = Some(number);
                }
            }
            Event::User(stream, user) => {
                if let Some(entry) = self.streams.get_mut(&stream) {
                    entry.user = Some(user);
                }
            }
            Event::Permissions(permissions) => actions = self.set_permissions(permissions),
            Event::Close(stream) => self.close(stream),
            Event::Create(stream, create) => self.create(stream, create, &mut actions),
            Event::Refuse(stream, reason) => {
                self.send(stream, response::refused(self.revision, reason), &mut actions);
            }
            Event::Cancel(stream, watch_id) => self.cancel(stream, watch_id, &mut actions),
            Event::Progress(stream) => self.progress(stream, &mut actions),
            Event::Drained(stream, bytes) => self.drained(stream, bytes),
            Event::ProgressTick(slot) => self.progress_tick(slot, &mut actions),
            Event::Tick => {
                self.views.tick();
                self.expire_pauses(&mut actions);
            }
            Event::Wake => {}
        }

        Ok(actions)
    }

    /// Releases the compacted history. Watchers that still need it will be cancelled as compacted.
    pub fn drop_earlier_views(&mut self) {
        self.views.release(i64::MAX);
    }

    /// Whether [`catch_up`](Self::catch_up) has work to do.
    #[must_use]
    pub fn needs_catch_up(&self) -> bool {
        !self.ready.is_empty()
    }

    fn create(&mut self, stream: StreamId, create: Create, actions: &mut Vec<Action>) {
        let revision = self.revision;

        // The permissions may have changed since the request was authorized.
        if let Some(denial) = self.denial(stream, &create.range) {
            let reason = proto::error::Status::from(denial.error()).to_string();
            return self.send(stream, response::refused(revision, reason), actions);
        }

        // The checks come first, so that a refused request uses up no watch id.
        let Some(entry) = self.streams.get_mut(&stream) else { return };
        let is_negative = create.start_revision < 0;
        env::planted!("negative-start-taken", is_negative = false);
        let assigned = if is_negative {
            Err(NEGATIVE_START)
        } else if is_empty(&create.range) {
            Err(EMPTY_RANGE)
        } else {
            entry.assign_id(create.watch_id).ok_or(DUPLICATE_ID)
        };
        let watch_id = match assigned {
            Ok(watch_id) => watch_id,
            Err(reason) => {
                return self.send(stream, response::refused(revision, reason.to_owned()), actions);
            }
        };

        let id = self.next_watcher;
        self.next_watcher += 1;
        entry.watchers.insert(watch_id, id);
        entry.take_compacted(watch_id);

        // Earlier views serve only existing watchers, so the newest view decides what is compacted.
        let next = match create.start_revision {
            0 => revision + 1,
            start if start < self.views.newest().compacted() => COMPACTED,
            start => start,
        };
        let mut watcher = Watcher::new(stream, watch_id, create, next);
        watcher.synced = next > revision;
        if watcher.synced {
            self.index.insert(&watcher.range, id);
        } else {
            entry.lagging.insert(id, next);
        }
        self.probes.insert(entry.connection, &watcher, id);
        self.watchers.insert(id, watcher);

        // The client needs the id before any event or cancellation, so those are left to
        // `catch_up`.
        self.send(stream, response::created(revision, watch_id), actions);
        self.update_ready(stream);
    }

    fn cancel(&mut self, stream: StreamId, watch_id: i64, actions: &mut Vec<Action>) {
        let Some(entry) = self.streams.get_mut(&stream) else { return };
        env::planted!("watch-id-zero-is-none", {
            if watch_id == 0 {
                return;
            }
        });

        // As in Go etcd, an unknown id gets no response.
        if let Some(&id) = entry.watchers.get(&watch_id) {
            self.remove(id);
        } else if !entry.take_compacted(watch_id) {
            return;
        }

        self.send(stream, response::canceled(self.revision, watch_id), actions);
        // A progress request may have been waiting for this watcher to catch up.
        self.respond_to_progress(stream, actions);
    }

    fn remove(&mut self, id: u64) {
        let watcher = self.watchers.remove(&id).expect("the watcher exists");
        self.index.remove(&watcher.range, id);
        self.scans.index.remove(&watcher.range, id);
        if let Some(stream) = self.streams.get_mut(&watcher.stream) {
            stream.watchers.remove(&watcher.watch_id);
            stream.lagging.remove(id);
            stream.overflowed.remove(&id);
            stream.paused.remove(&id);
            self.probes.remove(stream.connection, &watcher, id);
        }
        self.standing.remove(id);
        self.update_ready(watcher.stream);
    }

    fn close(&mut self, stream: StreamId) {
        env::planted!("closed-stream-watches-on", { return });
        // This returns the stream's queued bytes, and passes its overdraft on to other streams.
        self.drained(stream, usize::MAX);
        let Some(closed) = self.streams.remove(&stream) else { return };
        self.ready.remove(&stream);
        for id in closed.watchers.into_values() {
            let watcher = self.watchers.remove(&id).expect("a stream's watchers exist");
            self.index.remove(&watcher.range, id);
            self.scans.index.remove(&watcher.range, id);
            self.probes.remove(closed.connection, &watcher, id);
            self.standing.remove(id);
        }
    }

    fn progress(&mut self, stream: StreamId, actions: &mut Vec<Action>) {
        if let Some(entry) = self.streams.get_mut(&stream) {
            entry.progress_requested = true;
            self.standing.record(stream);
            self.respond_to_progress(stream, actions);
        }
    }

    /// Responds to a pending progress request once all watchers of the stream are synced. As in Go
    /// etcd, there is no response if the stream has no watches or one of them starts at a future
    /// revision.
    fn respond_to_progress(&mut self, stream: StreamId, actions: &mut Vec<Action>) {
        let Some(entry) = self.streams.get_mut(&stream) else { return };
        // The response tells the client that every watch of the stream has all its events through
        // this revision. The request stays pending until that is true.
        let is_lagging = !entry.is_synced();
        env::planted!("progress-before-events", is_lagging = false);
        if !entry.progress_requested || is_lagging {
            return;
        }

        entry.progress_requested = false;
        let has_started = |id: &u64| self.watchers[id].next <= self.revision + 1;
        if entry.watchers.is_empty() || !entry.watchers.values().all(has_started) {
            return;
        }

        for id in entry.watchers.values() {
            let watcher = self.watchers.get_mut(id).expect("a stream's watchers exist");
            watcher.reported = self.revision;
        }
        self.send(stream, response::progress(self.revision, response::NO_WATCH), actions);
    }

    fn progress_tick(&mut self, slot: u64, actions: &mut Vec<Action>) {
        let revision = self.revision;
        let mut due = Vec::new();
        for (stream, entry) in &self.streams {
            if stream.0 % PROGRESS_SLOTS != slot % PROGRESS_SLOTS {
                continue;
            }
            for id in entry.watchers.values() {
                let watcher = self.watchers.get_mut(id).expect("a stream's watchers exist");
                // Each event clears the flag, so it shows whether the past interval had any.
                let idle = watcher.idle;
                watcher.idle = true;
                env::planted!("idle-watch-not-told", idle = false);
                // A client resumes after the notified revision. For a watch that starts in the
                // future, it would then get events from before that start.
                let has_started = watcher.next <= revision + 1;
                if watcher.progress_notify && idle && watcher.synced && has_started {
                    due.push(*id);
                }
            }
        }

        for id in due {
            self.notify(id, revision, actions);
        }
    }

    /// Sends a progress notification to one watcher.
    fn notify(&mut self, id: u64, revision: i64, actions: &mut Vec<Action>) {
        let Watcher { stream, watch_id, .. } = self.watchers[&id];
        // A client that is not reading has no use for notifications, and a growing backlog of them
        // would get its stream dropped.
        if self.room(&self.streams[&stream]) > 0 {
            self.watchers.entry(id).and_modify(|watcher| watcher.reported = revision);
            self.send(stream, response::progress(revision, watch_id), actions);
        }
    }

    fn send(&mut self, stream: StreamId, response: WatchResponse, actions: &mut Vec<Action>) {
        if let Some(entry) = self.streams.get_mut(&stream) {
            let weight = response::weight(&response);
            entry.queued += weight;
            self.queued += weight;
            actions.push(Action::Send(stream, response));
            self.update_ready(stream);
        }
    }
}

fn is_empty(range: &types::KeyRange) -> bool {
    matches!(range, types::KeyRange::Range(start, end) if start >= end)
}

#[cfg(test)]
#[path = "hub_test.rs"]
mod tests;

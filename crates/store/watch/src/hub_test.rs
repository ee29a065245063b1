//! Tests the hub against a plain list of changes: each watcher must receive exactly its events, for
//! any stream speed, start revision and interleaving of compactions.

use std::cell::Cell;
use std::convert::Infallible;
use std::rc::Rc;

use bytes::Bytes;
use env::{Rng, SeededRng};
use prost::Message;
use proto::mvccpb;
use types::{KeyRange, Revision};

use super::*;
use crate::Filter;
use crate::change::{Change, Changes, Kind};
use crate::response::weight;

#[path = "backpressure_test.rs"]
mod backpressure;
#[path = "batching_test.rs"]
mod batching;
#[path = "crowded_test.rs"]
mod crowded;
#[path = "earlier_views_test.rs"]
mod earlier_views;
#[path = "growth_test.rs"]
mod growth;
#[path = "largest_clients_test.rs"]
mod largest_clients;
#[path = "many_lagging_test.rs"]
mod many_lagging;
#[path = "pause_test.rs"]
mod pause;
#[path = "probes_test.rs"]
mod probing;
#[path = "replacement_test.rs"]
mod replacement;
#[path = "responses_test.rs"]
mod responses;

thread_local! {
    /// The calls of [`List::locate`] in this test.
    static LOCATED: Cell<usize> = const { Cell::new(0) };
    /// The changes that this test has read from a [`List`].
    static READ: Cell<usize> = const { Cell::new(0) };
}

/// An in-memory history.
#[derive(Clone, Debug)]
struct List {
    changes: Rc<Vec<Change>>,
    revision: i64,
    compacted: i64,
    /// Records below this revision may be gone. It reaches the compact revision with the second
    /// view that has that compact revision.
    removed: i64,
}

impl History for List {
    type Error = Infallible;

    fn revision(&self) -> i64 {
        self.revision
    }

    fn compacted(&self) -> i64 {
        self.compacted
    }

    fn changes(&self, from: i64, through: i64, bytes_max: usize) -> Result<Changes, Infallible> {
        assert!(from >= self.compacted, "{from} is compacted");
        self.new_changes(from, through, bytes_max)
    }

    fn new_changes(
        &self,
        from: i64,
        through: i64,
        bytes_max: usize,
    ) -> Result<Changes, Infallible> {
        assert!(through <= self.revision, "{from}..={through}");
        assert!(from >= self.removed, "{from} is removed");
        let mut read = Changes { changes: Vec::new(), through };
        let mut bytes = 0;
        for change in self.changes.iter().filter(|change| change.revision >= from) {
            let last = read.changes.last().map(|change: &Change| change.revision);
            if change.revision > through {
                break;
            }
            if bytes > bytes_max && last != Some(change.revision) {
                read.through = last.expect("something was read");
                break;
            }
            bytes += change.kv.len();
            read.changes.push(change.clone());
        }
        READ.set(READ.get() + read.changes.len());
        Ok(read)
    }

    /// A change's sub-revision is its position in the list.
    fn locate(&self, range: &KeyRange, from: i64, steps_left: &mut usize) -> Option<Vec<Revision>> {
        assert!(from > self.compacted, "{from} is not indexed");
        LOCATED.set(LOCATED.get() + 1);
        let found = self.changes.iter().zip(0..);
        let found = found.filter(|(it, _)| it.revision >= from && range.contains(&it.key));
        let found: Vec<_> = found.map(|(it, at)| Revision::new(it.revision, at)).collect();
        *steps_left = steps_left.checked_sub(found.len())?;
        Some(found)
    }

    fn changes_at(&self, at: &[Revision], through: i64, max: usize) -> Result<Changes, Infallible> {
        assert!(at.iter().all(|at| at.main <= through));
        let changes = Rc::new(at.iter().map(|at| self.changes[at.sub as usize].clone()).collect());
        Self { changes, ..*self }.changes(self.compacted, through, max)
    }

    fn value_at(&self, key: &[u8], revision: i64) -> Result<Option<Bytes>, Infallible> {
        Ok(self.value(key, revision).filter(|_| revision >= self.compacted))
    }

    fn read_previous_ahead(&self, changes: &[&Change]) -> Result<Vec<Option<Bytes>>, Infallible> {
        let read = |change: &&Change| match change.revision % 5 {
            0 => Ok(None),
            _ => self.value_at(&change.key, change.revision - 1),
        };
        changes.iter().map(read).collect()
    }

    fn new_value_at(&self, key: &[u8], revision: i64) -> Result<Option<Bytes>, Infallible> {
        assert!(revision + 1 >= self.removed, "{revision} is removed");
        Ok(self.value(key, revision))
    }
}

fn key(rng: &mut SeededRng) -> Bytes {
    Bytes::from(format!("k{}", rng.below(6)))
}

impl List {
    fn empty() -> Self {
        Self { changes: Rc::default(), revision: 1, compacted: 0, removed: 0 }
    }

    /// The value of a key at a revision, ignoring compaction.
    fn value(&self, key: &[u8], revision: i64) -> Option<Bytes> {
        let before = |change: &&Change| change.key == key && change.revision <= revision;
        let newest = self.changes.iter().rfind(before);
        newest.filter(|change| change.kind == Kind::Put).map(|change| change.kv.clone())
    }

    /// Appends a transaction that changes one to three distinct keys.
    fn write(&mut self, rng: &mut SeededRng) {
        self.revision += 1;
        let keys: BTreeSet<Bytes> = (0..=rng.below(3)).map(|_| key(rng)).collect();
        for key in keys {
            let exists = self.value(&key, self.revision - 1).is_some();
            let kind = if exists && rng.below(3) == 0 { Kind::Delete } else { Kind::Put };
            let kv = mvccpb::KeyValue {
                key: key.clone(),
                mod_revision: self.revision,
                value: vec![b'v'; rng.below(40) as usize].into(),
                ..mvccpb::KeyValue::default()
            };
            let kv = kv.encode_to_vec().into();
            let change = Change { revision: self.revision, key, kind, creates: !exists, kv };
            Rc::make_mut(&mut self.changes).push(change);
        }
    }

    fn expected(&self, watch: &ClientWatch) -> Vec<(i64, Bytes)> {
        let wanted = |change: &&Change| {
            change.revision >= watch.from
                && watch.range.contains(&change.key)
                && !watch.filters.iter().any(|filter| filter.excludes(change.kind))
        };
        self.changes.iter().filter(wanted).map(|c| (c.revision, c.key.clone())).collect()
    }
}

/// The client's state of one watch.
#[derive(Debug)]
struct ClientWatch {
    range: KeyRange,
    filters: Vec<Filter>,
    prev_kv: bool,
    /// The first revision that the watch should receive.
    from: i64,
    events: Vec<(i64, Bytes)>,
    canceled: bool,
}

/// Simulated clients. Each has one stream and a response queue that it drains at its own speed.
struct Clients {
    hub: Hub<List>,
    list: List,
    queues: BTreeMap<StreamId, Vec<WatchResponse>>,
    watches: BTreeMap<(StreamId, i64), ClientWatch>,
    /// Create requests whose response is still queued.
    pending_creates: BTreeMap<StreamId, Vec<Create>>,
}

const LIMITS: Limits = Limits {
    stream_bytes_max: 300,
    total_bytes_max: 900,
    stream_bytes_min: 100,
    read_bytes_max: 120,
    events_max: 4,
    fragment_bytes_max: 150,
};

impl Clients {
    fn new(streams: u64) -> Self {
        Self::with_limits(streams, LIMITS)
    }

    fn with_limits(streams: u64, limits: Limits) -> Self {
        let list = List::empty();
        let mut clients = Self {
            hub: Hub::new(list.clone(), limits),
            list,
            queues: BTreeMap::new(),
            watches: BTreeMap::new(),
            pending_creates: BTreeMap::new(),
        };
        for stream in (0..streams).map(StreamId) {
            clients.queues.insert(stream, Vec::new());
            clients.event(Event::Open(stream));
        }
        clients
    }

    fn event(&mut self, event: Event<List>) {
        if let Event::View(view) = &event {
            self.list.removed = view.compacted;
        }
        let actions = self.hub.handle(event).unwrap_or_else(|error| match error {});
        self.perform(actions);
    }

    fn perform(&mut self, actions: Vec<Action>) {
        for (stream, response) in actions.into_iter().map(unwrap_send) {
            self.queues.get_mut(&stream).expect("the stream is open").push(response);
        }
    }

    fn catch_up_once(&mut self) {
        if self.hub.needs_catch_up() {
            let actions = self.hub.catch_up().unwrap_or_else(|error| match error {});
            self.perform(actions);
        }
    }

    /// Drains a stream's queue.
    fn take(&mut self, stream: StreamId) {
        let taken = std::mem::take(self.queues.get_mut(&stream).expect("the stream is open"));
        let bytes = taken.iter().map(weight).sum();
        for response in taken {
            self.receive(stream, response);
        }
        self.event(Event::Drained(stream, bytes));
    }

    fn receive(&mut self, stream: StreamId, response: WatchResponse) {
        let revision = response.header.as_ref().expect("a header").revision;
        if response.watch_id == response::NO_WATCH {
            let active =
                self.watches.iter().filter(|((of, _), watch)| *of == stream && !watch.canceled);
            for (id, watch) in active {
                assert!(revision >= watch.from - 1, "progress at {revision} before {id:?} starts");
                let due = self.list.expected(watch);
                let due: Vec<_> = due.into_iter().filter(|(at, _)| *at <= revision).collect();
                assert_eq!(
                    watch.events, due,
                    "progress at {revision} before {id:?} received all events"
                );
            }
            return;
        }
        if response.created {
            let create =
                self.pending_creates.get_mut(&stream).expect("a create is pending").remove(0);
            let from =
                if create.start_revision == 0 { revision + 1 } else { create.start_revision };
            let Create { range, filters, prev_kv, .. } = create;
            let watch =
                ClientWatch { range, filters, prev_kv, from, events: Vec::new(), canceled: false };
            assert!(self.watches.insert((stream, response.watch_id), watch).is_none());
            return;
        }
        let watch =
            self.watches.get_mut(&(stream, response.watch_id)).expect("the watch was created");
        assert!(!watch.canceled, "a response after cancellation");
        for event in &response.events {
            let event = mvccpb::Event::decode(&event[..]).expect("an event");
            let kv = event.kv.expect("a key");
            if watch.prev_kv {
                let prev_kv = event.prev_kv.map(|kv| Bytes::from(kv.encode_to_vec()));
                // For a lagging watcher the previous value may already be compacted.
                if prev_kv.is_some() || kv.mod_revision > self.list.compacted {
                    assert_eq!(prev_kv, self.list.value(&kv.key, kv.mod_revision - 1));
                }
            } else {
                assert_eq!(event.prev_kv, None);
            }
            watch.events.push((kv.mod_revision, kv.key));
        }
        watch.canceled = response.canceled;
        if !response.canceled && !response.fragment {
            assert!(revision >= watch.from - 1, "header revision {revision} is before the start");
            let mut due = self.list.expected(watch);
            due.retain(|(at, _)| *at <= revision);
            assert_eq!(watch.events, due, "resuming after header revision {revision} is unsafe");
        }
    }

    fn create(&mut self, rng: &mut SeededRng, stream: StreamId) {
        let start_revision = match rng.below(3) {
            0 => 0,
            1 => 1 + rng.below(self.list.revision as u64) as i64,
            _ => self.list.revision + rng.below(4) as i64,
        };
        let range = match rng.below(4) {
            0 => KeyRange::All,
            1 => KeyRange::Key(key(rng)),
            2 => KeyRange::From(key(rng)),
            _ => KeyRange::Range(Bytes::from_static(b"k1"), Bytes::from_static(b"k4")),
        };
        let filters = match rng.below(4) {
            0 => vec![Filter::NoPut],
            1 => vec![Filter::NoDelete],
            _ => Vec::new(),
        };
        let create = Create {
            watch_id: 0,
            range,
            start_revision,
            filters,
            prev_kv: rng.below(2) == 0,
            progress_notify: false,
            fragment: rng.below(2) == 0,
        };
        self.pending_creates.entry(stream).or_default().push(create.clone());
        self.event(Event::Create(stream, create));
    }

    fn step(&mut self, rng: &mut SeededRng, compacts: bool) {
        let stream = StreamId(rng.below(self.queues.len() as u64));
        match rng.below(12) {
            0 | 1 => self.create(rng, stream),
            2..=5 => {
                (0..=rng.below(4)).for_each(|_| self.list.write(rng));
                self.event(Event::View(self.list.clone()));
            }
            6 | 7 => self.take(stream),
            8 => self.event(Event::Progress(stream)),
            9 if compacts && rng.below(4) == 0 => {
                let compacted = rng.below(self.list.revision as u64) as i64 + 1;
                self.list.compacted = self.list.compacted.max(compacted);
                self.event(Event::View(self.list.clone()));
            }
            _ => self.catch_up_once(),
        }
    }

    fn drain_all(&mut self) {
        let streams: Vec<StreamId> = self.queues.keys().copied().collect();
        loop {
            streams.iter().for_each(|stream| self.take(*stream));
            if !self.hub.needs_catch_up() && self.queues.values().all(Vec::is_empty) {
                return;
            }
            self.catch_up_once();
        }
    }
}

fn run(seed: u64, compacts: bool) -> usize {
    let mut rng = SeededRng::new(seed);
    let mut clients = Clients::new(3);
    for _ in 0..200 {
        clients.step(&mut rng, compacts);
    }
    clients.drain_all();
    let mut cancelled = 0;
    for (id, watch) in &clients.watches {
        let expected = clients.list.expected(watch);
        if watch.canceled {
            cancelled += 1;
            assert!(expected.starts_with(&watch.events), "seed {seed}, watch {id:?}: a gap");
        } else {
            assert_eq!(watch.events, expected, "seed {seed}, watch {id:?}");
        }
    }
    assert_eq!(clients.hub.counts().1, 0, "seed {seed}: a watcher still lags");
    cancelled
}

/// The number of seeds of the randomized tests.
fn seeds() -> std::ops::Range<u64> {
    harness::seeds("OXETCD_WATCH_SEEDS", 100)
}

#[test]
fn every_watcher_receives_its_events_in_order_exactly_once() {
    for seed in seeds() {
        assert_eq!(run(seed, false), 0, "seed {seed}: a watch was cancelled");
    }
}

#[test]
fn compaction_cancels_lagging_watchers_without_leaving_gaps() {
    let cancelled: usize = seeds().map(|seed| run(seed, true)).sum();
    assert!(cancelled * 100 > 30 * seeds().count(), "only {cancelled} cancels");
}

fn create(range: KeyRange, watch_id: i64, start_revision: i64) -> Create {
    Create {
        watch_id,
        range,
        start_revision,
        filters: Vec::new(),
        prev_kv: false,
        progress_notify: true,
        fragment: false,
    }
}

fn unwrap_send(action: Action) -> (StreamId, WatchResponse) {
    let Action::Send(stream, response) = action else { panic!("unexpected {action:?}") };
    (stream, response)
}

fn sent(hub: &mut Hub<List>, event: Event<List>) -> Vec<WatchResponse> {
    let actions = hub.handle(event).unwrap_or_else(|error| match error {});
    actions.into_iter().map(|action| unwrap_send(action).1).collect()
}

#[test]
fn watch_id_is_the_requested_or_the_next_free_one() {
    let mut hub = Hub::new(List::empty(), LIMITS);
    let stream = StreamId(0);
    sent(&mut hub, Event::Open(stream));
    let mut id = |wanted, range| {
        let response = sent(&mut hub, Event::Create(stream, create(range, wanted, 0))).remove(0);
        assert!(response.created);
        (response.watch_id, response.cancel_reason)
    };
    assert_eq!(id(1, KeyRange::All).0, 1);
    assert_eq!(id(0, KeyRange::All).0, 0);
    assert_eq!(id(0, KeyRange::All).0, 2);
    assert_eq!(id(1, KeyRange::All), (-1, DUPLICATE_ID.to_owned()));
    let empty = KeyRange::Range(Bytes::from_static(b"b"), Bytes::from_static(b"a"));
    assert_eq!(id(9, empty), (-1, EMPTY_RANGE.to_owned()));
}

#[test]
fn negative_start_revision_is_rejected() {
    let mut hub = Hub::new(List::empty(), LIMITS);
    sent(&mut hub, Event::Open(StreamId(0)));
    let response =
        sent(&mut hub, Event::Create(StreamId(0), create(KeyRange::All, 0, -1))).remove(0);
    assert_eq!((response.canceled, response.cancel_reason.as_str()), (true, NEGATIVE_START));
}

#[test]
fn cancelling_id_0_cancels_that_watch_alone() {
    let mut hub = Hub::new(List::empty(), LIMITS);
    let stream = StreamId(0);
    sent(&mut hub, Event::Open(stream));
    sent(&mut hub, Event::Create(stream, create(KeyRange::All, 0, 0)));
    sent(&mut hub, Event::Create(stream, create(KeyRange::All, 0, 0)));
    assert!(sent(&mut hub, Event::Cancel(stream, 7)).is_empty());
    let response = sent(&mut hub, Event::Cancel(stream, 0)).remove(0);
    assert_eq!((response.watch_id, response.canceled), (0, true));
    assert_eq!(hub.counts(), (1, 0));
}

/// A hub with a fully compacted history and one open stream.
fn compacted_hub() -> (Hub<List>, StreamId) {
    let mut list = List::empty();
    let mut rng = SeededRng::new(1);
    (0..3).for_each(|_| list.write(&mut rng));
    list.compacted = list.revision;
    let mut hub = Hub::new(list, LIMITS);
    let stream = StreamId(0);
    sent(&mut hub, Event::Open(stream));
    (hub, stream)
}

#[test]
fn cancelling_a_compacted_watch_gets_one_response() {
    let (mut hub, stream) = compacted_hub();
    let id = sent(&mut hub, Event::Create(stream, create(KeyRange::All, 0, 1)))[0].watch_id;
    let (_, cancel) = unwrap_send(hub.catch_up().unwrap().pop().unwrap());
    assert!(cancel.canceled && cancel.compact_revision > 0, "{cancel:?}");
    let responses = sent(&mut hub, Event::Cancel(stream, id));
    assert_eq!(responses.len(), 1);
    assert_eq!((responses[0].canceled, responses[0].compact_revision), (true, 0));
    assert!(sent(&mut hub, Event::Cancel(stream, id)).is_empty());
    assert!(sent(&mut hub, Event::Cancel(stream, 7)).is_empty());
}

#[test]
fn progress_tick_notifies_idle_watches_but_not_future_ones() {
    let mut hub = Hub::new(List::empty(), LIMITS);
    let stream = StreamId(3);
    sent(&mut hub, Event::Open(stream));
    sent(&mut hub, Event::Create(stream, create(KeyRange::All, 0, 0)));
    sent(&mut hub, Event::Create(stream, create(KeyRange::All, 0, 9)));
    assert!(sent(&mut hub, Event::ProgressTick(4)).is_empty(), "another stream's slot");
    let responses = sent(&mut hub, Event::ProgressTick(3));
    assert_eq!(responses.iter().map(|response| response.watch_id).collect::<Vec<_>>(), [0]);
}

#[test]
fn progress_notifications_respect_the_stream_limit() {
    let mut clients = idle_readers(1);
    let stream = StreamId(0);
    for _ in 0..100 {
        let create = create(KeyRange::All, 0, 0);
        clients.pending_creates.entry(stream).or_default().push(create.clone());
        clients.event(Event::Create(stream, create));
    }
    clients.take(stream);
    (0..10).for_each(|_| clients.event(Event::ProgressTick(0)));
    let queued: Vec<usize> = clients.queues[&stream].iter().map(weight).collect();
    let before_last = queued.iter().rev().skip(1).sum::<usize>();
    assert!(!queued.is_empty() && before_last < LIMITS.stream_bytes_max, "{queued:?}");
    clients.take(stream);
    clients.event(Event::ProgressTick(0));
    assert!(!clients.queues[&stream].is_empty(), "there is room again");
}

#[test]
fn progress_response_follows_cancellation_of_lagging_watchers() {
    let (mut hub, stream) = compacted_hub();
    sent(&mut hub, Event::Create(stream, create(KeyRange::All, 0, 0)));
    sent(&mut hub, Event::Create(stream, create(KeyRange::All, 0, 1)));
    assert!(sent(&mut hub, Event::Progress(stream)).is_empty(), "one watcher lags");
    let actions = hub.catch_up().unwrap_or_else(|error| match error {});
    let responses = actions.into_iter().map(unwrap_send).map(|(_, it)| (it.watch_id, it.canceled));
    assert_eq!(responses.collect::<Vec<_>>(), [(1, true), (response::NO_WATCH, false)]);
}

#[test]
fn synced_watcher_receives_writes_compacted_in_the_same_view() {
    let mut rng = SeededRng::new(1);
    let mut list = List::empty();
    // Room for a response per revision, so that the watcher stays synced.
    let mut hub = Hub::new(list.clone(), Limits { stream_bytes_max: 900, ..LIMITS });
    sent(&mut hub, Event::Open(StreamId(0)));
    sent(&mut hub, Event::Create(StreamId(0), create(KeyRange::All, 0, 0)));
    (0..3).for_each(|_| list.write(&mut rng));
    list.compacted = list.revision;
    let responses = sent(&mut hub, Event::View(list.clone()));
    assert!(responses.iter().all(|response| !response.canceled && !response.events.is_empty()));
    assert_eq!(
        responses.iter().map(|response| response.events.len()).sum::<usize>(),
        list.changes.len()
    );
}

#[test]
fn prev_kv_is_sent_for_a_write_compacted_in_the_same_view() {
    let mut list = List::empty();
    let mut put = |revision, value: &'static str| {
        let kv = mvccpb::KeyValue { value: value.into(), ..mvccpb::KeyValue::default() };
        let key = Bytes::from_static(b"k");
        let kv = kv.encode_to_vec().into();
        let change = Change { revision, key, kind: Kind::Put, creates: revision == 2, kv };
        Rc::make_mut(&mut list.changes).push(change);
        list.revision = revision;
        list.clone()
    };
    let mut hub = Hub::new(put(2, "old"), LIMITS);
    sent(&mut hub, Event::Open(StreamId(0)));
    let create = Create { prev_kv: true, ..create(KeyRange::All, 0, 0) };
    sent(&mut hub, Event::Create(StreamId(0), create));
    let responses = sent(&mut hub, Event::View(List { compacted: 3, ..put(3, "new") }));
    let event = mvccpb::Event::decode(&responses[0].events[0][..]).expect("an event");
    assert_eq!(event.prev_kv.expect("a prev_kv").value, "old");
}

#[test]
fn synced_watcher_is_cancelled_if_the_replacement_store_is_compacted() {
    for is_compacted in [false, true] {
        let mut rng = SeededRng::new(1);
        let mut clients = idle_readers(1);
        clients.list.write(&mut rng);
        clients.event(Event::View(clients.list.clone()));
        clients.take(StreamId(0));
        let known = clients.list.revision;
        (0..3).for_each(|_| clients.list.write(&mut rng));
        if is_compacted {
            clients.list.compacted = clients.list.revision;
            let kept = |change: &&Change| change.revision <= known;
            let kept = clients.list.changes.iter().filter(kept).cloned().collect();
            clients.list.changes = Rc::new(kept);
        }
        clients.event(Event::Replaced(clients.list.clone()));
        clients.drain_all();
        let (_, watch) = clients.watches.iter().next().expect("one watch exists");
        assert_eq!(watch.canceled, is_compacted);
        assert_eq!(watch.events, clients.list.expected(watch));
    }
}

#[test]
fn closing_a_stream_removes_its_watchers() {
    let mut hub = Hub::new(List::empty(), LIMITS);
    for stream in (0..5).map(StreamId) {
        sent(&mut hub, Event::Open(stream));
        sent(&mut hub, Event::Create(stream, create(KeyRange::All, 0, 1)));
        sent(&mut hub, Event::Close(stream));
    }
    assert_eq!((hub.counts(), hub.streams(), hub.needs_catch_up()), ((0, 0), 0, false));
}

/// Opens `streams` streams, each with a watch on all keys and a client that does not read.
fn idle_readers(streams: u64) -> Clients {
    let mut clients = Clients::new(streams);
    for stream in (0..streams).map(StreamId) {
        let create = create(KeyRange::All, 0, 0);
        clients.pending_creates.entry(stream).or_default().push(create.clone());
        clients.event(Event::Create(stream, create));
        clients.take(stream);
    }
    clients
}

#[test]
fn unread_streams_share_the_total_queue_limit() {
    for (streams, each_max) in [(1, 300), (6, 150), (30, 100)] {
        let mut rng = SeededRng::new(streams);
        let mut clients = idle_readers(streams);
        for _ in 0..300 {
            clients.list.write(&mut rng);
            clients.event(Event::View(clients.list.clone()));
            clients.catch_up_once();
        }
        for (stream, queue) in &clients.queues {
            // The last response was queued while there was still some room.
            let (_, before) = queue.split_last().expect("some were sent");
            let bytes: usize = before.iter().map(weight).sum();
            assert!(bytes < each_max, "{streams} streams, {stream:?}: {bytes} bytes");
        }
        clients.drain_all();
        for watch in clients.watches.values() {
            assert_eq!(watch.events, clients.list.expected(watch));
        }
    }
}

#[test]
fn slightly_lagging_watcher_is_not_starved_by_watches_from_revision_1() {
    const BATCHES: usize = 10;
    let mut clients = Clients::new(2);
    let mut rng = SeededRng::new(7);
    let bytes = |list: &List| list.changes.iter().map(|change| change.kv.len()).sum::<usize>();
    while bytes(&clients.list) < BATCHES * LIMITS.read_bytes_max {
        clients.list.write(&mut rng);
    }
    clients.event(Event::View(clients.list.clone()));
    let near = StreamId(0);
    let far = StreamId(1);
    let last = create(KeyRange::All, 0, clients.list.revision);
    clients.pending_creates.entry(near).or_default().push(last.clone());
    clients.event(Event::Create(near, last));
    clients.take(near);
    let mut passes = 0;
    while clients.watches[&(near, 0)].events.is_empty() {
        clients.event(Event::Cancel(far, 1));
        clients.event(Event::Create(far, create(KeyRange::Key("quiet".into()), 1, 1)));
        clients.queues.get_mut(&far).expect("the stream is open").clear();
        clients.event(Event::Drained(far, usize::MAX));
        clients.catch_up_once();
        clients.take(near);
        passes += 1;
        assert!(passes <= 2 * BATCHES, "the watcher is starved");
    }
}

#[test]
fn watchers_of_a_slow_stream_advance_together() {
    const WATCHES: usize = 50;
    let limits = Limits {
        stream_bytes_max: 40 << 10,
        total_bytes_max: 40 << 10,
        read_bytes_max: 1 << 20,
        events_max: 64 << 10,
        ..LIMITS
    };
    let mut clients = Clients::with_limits(1, limits);
    let mut rng = SeededRng::new(5);
    (0..200).for_each(|_| clients.list.write(&mut rng));
    clients.event(Event::View(clients.list.clone()));
    let stream = StreamId(0);
    for _ in 0..WATCHES {
        clients.event(Event::Create(stream, create(KeyRange::All, 0, 2)));
    }
    let mut passes = 0;
    while clients.hub.needs_catch_up() {
        clients.catch_up_once();
        passes += 1;
        let positions: BTreeSet<i64> =
            clients.hub.watchers.values().map(|watcher| watcher.next).collect();
        assert_eq!(positions.len(), 1, "pass {passes}: {positions:?}");
        // The client drains a quarter of the stream's capacity.
        let mut bytes = 0;
        let queue = clients.queues.get_mut(&stream).expect("the stream is open");
        while bytes < 10 << 10 && !queue.is_empty() {
            bytes += weight(&queue.remove(0));
        }
        clients.event(Event::Drained(stream, bytes));
    }
    assert!(passes > 10, "{passes} passes: the stream was never full");
}

#[test]
fn large_view_is_delivered_in_batches_of_whole_revisions() {
    let mut rng = SeededRng::new(3);
    let mut clients = idle_readers(3);
    (0..10).for_each(|_| clients.list.write(&mut rng));
    clients.event(Event::View(clients.list.clone()));
    for queue in clients.queues.values() {
        assert!(queue.len() > 1, "{} responses", queue.len());
        for response in queue {
            let last = response.events.last().expect("events");
            let last = mvccpb::Event::decode(&last[..]).expect("an event").kv.expect("a key");
            let revision = response.header.as_ref().expect("a header").revision;
            assert_eq!(revision, last.mod_revision);
        }
    }
    clients.drain_all();
}

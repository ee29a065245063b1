//! How events are batched: the size and header revision of responses, and the work of catching up.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use super::*;

const MIB: usize = 1 << 20;

/// The limits that a real server uses.
pub(super) const SERVER_LIMITS: Limits = Limits {
    stream_bytes_max: 4 * MIB,
    total_bytes_max: 256 * MIB,
    stream_bytes_min: 64 << 10,
    read_bytes_max: MIB,
    events_max: 64 << 10,
    fragment_bytes_max: 2 * MIB,
};

impl List {
    /// Appends a revision that changes these keys.
    pub(super) fn commit(
        &mut self,
        kind: Kind,
        keys: impl IntoIterator<Item = usize>,
        value_bytes: usize,
    ) {
        self.revision += 1;
        for key in keys {
            let key = Bytes::from(format!("k{key}"));
            let creates = self.value(&key, self.revision - 1).is_none();
            let kv = mvccpb::KeyValue {
                key: key.clone(),
                mod_revision: self.revision,
                value: vec![b'v'; value_bytes].into(),
                ..mvccpb::KeyValue::default()
            };
            let kv = kv.encode_to_vec().into();
            let change = Change { revision: self.revision, key, kind, creates, kv };
            Rc::make_mut(&mut self.changes).push(change);
        }
    }
}

fn revisions(response: &WatchResponse) -> Vec<i64> {
    let decode = |event: &Bytes| mvccpb::Event::decode(event.clone()).expect("an event");
    response.events.iter().map(|event| decode(event).kv.expect("a key").mod_revision).collect()
}

/// The responses to a `prev_kv` watcher when 100 keys of 100 kB are deleted. Each element of
/// `keys_per_revision` is the number of keys that one revision deletes.
fn responses_to_deletes(keys_per_revision: &[usize], is_lagging: bool) -> Vec<WatchResponse> {
    let mut clients = Clients::with_limits(1, SERVER_LIMITS);
    let stream = StreamId(0);
    clients.list.commit(Kind::Put, 0..100, 100_000);
    clients.event(Event::View(clients.list.clone()));
    let watch = Create { prev_kv: true, ..create(KeyRange::All, 0, clients.list.revision + 1) };
    let mut keys = 0..100;
    for count in keys_per_revision {
        clients.list.commit(Kind::Delete, keys.by_ref().take(*count), 0);
    }
    let mut events = [Event::Create(stream, watch), Event::View(clients.list.clone())];
    if is_lagging {
        events.reverse();
    }
    events.into_iter().for_each(|event| clients.event(event));
    let mut responses = Vec::new();
    while !clients.queues[&stream].is_empty() || clients.hub.needs_catch_up() {
        responses.append(clients.queues.get_mut(&stream).expect("the stream is open"));
        clients.event(Event::Drained(stream, usize::MAX));
        clients.catch_up_once();
    }
    responses.retain(|response| !response.created);
    responses
}

#[test]
fn responses_that_merge_revisions_are_bounded_with_prev_kv() {
    for is_lagging in [false, true] {
        let responses = responses_to_deletes(&[1; 100], is_lagging);
        let sizes: Vec<usize> = responses.iter().map(Message::encoded_len).collect();
        assert!(sizes.iter().all(|size| *size <= MIB), "lagging: {is_lagging}, {sizes:?}");
        assert_eq!(responses.len(), 10, "lagging: {is_lagging}");
        assert!(responses.iter().flat_map(revisions).eq(3..103), "lagging: {is_lagging}");
    }
}

#[test]
fn a_revision_above_the_bound_is_sent_whole_and_alone() {
    for is_lagging in [false, true] {
        let responses = responses_to_deletes(&[4, 5, 35, 1, 1, 54], is_lagging);
        let counts: Vec<usize> = responses.iter().map(|response| response.events.len()).collect();
        assert_eq!(counts, [9, 35, 2, 54], "lagging: {is_lagging}");
    }
}

#[test]
fn resuming_after_a_header_revision_skips_no_event() {
    for is_lagging in [false, true] {
        for response in responses_to_deletes(&[1; 100], is_lagging) {
            let header = response.header.expect("a header").revision;
            assert_eq!(Some(&header), revisions(&response).last(), "lagging: {is_lagging}");
        }
    }
}

/// A history that counts the changes read from it.
#[derive(Clone)]
struct Counted {
    list: List,
    read: Rc<Cell<usize>>,
    /// The revisions of each call to read ahead.
    ahead: Rc<RefCell<Vec<Vec<i64>>>>,
}

impl History for Counted {
    type Error = Infallible;

    fn revision(&self) -> i64 {
        self.list.revision
    }

    fn compacted(&self) -> i64 {
        self.list.compacted
    }

    fn changes(&self, from: i64, through: i64, bytes_max: usize) -> Result<Changes, Infallible> {
        self.new_changes(from, through, bytes_max)
    }

    fn new_changes(&self, from: i64, through: i64, max: usize) -> Result<Changes, Infallible> {
        let read = self.list.new_changes(from, through, max)?;
        self.read.set(self.read.get() + read.changes.len());
        Ok(read)
    }

    fn locate(&self, range: &KeyRange, from: i64, steps_left: &mut usize) -> Option<Vec<Revision>> {
        self.list.locate(range, from, steps_left)
    }

    fn changes_at(&self, at: &[Revision], through: i64, max: usize) -> Result<Changes, Infallible> {
        let read = self.list.changes_at(at, through, max)?;
        self.read.set(self.read.get() + read.changes.len());
        Ok(read)
    }

    fn value_at(&self, key: &[u8], revision: i64) -> Result<Option<Bytes>, Infallible> {
        self.list.value_at(key, revision)
    }

    fn new_value_at(&self, key: &[u8], revision: i64) -> Result<Option<Bytes>, Infallible> {
        self.list.new_value_at(key, revision)
    }

    fn read_previous_ahead(&self, changes: &[&Change]) -> Result<Vec<Option<Bytes>>, Infallible> {
        self.ahead.borrow_mut().push(changes.iter().map(|change| change.revision).collect());
        self.list.read_previous_ahead(changes)
    }
}

/// Resumes watches on 1,000 writes, of which those at revisions 2, 502 and 902 change `k0`. Returns
/// the revisions in each response, and the number of changes read.
fn resume(compacted: i64, watches: &[(KeyRange, i64)]) -> (Vec<Vec<i64>>, usize) {
    let mut list = List { compacted, removed: compacted, ..List::empty() };
    for revision in 2..1002 {
        match revision {
            2 | 902 => list.commit(Kind::Put, [0], 10),
            502 => list.commit(Kind::Delete, [0], 0),
            _ => list.commit(Kind::Put, [1], 10),
        }
    }
    let view = Counted { list, read: Rc::default(), ahead: Rc::default() };
    let mut hub = Hub::new(view.clone(), SERVER_LIMITS);
    hub.handle(Event::Open(StreamId(0))).unwrap();
    for (range, from) in watches {
        hub.handle(Event::Create(StreamId(0), create(range.clone(), 0, *from))).unwrap();
    }
    let actions = hub.catch_up().unwrap();
    assert!(!hub.needs_catch_up());
    (actions.into_iter().map(|it| revisions(&unwrap_send(it).1)).collect(), view.read.get())
}

#[test]
fn resumed_watch_of_a_quiet_range_reads_only_its_changes() {
    let key = KeyRange::Key("k0".into());
    let prefix = KeyRange::Range("k0".into(), "k1".into());
    assert_eq!(resume(0, &[(key.clone(), 903)]), (vec![], 0));
    assert_eq!(resume(0, &[(key, 1), (prefix, 503)]), (vec![vec![2, 502, 902], vec![902]], 3));
}

#[test]
fn resumed_watch_of_a_quiet_key_gets_the_delete_at_the_compact_revision() {
    assert_eq!(resume(502, &[(KeyRange::Key("k0".into()), 502)]), (vec![vec![502, 902]], 2));
}

#[test]
fn busy_watch_reads_all_changes_only_from_its_own_position() {
    let resumed = resume(0, &[(KeyRange::Key("k0".into()), 1), (KeyRange::All, 902)]);
    assert_eq!(resumed, (vec![vec![2, 502, 902], (902..1002).collect()], 102));
}

/// What is read ahead for a watcher of `k1` while `k0` and `k1` are put in turn, up to revision
/// 601.
fn read_ahead(prev_kv: bool, is_lagging: bool) -> Vec<Vec<i64>> {
    let mut view = Counted { list: List::empty(), read: Rc::default(), ahead: Rc::default() };
    let mut hub = Hub::new(view.clone(), SERVER_LIMITS);
    (0..600).for_each(|write| view.list.commit(Kind::Put, [write % 2], 256));
    let watch = Create { prev_kv, ..create(KeyRange::Key("k1".into()), 0, 2) };
    let Ok(_) = hub.handle(Event::Open(StreamId(0)));
    let mut events = [Event::Create(StreamId(0), watch), Event::View(view.clone())];
    events.rotate_left(usize::from(is_lagging));
    events.into_iter().for_each(|event| _ = hub.handle(event));
    while hub.needs_catch_up() {
        let Ok(_) = hub.catch_up();
    }
    view.ahead.take()
}

#[test]
fn exactly_the_needed_previous_values_are_read_ahead_in_bounded_groups() {
    for is_lagging in [false, true] {
        let groups = read_ahead(true, is_lagging);
        assert!(groups.concat().into_iter().eq((5..=601).step_by(2)), "{groups:?}");
        assert!(groups.len() < 10 && groups.iter().all(|group| group.len() <= 128), "{groups:?}");
        assert!(read_ahead(false, is_lagging).is_empty());
    }
}

/// The work done to catch up.
#[derive(Debug, Default)]
struct Work {
    changes_read: usize,
    responses: usize,
    events: usize,
}

/// Catches up 250 watchers of one key on each stream, from the stream's start revision through
/// revision 400. One stream at a time drains `drain_bytes`; the hub works whenever it can.
fn catch_up_work(starts: [i64; 4], drain_bytes: usize) -> Work {
    let mut list = List::empty();
    (2..=400).for_each(|_| list.commit(Kind::Put, [0], 256));
    let read = Rc::new(Cell::new(0));
    let mut hub =
        Hub::new(Counted { list, read: Rc::clone(&read), ahead: Rc::default() }, SERVER_LIMITS);
    for (stream, start) in (0..).map(StreamId).zip(starts) {
        let Ok(_) = hub.handle(Event::Open(stream));
        for _ in 0..250 {
            let watch = create(KeyRange::Key("k0".into()), 0, start);
            let Ok(_) = hub.handle(Event::Create(stream, watch));
        }
        let Ok(_) = hub.handle(Event::Drained(stream, usize::MAX));
    }
    let mut work = Work::default();
    let mut queues: [VecDeque<usize>; 4] = Default::default();
    for turn in (0..4).cycle() {
        while hub.needs_catch_up() {
            let Ok(actions) = hub.catch_up();
            for (stream, response) in actions.into_iter().map(unwrap_send) {
                work.responses += 1;
                work.events += response.events.len();
                queues[stream.0 as usize].push_back(weight(&response));
            }
        }
        if hub.counts().1 == 0 {
            break;
        }
        let mut bytes = 0;
        while bytes < drain_bytes && !queues[turn].is_empty() {
            bytes += queues[turn].pop_front().expect("the queue is not empty");
        }
        let Ok(_) = hub.handle(Event::Drained(StreamId(turn as u64), bytes));
    }
    Work { changes_read: read.get(), ..work }
}

#[test]
fn catch_up_work_is_proportional_to_the_events_delivered() {
    for (starts, drain_bytes) in [([2; 4], MIB), ([2, 100, 200, 300], MIB), ([2; 4], 100_000)] {
        let work = catch_up_work(starts, drain_bytes);
        let backlog: usize = starts.iter().map(|start| (401 - start) as usize).sum();
        let context = format!("starts {starts:?}, {drain_bytes} bytes drained at a time: {work:?}");
        assert_eq!(work.events, 250 * backlog, "{context}");
        assert!(work.changes_read <= 3 * backlog, "{context}");
        assert!(work.events >= 10 * work.responses, "{context}");
    }
}

#[test]
fn unread_streams_queue_a_bounded_total_and_miss_nothing_once_they_read() {
    const STREAMS: u64 = 100;
    const CONNECTIONS: u64 = 4;
    const RESERVE: usize = 1000;
    let limits = Limits { total_bytes_max: 50_000, stream_bytes_min: RESERVE, ..SERVER_LIMITS };
    for (value_bytes, is_lagging) in [(400, true), (400, false), (9000, true), (9000, false)] {
        let mut clients = Clients::with_limits(STREAMS + 1, limits);
        let first = clients.list.revision + 1;
        (0..20).for_each(|key| clients.list.commit(Kind::Put, [key], value_bytes));
        let view = Event::View(clients.list.clone());
        if is_lagging {
            clients.event(view.clone());
        }
        for number in 0..=STREAMS {
            // The last stream has a connection of its own.
            clients.event(Event::Connection(StreamId(number), number * CONNECTIONS / STREAMS));
            clients.event(Event::Create(StreamId(number), create(KeyRange::All, 0, first)));
        }
        clients.event(view);
        let largest_response = 20 * (value_bytes + 100);
        let bound = 2 * limits.total_bytes_max
            + largest_response
            + (STREAMS as usize + 1) * 2 * RESERVE
            + (CONNECTIONS as usize + 1) * value_bytes;
        for readers in [STREAMS..STREAMS + 1, 0..STREAMS] {
            let mut received = BTreeMap::<u64, Vec<i64>>::new();
            while clients.hub.needs_catch_up()
                || readers.clone().any(|number| !clients.queues[&StreamId(number)].is_empty())
            {
                clients.catch_up_once();
                let queued: usize = clients.queues.values().flatten().map(weight).sum();
                assert!(queued <= bound && queued == clients.hub.queued_bytes(), "{queued}");
                for stream in readers.clone().map(StreamId) {
                    let taken = clients.queues.insert(stream, Vec::new()).expect("it is open");
                    received.entry(stream.0).or_default().extend(taken.iter().flat_map(revisions));
                    if !taken.is_empty() {
                        clients.event(Event::Drained(stream, usize::MAX));
                    }
                }
            }
            for number in readers {
                assert_eq!(received[&number], Vec::from_iter(first..first + 20), "{number}");
            }
        }
        assert_eq!(clients.hub.queued_bytes(), 0);
    }
}

/// Stream 0 keeps the hub full. Stream 1 has the overdraft of a connection, and 2 waits for it.
fn waiting_for_an_overdraft() -> Clients {
    let mut clients = Clients::new(3);
    let unread = StreamId(0);
    let first = StreamId(1);
    let second = StreamId(2);
    for (stream, connection) in [(unread, 0), (first, 1), (second, 1)] {
        clients.event(Event::Connection(stream, connection));
        sent(&mut clients.hub, Event::Create(stream, create(KeyRange::All, 0, 0)));
        clients.event(Event::Drained(stream, usize::MAX));
    }

    clients.list.commit(Kind::Put, [0], 10 * LIMITS.total_bytes_max);
    clients.event(Event::View(clients.list.clone()));
    assert_eq!(clients.queues[&first].len(), 1);
    clients
}

#[test]
fn stream_that_waits_for_an_overdraft_resumes_when_its_holder_closes_or_the_hub_has_room() {
    for events in [
        &[Event::Close(StreamId(1))][..],
        &[Event::Close(StreamId(0)), Event::Drained(StreamId(1), 9 * LIMITS.total_bytes_max)],
    ] {
        let mut clients = waiting_for_an_overdraft();
        assert!(!clients.hub.needs_catch_up());

        for event in events {
            clients.event(event.clone());
        }
        clients.catch_up_once();
        assert_eq!(clients.queues[&StreamId(2)].len(), 1, "{events:?}");
    }
}

#[test]
fn streams_of_a_connection_take_turns_while_the_hub_stays_full() {
    let mut clients = waiting_for_an_overdraft();
    let first = StreamId(1);
    let second = StreamId(2);

    for (drained_bytes, responses) in [(1, 0), (usize::MAX, 1)] {
        clients.event(Event::Drained(first, drained_bytes));
        clients.catch_up_once();
        assert_eq!(clients.queues[&second].len(), responses);
    }
}

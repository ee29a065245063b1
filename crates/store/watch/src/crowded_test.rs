//! Streams on which one revision has events for far more watchers than there is room for.

use env::Monotonic;

use super::batching::SERVER_LIMITS;
use super::*;

const CROWD: StreamId = StreamId(0);
const GROUP: usize = 16;
const PUTS: usize = 10;

/// A group's events of [`PUTS`] revisions fit the stream, as do those of one revision for about 100
/// watchers.
const CROWD_LIMITS: Limits = Limits {
    stream_bytes_max: 20_000,
    stream_bytes_min: 1000,
    events_max: 128 * GROUP,
    ..SERVER_LIMITS
};

impl Clients {
    fn watch_key(&mut self, stream: StreamId, count: usize, start_revision: i64) {
        for _ in 0..count {
            let watch = create(KeyRange::Key("k0".into()), 0, start_revision);
            self.pending_creates.entry(stream).or_default().push(watch.clone());
            self.event(Event::Create(stream, watch));
            self.take(stream);
        }
    }

    fn put_key(&mut self, count: usize) {
        for _ in 0..count {
            self.list.commit(Kind::Put, [0], 80);
            self.event(Event::View(self.list.clone()));
        }
    }

    /// Runs a catch-up step, and reads its responses.
    fn serve(&mut self) {
        self.catch_up_once();
        self.take(CROWD);
    }

    /// May add a watcher to the crowd, and may serve it.
    fn create_and_serve(&mut self, rng: &mut SeededRng) {
        if rng.below(4) == 0 {
            self.create(rng, CROWD);
        }
        if rng.below(2) == 0 {
            self.serve();
        }
    }

    pub(super) fn assert_complete(&self) {
        for (id, watch) in self.watches.iter().filter(|(_, watch)| !watch.canceled) {
            assert_eq!(watch.events, self.list.expected(watch), "{id:?}");
        }
    }
}

/// A crowded stream whose `count` watchers replay `puts` revisions.
fn replaying(count: usize, puts: usize) -> Clients {
    let mut clients = Clients::with_limits(1, CROWD_LIMITS);
    clients.put_key(puts);
    clients.watch_key(CROWD, count, 2);
    clients.serve();
    assert!(clients.hub.streams[&CROWD].lagging.is_crowded());
    clients
}

#[test]
fn each_overflowed_watcher_is_visited_a_few_times_and_its_events_share_a_response() {
    for count in [300, 3000] {
        let mut clients = Clients::with_limits(1, CROWD_LIMITS);
        clients.watch_key(CROWD, count, 0);
        clients.put_key(PUTS);
        clients.take(CROWD);

        let mut visited = 0;
        let mut responses = 0;
        while clients.hub.needs_catch_up() {
            // A scan matches the watchers that it was given, and those that are still indexed.
            let group = clients.hub.participant(CROWD, COMPACTED).group;
            visited += group.map_or(clients.hub.counts().1, |group| group.len());
            visited += clients.hub.scans.index.len();
            clients.catch_up_once();
            responses += clients.queues[&CROWD].len();
            clients.take(CROWD);
        }

        clients.assert_complete();
        assert!(visited <= 6 * count, "{visited} visits of {count} watchers");
        assert!(responses <= 2 * count, "{responses} responses to {count} watchers");
    }
}

#[test]
fn every_watcher_advances_although_writes_outpace_the_client() {
    let mut clients = replaying(300, PUTS);
    for _ in 0..100 {
        clients.put_key(2);
        clients.serve();
        assert_eq!(clients.hub.scans.index.len(), 0, "other groups' scans would match these");
    }
    assert!(clients.watches.values().all(|watch| watch.events.len() > PUTS));
}

#[test]
fn watcher_that_lags_slightly_is_served_when_the_sweep_passes_it() {
    let mut clients = replaying(1000, PUTS);
    let recent = clients.list.revision;
    clients.watch_key(CROWD, 1, recent);

    // The sweep has got this far with the watchers of another stream.
    clients.hub.sweep.advance(recent - 1);
    clients.serve();
    assert_eq!(clients.watches[&(CROWD, 1000)].events.len(), 1);
}

#[test]
fn writes_do_not_wait_for_the_replays_of_a_crowded_stream() {
    let mut clients = replaying(1000, 100);
    clients.watch_key(CROWD, 10 * GROUP, 90);
    clients.watch_key(CROWD, 1, 0);
    while clients.hub.needs_catch_up() {
        clients.catch_up_once();
    }
    while !clients.hub.owes_events() {
        clients.put_key(1);
        clients.hub.update_credits(Monotonic::default(), Duration::ZERO);
    }

    clients.take(CROWD);
    clients.serve();
    clients.serve();
    assert!(!clients.hub.owes_events());
}

#[test]
fn queued_watchers_keep_compacted_history_and_are_reported_as_lagging() {
    let mut clients = replaying(300, PUTS);
    assert_eq!(clients.hub.lagging(1)[0].revisions, PUTS as u64);

    clients.list.compacted = clients.list.revision;
    clients.put_key(2);
    clients.drain_all();
    assert!(clients.watches.values().all(|watch| !watch.canceled));
    clients.assert_complete();
}

#[test]
fn cancelled_watchers_leave_the_queue() {
    let mut clients = replaying(300, PUTS);
    for watch_id in (0..300).step_by(2) {
        sent(&mut clients.hub, Event::Cancel(CROWD, watch_id));
        clients.event(Event::Drained(CROWD, usize::MAX));
        clients.watches.remove(&(CROWD, watch_id));
    }

    clients.drain_all();
    clients.assert_complete();
    assert!(!clients.hub.streams[&CROWD].lagging.is_crowded());
}

/// Watchers join a crowded stream at random times and revisions. [`Clients::receive`] compares each
/// response with the history, so it fails on an event that is repeated, early or missing.
#[test]
fn watcher_gets_no_event_twice_or_from_before_its_start_whenever_it_joins_a_scan() {
    // A group has four watchers, and a stream has room for the events of two revisions for them.
    let limits =
        Limits { stream_bytes_max: 1500, read_bytes_max: 600, events_max: 128 * 4, ..CROWD_LIMITS };
    let seeds = harness::seeds("OXETCD_WATCH_SEEDS", 20);
    let mut crowded_steps = 0;
    for seed in seeds.clone() {
        let mut rng = SeededRng::new(seed);
        let mut clients = Clients::with_limits(2, limits);
        clients.put_key(3);
        clients.watch_key(CROWD, 20, 2);

        for _ in 0..80 {
            clients.step(&mut rng, false);
            clients.create_and_serve(&mut rng);
            crowded_steps += usize::from(clients.hub.streams[&CROWD].lagging.is_crowded());
        }
        clients.drain_all();
        clients.assert_complete();
    }
    assert!(crowded_steps > 20 * seeds.count(), "only {crowded_steps} steps were crowded");
}

//! Earlier views, which serve a briefly lagging watcher across a compaction.

use super::*;

/// A client that watches all keys and has stopped reading, so its watcher lags by a few revisions.
fn slow_reader(rng: &mut SeededRng) -> Clients {
    let mut clients = idle_readers(1);
    let mut missed = 0;
    while missed < 3 {
        clients.list.write(rng);
        clients.event(Event::View(clients.list.clone()));
        missed += clients.hub.counts().1;
    }
    clients
}

impl Clients {
    /// Compacts at the newest revision and gives the hub two views: one before and one after the
    /// records are removed.
    fn compact(&mut self) {
        self.list.compacted = self.list.revision;
        self.event(Event::View(self.list.clone()));
        self.event(Event::View(self.list.clone()));
    }

    /// Reads all remaining responses. Returns true if a compaction cancelled the only watch.
    fn is_cancelled(&mut self) -> bool {
        self.drain_all();
        let watch = self.watches.values().next().expect("one watch exists");
        let expected = self.list.expected(watch);
        assert!(expected.starts_with(&watch.events), "a gap");
        assert!(watch.canceled || watch.events == expected, "events are missing");
        watch.canceled
    }
}

#[test]
fn compaction_does_not_cancel_a_briefly_lagging_watcher() {
    let mut rng = SeededRng::new(1);
    let mut clients = slow_reader(&mut rng);
    clients.compact();
    clients.list.write(&mut rng);
    clients.event(Event::View(clients.list.clone()));
    assert!(!clients.is_cancelled());
}

#[test]
fn lagging_watcher_misses_no_event_across_consecutive_compactions() {
    for seed in 0..50 {
        let mut rng = SeededRng::new(seed);
        let mut clients = slow_reader(&mut rng);
        for _ in 0..4 {
            // The new revisions are compacted before the hub sees them.
            (0..rng.below(4)).for_each(|_| clients.list.write(&mut rng));
            clients.compact();
            (0..rng.below(2)).for_each(|_| clients.catch_up_once());
            if rng.below(4) == 0 {
                clients.take(StreamId(0));
            }
        }
        assert!(!clients.is_cancelled(), "seed {seed}");
        assert!(!clients.hub.views.has_past(), "seed {seed}: an unneeded view is retained");
    }
}

#[test]
fn watcher_lagging_for_two_ticks_is_cancelled_as_compacted() {
    for (ticks, is_cancelled) in [(0, false), (1, false), (2, true)] {
        let mut clients = slow_reader(&mut SeededRng::new(2));
        clients.compact();
        (0..ticks).for_each(|_| clients.event(Event::Tick));
        assert_eq!(clients.hub.views.has_past(), !is_cancelled);
        assert_eq!(clients.is_cancelled(), is_cancelled, "{ticks} ticks");
    }
}

#[test]
fn watcher_lagging_across_many_compactions_is_cancelled() {
    let mut rng = SeededRng::new(3);
    let mut clients = slow_reader(&mut rng);
    for _ in 0..20 {
        clients.list.write(&mut rng);
        clients.event(Event::View(clients.list.clone()));
        clients.compact();
    }
    assert!(clients.is_cancelled());
}

#[test]
fn earlier_view_is_retained_only_while_a_watcher_needs_it() {
    let mut rng = SeededRng::new(4);
    let mut clients = idle_readers(1);
    clients.list.write(&mut rng);
    clients.compact();
    assert!(!clients.hub.views.has_past(), "no watcher lags");

    let mut clients = slow_reader(&mut rng);
    clients.compact();
    assert!(clients.hub.views.has_past());
    assert!(!clients.is_cancelled());
    assert!(!clients.hub.views.has_past(), "the watcher has caught up");

    let mut clients = slow_reader(&mut rng);
    clients.compact();
    clients.event(Event::Close(StreamId(0)));
    clients.event(Event::View(clients.list.clone()));
    assert!(!clients.hub.views.has_past(), "the stream is closed");
}

#[test]
fn new_watch_at_a_compacted_revision_is_cancelled_despite_earlier_views() {
    let mut clients = slow_reader(&mut SeededRng::new(5));
    clients.compact();
    assert!(clients.hub.views.has_past());
    let stream = StreamId(1);
    sent(&mut clients.hub, Event::Open(stream));
    let start = clients.list.compacted - 1;
    sent(&mut clients.hub, Event::Create(stream, create(KeyRange::All, 0, start)));
    let responses = clients.hub.catch_up().unwrap_or_else(|error| match error {});
    let (of, response) = &unwrap_send(responses[0].clone());
    assert_eq!((*of, response.canceled), (stream, true));
    assert_eq!(response.compact_revision, clients.list.compacted);
}

#[test]
fn watchers_that_need_earlier_views_are_served_first() {
    let passes = [false, true].map(|has_others| {
        let mut rng = SeededRng::new(6);
        let mut clients = slow_reader(&mut rng);
        // One batch of history exceeds the stream's room.
        clients.hub.limits.read_bytes_max = 2 * LIMITS.stream_bytes_max;
        clients.hub.limits.events_max = usize::MAX;
        for is_compacted in [true, false] {
            for _ in 0..40 {
                clients.list.write(&mut rng);
                clients.event(Event::View(clients.list.clone()));
            }
            if is_compacted {
                clients.compact();
            }
        }
        if has_others {
            let other = StreamId(1);
            clients.event(Event::Open(other));
            let quiet = create(KeyRange::Key("quiet".into()), 0, clients.list.compacted);
            sent(&mut clients.hub, Event::Create(other, quiet));
        }
        let mut passes = 0;
        while clients.hub.views.has_past() {
            clients.take(StreamId(0));
            clients.catch_up_once();
            passes += 1;
        }
        assert!(!clients.is_cancelled());
        passes
    });
    assert_eq!(passes[0], passes[1]);
}

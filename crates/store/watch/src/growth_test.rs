//! The work of catching up grows with the events, and not with their product with the watchers.

use super::batching::SERVER_LIMITS;
use super::*;
use crate::lagging::VISITS;

const STREAM: StreamId = StreamId(0);

/// A group has 16 watchers. A scan reads about 20 puts, and a stream has room for about 50.
const SMALL_LIMITS: Limits = Limits {
    stream_bytes_max: 10_000,
    stream_bytes_min: 1000,
    read_bytes_max: 2000,
    events_max: 128 * 16,
    ..SERVER_LIMITS
};

fn single_key(number: usize) -> KeyRange {
    KeyRange::Key(format!("k{number}").into())
}

/// A range with only that key.
fn narrow_range(number: usize) -> KeyRange {
    KeyRange::Range(format!("k{number}").into(), format!("k{number}/").into())
}

impl Clients {
    fn watch_each(&mut self, watches: impl Iterator<Item = (KeyRange, i64)>) {
        for (range, start_revision) in watches {
            let watch = create(range, 0, start_revision);
            self.pending_creates.entry(STREAM).or_default().push(watch.clone());
            self.event(Event::Create(STREAM, watch));
            self.take(STREAM);
        }
    }

    /// A put to each key, in a revision of its own.
    fn put_each(&mut self, keys: impl Iterator<Item = usize>) {
        keys.for_each(|key| self.list.commit(Kind::Put, [key], 100));
        self.event(Event::View(self.list.clone()));
    }

    /// Delivers all `events`. Returns the visits of watchers, the changes read and the index
    /// lookups. The events are only counted, because the model takes quadratic time.
    fn work_to_catch_up(mut self, events: usize) -> usize {
        let counters = [&VISITS, &READ, &LOCATED];
        for counter in counters {
            counter.set(0);
        }

        let mut received = 0;
        while !self.queues[&STREAM].is_empty() || self.hub.needs_catch_up() {
            let responses = self.queues.get_mut(&STREAM).unwrap().drain(..);
            received += responses.map(|response| response.events.len()).sum::<usize>();
            self.event(Event::Drained(STREAM, usize::MAX));
            self.catch_up_once();
        }

        assert_eq!(received, events);
        counters.iter().map(|counter| counter.get()).sum()
    }
}

/// Compares the work for two `counts` of watchers. `lagging` creates them, and returns the number of
/// their events.
#[track_caller]
fn assert_linear(counts: [usize; 2], lagging: impl Fn(&mut Clients, usize) -> usize) {
    let [few, many] = counts.map(|count| {
        let mut clients = Clients::with_limits(1, SMALL_LIMITS);
        let events = lagging(&mut clients, count);
        clients.work_to_catch_up(events) / count
    });
    assert!(2 * many <= 3 * few, "the work for each watcher has grown from {few} to {many}");
}

#[test]
fn delete_of_many_watched_keys_is_not_read_again_for_each_group() {
    for range in [single_key, narrow_range] {
        assert_linear([300, 900], |clients, count| {
            clients.list.commit(Kind::Put, 0..count, 100);
            clients.event(Event::View(clients.list.clone()));
            clients.watch_each((0..count).map(|key| (range(key), 0)));
            clients.list.commit(Kind::Delete, 0..count, 100);
            clients.event(Event::View(clients.list.clone()));
            assert!(clients.hub.streams[&STREAM].lagging.is_crowded());
            count
        });
    }
}

#[test]
fn replayed_wide_revision_is_not_read_again_for_each_group() {
    assert_linear([300, 900], |clients, count| {
        clients.list.commit(Kind::Put, 0..count, 100);
        clients.event(Event::View(clients.list.clone()));
        clients.watch_each((0..count).map(|key| (single_key(key), 2)));
        count
    });
}

#[test]
fn steps_do_not_visit_the_watchers_that_have_no_event_in_them() {
    for range in [single_key, narrow_range] {
        assert_linear([550, 1650], |clients, count| {
            clients.put_each(0..count);
            clients.watch_each((0..count).map(|key| (range(key), 1)));
            count
        });
    }
}

#[test]
fn steps_do_not_visit_the_watchers_that_start_later() {
    assert_linear([550, 1650], |clients, count| {
        clients.put_each(0..count);
        clients.watch_each((0..count).map(|key| (single_key(key), 1 + key as i64 / 2)));
        count
    });
}

#[test]
fn watchers_of_one_key_are_served_in_groups() {
    assert_linear([150, 600], |clients, count| {
        clients.put_each([0; 5].into_iter());
        clients.watch_each((0..count).map(|_| (single_key(0), 1)));
        5 * count
    });
}

#[test]
fn sparse_backlog_of_many_watchers_is_not_planned_for_each_batch() {
    const WATCHERS: usize = 2100;
    let mut clients = Clients::with_limits(1, SMALL_LIMITS);
    clients.put_each((0..2000).map(|at| if at % 20 == 0 { at } else { WATCHERS }));
    clients.watch_each((0..WATCHERS).map(|key| (single_key(key), 1)));

    // A plan looks up each watcher, and the next comes four scans later.
    let mut plans = Vec::new();
    for _ in 0..5 {
        LOCATED.set(0);
        clients.catch_up_once();
        clients.take(STREAM);
        plans.push(LOCATED.get() / WATCHERS);
    }
    assert_eq!(plans, [1, 0, 0, 0, 1]);
}

#[test]
fn watcher_without_events_resumes_from_the_position_of_its_cohort_after_a_pause() {
    #[derive(Debug)]
    struct Everyone(Option<crate::Denial>);

    impl Permissions for Everyone {
        fn denial(&self, _: &str, _: &KeyRange) -> Option<crate::Denial> {
            self.0
        }
    }

    let mut clients = Clients::with_limits(1, SMALL_LIMITS);
    clients.event(Event::User(STREAM, "user".to_owned()));
    clients.put_each([0; 100].into_iter());
    clients.watch_each([0, 1].into_iter().map(|key| (single_key(key), 1)));
    clients.catch_up_once();
    clients.event(Event::Permissions(Arc::new(Everyone(Some(crate::Denial::NotGranted)))));

    clients.list.compacted = 10;
    clients.put_each(0..2);
    clients.hub.drop_earlier_views();
    clients.event(Event::Permissions(Arc::new(Everyone(None))));
    clients.drain_all();
    assert!(clients.watches.values().all(|watch| !watch.canceled));
    clients.assert_complete();
}

//! The work of catching up streams that have many watchers, each of its own key.

use super::*;

const WATCHERS: usize = 600;
const FIRST: StreamId = StreamId(0);
const SECOND: StreamId = StreamId(1);

/// Two streams, and a put to each of `keys`. A scan reads about 20 puts.
fn after_puts(keys: impl Iterator<Item = usize>) -> Clients {
    let limits = Limits {
        stream_bytes_max: 10_000,
        total_bytes_max: usize::MAX,
        read_bytes_max: 2000,
        events_max: usize::MAX,
        ..LIMITS
    };
    let mut clients = Clients::with_limits(2, limits);
    for key in keys {
        clients.list.commit(Kind::Put, [key], 100);
    }
    clients.event(Event::View(clients.list.clone()));
    clients
}

fn watch_from_the_start(clients: &mut Clients, stream: StreamId) {
    for key in 0..WATCHERS {
        let watch = create(KeyRange::Key(format!("k{key}").into()), 0, 1);
        clients.pending_creates.entry(stream).or_default().push(watch.clone());
        clients.event(Event::Create(stream, watch));
    }
    clients.take(stream);
}

/// Reads a stream until it is synced, and checks its events. Returns the number of scans.
fn read_all(clients: &mut Clients, stream: StreamId) -> usize {
    let mut scans = 0;
    clients.take(stream);
    while clients.hub.needs_catch_up() {
        clients.catch_up_once();
        clients.take(stream);
        scans += 1;
    }
    for (_, watch) in clients.watches.iter().filter(|((of, _), _)| *of == stream) {
        assert_eq!(watch.events, clients.list.expected(watch));
    }
    scans
}

#[test]
fn dense_backlog_is_read_without_the_key_index() {
    let mut clients = after_puts(0..WATCHERS);
    watch_from_the_start(&mut clients, FIRST);
    assert!(read_all(&mut clients, FIRST) > 20);
    assert_eq!(LOCATED.get(), 0);
}

#[test]
fn sparse_backlog_takes_one_scan() {
    let unwatched = WATCHERS..2 * WATCHERS;
    let mut clients = after_puts([0].into_iter().chain(unwatched).chain([0, 1]));
    watch_from_the_start(&mut clients, FIRST);
    assert_eq!(read_all(&mut clients, FIRST), 1);
}

#[test]
fn stalled_watchers_stay_indexed_until_another_scan_matches_them() {
    let mut clients = after_puts(0..WATCHERS - 50);
    watch_from_the_start(&mut clients, FIRST);
    while clients.hub.needs_catch_up() {
        clients.catch_up_once();
    }
    assert_eq!(clients.hub.scans.index.len(), WATCHERS);

    watch_from_the_start(&mut clients, SECOND);
    read_all(&mut clients, SECOND);
    assert_eq!(clients.hub.scans.index.len(), 50);

    read_all(&mut clients, FIRST);
    assert_eq!(clients.hub.scans.index.len(), 0);
}

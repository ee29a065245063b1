//! For which lagging watchers writes slow down.

use env::Monotonic;

use super::*;

const LIVE: StreamId = StreamId(0);
const REPLAY: StreamId = StreamId(1);
const STEP: Duration = Duration::from_millis(50);

/// A hub in which one event fills a stream, and its clock.
struct Fixture {
    clients: Clients,
    now: Monotonic,
}

impl Fixture {
    /// After `history` writes, a watcher on [`LIVE`] is synced, and then overflows in `burst` more.
    fn overflowed(history: usize, burst: usize) -> Self {
        let mut fixture = Self { clients: Clients::new(2), now: Monotonic::default() };
        fixture.write(history);
        fixture.clients.event(Event::Create(LIVE, create(KeyRange::All, 0, 0)));
        fixture.write(burst);
        assert!(fixture.is_owed());
        fixture
    }

    /// Streams without watchers, which cannot fill the hub.
    fn with_streams(count: u64) -> Self {
        let limits = Limits { total_bytes_max: usize::MAX, ..LIMITS };
        Self { clients: Clients::with_limits(count, limits), now: Monotonic::default() }
    }

    /// Creates a watcher, and writes until it overflows.
    fn overflow(&mut self, stream: StreamId) {
        self.clients.event(Event::Create(stream, create(KeyRange::All, 0, 0)));
        self.write(2);
    }

    fn is_owed(&self) -> bool {
        self.clients.hub.owes_events()
    }

    fn write(&mut self, count: usize) {
        for key in 0..count {
            self.clients.list.commit(Kind::Put, [key], LIMITS.stream_bytes_max);
        }
        self.clients.event(Event::View(self.clients.list.clone()));
        self.clients.hub.update_credits(self.now, Duration::ZERO);
    }

    /// Makes the watchers lag by more than [`write`](Self::write) cheaply can.
    fn skip_revisions(&mut self, count: i64) {
        self.clients.list.revision += count;
        self.write(1);
    }

    /// Steps of a busy hub in which no client reads.
    fn stall(&mut self, steps: u32) {
        for _ in 0..steps {
            self.now = self.now + STEP;
            self.clients.hub.update_credits(self.now, STEP);
        }
    }

    /// Steps in which the clients read everything. Each takes the hub `busy`, and them the rest.
    fn read(&mut self, steps: u32, busy: Duration) {
        for _ in 0..steps {
            self.now = self.now + STEP;
            self.clients.event(Event::Drained(LIVE, usize::MAX));
            self.clients.event(Event::Drained(REPLAY, usize::MAX));
            self.clients.hub.update_credits(self.now, busy);
            self.clients.catch_up_once();
        }
    }
}

#[test]
fn fast_reader_is_owed_at_any_lag_although_its_stream_fills() {
    let mut fixture = Fixture::overflowed(0, 40);
    fixture.skip_revisions(100_000);
    for _ in 0..10 {
        fixture.read(2, STEP);
        fixture.stall(1);
        assert!(fixture.is_owed());
    }
    fixture.read(25, STEP);
    assert_eq!(fixture.clients.hub.counts(), (1, 0));
    assert!(!fixture.is_owed());
}

#[test]
fn stalled_reader_is_owed_briefly_however_long_it_has_waited_for_the_hub() {
    let mut fixture = Fixture::overflowed(0, 40);
    fixture.read(30, STEP);
    fixture.stall(5);
    assert!(fixture.is_owed());
    fixture.stall(1);
    assert!(!fixture.is_owed());
}

#[test]
fn slow_reader_is_not_owed_although_it_has_room_at_each_step() {
    let mut fixture = Fixture::overflowed(0, 40);
    fixture.read(10, STEP / 10);
    for _ in 0..20 {
        fixture.read(1, STEP / 10);
        assert!(!fixture.is_owed());
    }
}

#[test]
fn synced_stream_regains_its_credit_slowly() {
    for (synced_steps, is_owed) in [(5, false), (60, true)] {
        let mut fixture = Fixture::overflowed(0, 2);
        fixture.stall(6);
        fixture.read(synced_steps, Duration::ZERO);
        assert_eq!(fixture.clients.hub.counts(), (1, 0));
        fixture.write(2);
        fixture.stall(1);
        assert_eq!(fixture.is_owed(), is_owed);
    }
}

#[test]
fn fast_reader_is_owed_again_after_a_pause_unless_it_has_missed_much() {
    for (missed, is_owed) in [(19_000, true), (21_000, false)] {
        let mut fixture = Fixture::overflowed(0, 40);
        fixture.stall(20);
        fixture.skip_revisions(missed);
        fixture.read(6, STEP);
        assert!(!fixture.is_owed());
        fixture.read(1, STEP);
        assert_eq!(fixture.is_owed(), is_owed);
    }
}

#[test]
fn replay_is_not_owed_and_takes_turns_with_a_watcher_that_is() {
    let mut fixture = Fixture::overflowed(60, 10);
    fixture.clients.event(Event::Create(REPLAY, create(KeyRange::All, 0, 2)));
    fixture.read(10, STEP);
    assert!(fixture.is_owed());
    assert!(fixture.clients.queues[&REPLAY].len() > 5);
    fixture.read(10, STEP);
    assert_eq!(fixture.clients.hub.counts(), (2, 1));
    assert!(!fixture.is_owed());
}

#[test]
fn stalled_readers_that_start_in_turn_slow_writes_as_long_as_one() {
    let slowed_steps = |readers| {
        let mut fixture = Fixture::with_streams(readers);
        let mut slowed = 0;
        for reader in 0..readers {
            fixture.overflow(StreamId(reader));
            for _ in 0..6 {
                slowed += usize::from(fixture.is_owed());
                fixture.stall(1);
            }
        }
        slowed
    };
    assert_eq!([1, 40].map(slowed_steps), [6, 6]);
}

#[test]
fn shared_credit_returns_while_the_hub_is_idle_beside_a_stalled_reader() {
    let mut fixture = Fixture::with_streams(3);
    fixture.overflow(StreamId(0));
    fixture.stall(6);
    fixture.overflow(StreamId(1));
    assert!(!fixture.is_owed());

    fixture.now = fixture.now + Duration::from_secs(10);
    fixture.overflow(StreamId(2));
    assert!(fixture.is_owed());
}

#[test]
fn new_fast_reader_earns_and_keeps_credit_while_the_shared_credit_is_spent() {
    let mut fixture = Fixture::with_streams(42);
    for stalled in 2..42 {
        fixture.overflow(StreamId(stalled));
        fixture.stall(1);
    }
    fixture.overflow(LIVE);
    fixture.write(10);
    fixture.stall(1);
    fixture.skip_revisions(100_000);
    assert!(!fixture.is_owed());

    for _ in 0..3 {
        fixture.read(1, STEP);
        assert!(fixture.is_owed());
    }
    fixture.stall(2);
    assert!(fixture.is_owed());
}

#[derive(Debug)]
struct NoPermissions;

impl Permissions for NoPermissions {
    fn denial(&self, _: &str, _: &KeyRange) -> Option<crate::Denial> {
        Some(crate::Denial::NotGranted)
    }
}

#[test]
fn canceled_closed_or_paused_watcher_is_neither_owed_nor_scanned() {
    let pause = Event::Permissions(Arc::new(NoPermissions));
    for event in [Event::Cancel(LIVE, 0), Event::Close(LIVE), pause] {
        let mut fixture = Fixture::overflowed(0, 5);
        fixture.clients.event(Event::User(LIVE, "user".to_owned()));
        fixture.read(1, STEP);
        assert_eq!(fixture.clients.hub.scans.index.len(), 1);
        fixture.clients.event(event);
        assert_eq!(fixture.clients.hub.scans.index.len(), 0);
        fixture.stall(1);
        assert!(!fixture.is_owed());
    }
}

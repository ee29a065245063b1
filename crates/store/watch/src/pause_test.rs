//! Watchers that lose their permission.

use super::*;
use crate::Denial;

const STREAM: StreamId = StreamId(0);
const NOTHING: [&str; 0] = [];

/// Denies [`KeyRange::All`], and allows any other range.
#[derive(Debug)]
struct DenyAll(Option<Denial>);

impl Permissions for DenyAll {
    fn denial(&self, _: &str, range: &KeyRange) -> Option<Denial> {
        self.0.filter(|_| *range == KeyRange::All)
    }
}

/// A stream whose watcher 0 watches all keys.
struct Fixture {
    hub: Hub<List>,
    list: List,
}

impl Fixture {
    fn new(start_revision: i64) -> Self {
        let mut fixture = Self { hub: Hub::new(List::empty(), LIMITS), list: List::empty() };
        fixture.handle(Event::Open(STREAM));
        fixture.handle(Event::User(STREAM, "ann".to_owned()));
        fixture.handle(Event::Create(STREAM, create(KeyRange::All, 0, start_revision)));
        fixture
    }

    /// Describes all that the client gets after an event.
    fn handle(&mut self, event: Event<List>) -> Vec<String> {
        let mut actions = self.hub.handle(event).unwrap();
        while self.hub.needs_catch_up() {
            actions.extend(self.hub.catch_up().unwrap());
        }
        self.hub.drained(STREAM, usize::MAX);
        let describe = |action| match action {
            Action::End(_, reason) => format!("end {reason:?}"),
            Action::Send(_, response) => {
                let kind = match response {
                    WatchResponse { compact_revision: 1.., .. } => "compacted",
                    WatchResponse { canceled: true, .. } => "canceled",
                    _ if response.events.is_empty() => "progress",
                    _ => "events",
                };
                format!("{}: {kind} at {}", response.watch_id, response.header.unwrap().revision)
            }
        };
        actions.into_iter().map(describe).collect()
    }

    fn set(&mut self, denial: Option<Denial>) -> Vec<String> {
        self.handle(Event::Permissions(Arc::new(DenyAll(denial))))
    }

    fn write(&mut self) -> Vec<String> {
        self.list.write(&mut SeededRng::new(1));
        self.handle(Event::View(self.list.clone()))
    }

    /// Denies the permission anew before each of the ticks that fit into 60 s.
    fn pause_for_a_minute(&mut self) {
        for _ in 0..12 {
            assert_eq!(self.set(Some(Denial::NotGranted)), NOTHING);
            assert_eq!(self.handle(Event::Tick), NOTHING);
        }
    }
}

#[test]
fn paused_watcher_gets_events_and_progress_only_once_its_permission_returns() {
    let mut fixture = Fixture::new(0);
    for revision in 2..4 {
        fixture.pause_for_a_minute();
        assert_eq!(fixture.write(), NOTHING);
        assert_eq!(fixture.handle(Event::Progress(STREAM)), NOTHING);
        assert_eq!(fixture.handle(Event::ProgressTick(0)), NOTHING);
        let expected = ["0: events", "-1: progress"].map(|it| format!("{it} at {revision}"));
        assert_eq!(fixture.set(None), expected);
    }
}

#[test]
fn expired_pause_cancels_at_the_watchers_position_and_ends_an_empty_stream() {
    for (start_revision, canceled) in [(0, "0: canceled at 1"), (9, "0: canceled at 2")] {
        let mut fixture = Fixture::new(start_revision);
        fixture.pause_for_a_minute();
        fixture.write();
        assert_eq!(fixture.handle(Event::Tick), [canceled, "end PermissionDenied"]);
    }
}

#[test]
fn permitted_watcher_keeps_its_stream() {
    let mut fixture = Fixture::new(0);
    fixture.handle(Event::Create(STREAM, create(KeyRange::From("k".into()), 0, 0)));
    fixture.pause_for_a_minute();
    assert_eq!(fixture.handle(Event::ProgressTick(0)), ["1: progress at 1"]);
    assert_eq!(fixture.write(), ["1: events at 2"]);
    assert_eq!(fixture.handle(Event::Progress(STREAM)), NOTHING);
    assert_eq!(fixture.handle(Event::Tick), ["0: canceled at 1", "-1: progress at 2"]);
}

#[test]
fn deleted_and_anonymous_users_get_no_pause() {
    let mut fixture = Fixture::new(0);
    fixture.set(Some(Denial::NotGranted));
    let deleted = fixture.set(Some(Denial::UnknownUser));
    assert_eq!(deleted, ["0: canceled at 1", "end PermissionDenied"]);
    assert_eq!(Fixture::new(0).set(Some(Denial::Anonymous)), ["end UserEmpty"]);
}

#[test]
fn compaction_cancels_a_paused_watcher_only_after_its_view_has_expired() {
    for is_expired in [false, true] {
        let mut fixture = Fixture::new(0);
        fixture.set(Some(Denial::NotGranted));
        fixture.write();
        fixture.list.compacted = 3;
        fixture.write();
        if is_expired {
            fixture.pause_for_a_minute();
            assert_eq!(fixture.set(None), ["0: compacted at 0", "end Compacted"]);
        } else {
            assert!(fixture.set(None)[0].starts_with("0: events"));
        }
    }
}

#[test]
fn watch_is_refused_if_its_permission_is_lost_before_its_creation() {
    let mut fixture = Fixture::new(0);
    fixture.set(Some(Denial::NotGranted));
    let created = fixture.handle(Event::Create(STREAM, create(KeyRange::All, 0, 0)));
    assert_eq!(created, ["-1: canceled at 1"]);
    assert_eq!(fixture.write(), NOTHING);
}

//! Progress notifications after the read of a missing key.

use super::*;
use crate::Denial;

#[path = "progress_test.rs"]
mod progress;
#[path = "standing_test.rs"]
mod standing_requests;

const STREAM: StreamId = StreamId(0);
const CONNECTION: u64 = 7;

#[derive(Debug)]
struct Uniform(Option<Denial>);

impl Permissions for Uniform {
    fn denial(&self, _: &str, _: &KeyRange) -> Option<Denial> {
        self.0
    }
}

fn pods(start_revision: i64) -> Create {
    create(KeyRange::Range("pods/".into(), "pods0".into()), 0, start_revision)
}

fn positions(notifications: Vec<Action>) -> Vec<(i64, i64)> {
    let responses = notifications.into_iter().map(unwrap_send);
    responses.map(|(_, it)| (it.watch_id, it.header.unwrap().revision)).collect()
}

struct Fixture {
    hub: Hub<List>,
    list: List,
}

impl Fixture {
    fn new(creates: impl IntoIterator<Item = Create>) -> Self {
        let mut fixture = Self { hub: Hub::new(List::empty(), LIMITS), list: List::empty() };
        fixture.handle(Event::Open(STREAM));
        fixture.handle(Event::Connection(STREAM, CONNECTION));
        fixture.handle(Event::User(STREAM, "ann".to_owned()));
        for create in creates {
            fixture.handle(Event::Create(STREAM, create));
        }
        fixture
    }

    /// Returns the number of responses, which the client reads.
    fn handle(&mut self, event: Event<List>) -> usize {
        let responses = sent(&mut self.hub, event);
        self.hub.drained(STREAM, responses.iter().map(weight).sum());
        responses.len()
    }

    /// Puts each key in a revision of its own, and passes one view to the hub.
    fn put(&mut self, keys: &[&'static str]) -> usize {
        for key in keys {
            self.list.revision += 1;
            let revision = self.list.revision;
            let key = Bytes::from(*key);
            let kv = Bytes::new();
            let change = Change { revision, key, kind: Kind::Put, creates: true, kv };
            Rc::make_mut(&mut self.list.changes).push(change);
        }
        self.handle(Event::View(self.list.clone()))
    }

    /// Returns whether the read wakes the hub.
    fn read_at(&self, revision: i64) -> bool {
        self.hub.probes.record(CONNECTION, "pods".into(), revision)
    }

    /// The watch ID and the revision of each notification. They stay queued.
    fn notifications(&mut self) -> Vec<(i64, i64)> {
        positions(self.hub.respond_to_probes())
    }

    fn probe(&mut self) -> Vec<(i64, i64)> {
        self.read_at(self.list.revision);
        self.notifications()
    }
}

#[test]
fn only_watchers_of_the_exact_prefix_with_progress_notify_are_notified() {
    let others = [("pods", ""), ("pods", "podt"), ("pods/", "pods/0"), ("pods/a/", "pods/a0")];
    let others = others.map(|(key, end)| create(KeyRange::parse(key.into(), end.into()), 0, 0));
    let silent = Create { progress_notify: false, ..pods(0) };
    let mut fixture = Fixture::new([pods(0), silent, pods(0)].into_iter().chain(others));
    fixture.put(&["other"]);
    assert!(!fixture.hub.probes.record(CONNECTION + 1, "pods".into(), 2));
    assert!(!fixture.hub.probes.record(CONNECTION, "pod".into(), 2));
    assert_eq!(fixture.probe(), [(0, 2), (2, 2)]);
    assert!(!fixture.read_at(2), "a repeated read wakes the hub");
}

#[test]
fn probes_wait_for_their_view_and_share_a_notification() {
    let mut fixture = Fixture::new([pods(0)]);
    assert_eq!([2, 3, 2].map(|revision| fixture.read_at(revision)), [true, false, false]);
    assert_eq!(fixture.notifications(), []);
    assert_eq!(fixture.put(&["pods/a", "other"]), 1);
    // The response with the event had this revision in its header, which Kubernetes ignores.
    assert_eq!(fixture.notifications(), [(0, 3)]);
}

#[test]
fn newer_read_does_not_delay_an_older_one() {
    let mut fixture = Fixture::new([pods(0)]);
    fixture.read_at(2);
    for revision in 2..5 {
        fixture.read_at(revision + 1);
        fixture.put(&["other"]);
        assert_eq!(fixture.notifications(), [(0, revision)]);
        assert_eq!(fixture.notifications(), []);
    }
    fixture.put(&["other"]);
    assert_eq!(fixture.notifications(), [(0, 5)]);
    fixture.put(&["other"]);
    assert_eq!(fixture.notifications(), []);
}

#[test]
fn revision_that_the_watcher_has_reached_is_not_repeated() {
    let mut fixture = Fixture::new([pods(0)]);
    assert_eq!(fixture.probe(), []);
    for event in [Event::Progress(STREAM), Event::ProgressTick(0)] {
        fixture.put(&["other"]);
        assert_eq!(fixture.handle(event), 1);
        assert_eq!(fixture.probe(), []);
    }
    fixture.put(&["pods/a"]);
    assert_eq!(fixture.probe(), []);
}

#[test]
fn notification_is_never_below_the_start_or_the_last_event() {
    let mut fixture = Fixture::new([pods(3)]);
    fixture.put(&["other"]);
    assert_eq!(fixture.probe(), []);
    fixture.put(&["other"]);
    assert_eq!(fixture.probe(), [(0, 3)]);
    fixture.put(&["other", "pods/a"]);
    fixture.read_at(4);
    assert_eq!(fixture.notifications(), []);
}

#[test]
fn lagging_watcher_is_notified_only_once_it_is_synced() {
    let mut fixture = Fixture::new([pods(0)]);
    fixture.put(&["pods/a", "other"]);
    assert_eq!(fixture.probe(), [(0, 3)]);
    fixture.handle(Event::Create(STREAM, pods(2)));
    assert_eq!(fixture.probe(), []);
    assert_eq!(fixture.hub.catch_up().unwrap().len(), 1);
    assert_eq!(fixture.probe(), [(1, 3)]);
}

#[test]
fn paused_watcher_is_notified_only_after_its_events() {
    let mut fixture = Fixture::new([pods(0)]);
    fixture.handle(Event::Permissions(Arc::new(Uniform(Some(Denial::NotGranted)))));
    fixture.put(&["pods/a", "other"]);
    assert_eq!(fixture.probe(), []);
    fixture.handle(Event::Permissions(Arc::new(Uniform(None))));
    assert_eq!(fixture.probe(), []);
    assert_eq!(fixture.hub.catch_up().unwrap().len(), 1);
    assert_eq!(fixture.probe(), [(0, 3)]);
}

#[test]
fn unread_notifications_stay_within_the_streams_room() {
    let mut fixture = Fixture::new([pods(0)]);
    for _ in 0..20 {
        fixture.put(&["other"]);
        fixture.probe();
    }
    assert!(fixture.hub.queued_bytes() < LIMITS.stream_bytes_max + response::ENVELOPE_WEIGHT_MAX);
    fixture.hub.drained(STREAM, usize::MAX);
    assert_eq!(fixture.probe(), [(0, 21)]);
}

#[test]
fn removed_watcher_leaves_no_probe_behind() {
    let deleted = Event::Permissions(Arc::new(Uniform(Some(Denial::UnknownUser))));
    for removal in [Event::Cancel(STREAM, 0), Event::Close(STREAM), deleted] {
        let mut fixture = Fixture::new([pods(0)]);
        fixture.put(&["other"]);
        assert!(fixture.read_at(2));
        fixture.hub.handle(removal).unwrap();
        assert_eq!(fixture.notifications(), []);
        assert!(!fixture.read_at(2));
    }
}

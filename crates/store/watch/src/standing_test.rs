//! Progress notifications while a progress request stays in force.

use env::Monotonic;

use super::*;

const fn at(millis: u64) -> Monotonic {
    Monotonic(millis * 1_000_000)
}

/// The watch of an API server.
fn pods(start_revision: i64) -> Create {
    Create { prev_kv: true, ..super::pods(start_revision) }
}

impl Fixture {
    fn with_peers(creates: impl IntoIterator<Item = Create>) -> Self {
        let mut fixture = Self::new(creates);
        fixture.hub.set_has_peers(true);
        fixture
    }

    fn request_progress(&mut self, millis: u64) {
        self.handle(Event::Progress(STREAM));
        assert_eq!(self.round(millis), []);
    }

    /// The watch ID and the revision of each notification, which the client reads.
    fn round(&mut self, millis: u64) -> Vec<(i64, i64)> {
        let actions = self.hub.respond_to_standing_requests(at(millis));
        self.hub.drained(STREAM, usize::MAX);
        positions(actions)
    }

    fn round_after_write(&mut self, millis: u64) -> Vec<(i64, i64)> {
        self.put(&["other"]);
        self.round(millis)
    }
}

#[test]
fn before_any_probe_only_watchers_of_a_prefix_with_progress_notify_and_prev_kv_are_notified() {
    let silent = Create { progress_notify: false, ..pods(0) };
    let of_key = Create { range: KeyRange::Key("pods".into()), ..pods(0) };
    let without_prev_kv = Create { prev_kv: false, ..pods(0) };
    let mut fixture = Fixture::with_peers([silent, of_key, pods(0), without_prev_kv]);
    fixture.request_progress(0);
    assert_eq!(fixture.round_after_write(10), [(2, 2)]);
}

#[test]
fn watcher_without_prev_kv_is_notified_once_two_probes_have_matched_it() {
    let nodes = create(KeyRange::Range("nodes/".into(), "nodes0".into()), 0, 0);
    let mut fixture = Fixture::with_peers([super::pods(0), nodes]);
    fixture.put(&["other"]);
    assert_eq!(fixture.probe(), [(0, 2)]);
    fixture.put(&["other"]);
    assert_eq!(fixture.probe(), [(0, 3)]);
    fixture.handle(Event::Create(STREAM, super::pods(0)));
    assert_eq!(fixture.round_after_write(0), []);

    fixture.request_progress(0);
    assert_eq!(fixture.round_after_write(10), [(0, 5)]);
}

#[test]
fn requests_stay_in_force_only_while_probes_continue() {
    for (probes, expected) in [(1, 0), (2, 8), (100, 8)] {
        let mut fixture = Fixture::with_peers([super::pods(0)]);
        for _ in 0..probes {
            fixture.put(&["other"]);
            assert_eq!(fixture.probe().len(), 1);
            fixture.hub.drained(STREAM, usize::MAX);
        }

        let mut in_force = 0;
        for second in 0..20 {
            fixture.handle(Event::Progress(STREAM));
            fixture.round(second * 1000);
            in_force += fixture.round_after_write(second * 1000 + 10).len();
        }
        assert_eq!(in_force, expected, "after {probes} probes");
    }
}

#[test]
fn no_request_stays_in_force_on_a_sole_member() {
    let mut fixture = Fixture::with_peers([pods(0), super::pods(0)]);
    fixture.hub.set_has_peers(false);
    fixture.put(&["other"]);
    assert_eq!(fixture.probe(), [(0, 2), (1, 2)]);
    fixture.request_progress(0);
    assert_eq!(fixture.round_after_write(10), []);
}

#[test]
fn notifications_stop_110_ms_after_the_last_request() {
    let mut fixture = Fixture::with_peers([pods(0)]);
    assert_eq!(fixture.round_after_write(0), []);
    fixture.request_progress(0);
    fixture.request_progress(100);
    assert_eq!(fixture.round_after_write(208), [(0, 3)]);
    assert_eq!(fixture.round_after_write(210), []);
    fixture.put(&["other"]);
    assert_eq!(fixture.hub.standing_requests_due(), None);
}

#[test]
fn revisions_within_an_interval_share_a_round() {
    let mut fixture = Fixture::with_peers([pods(0)]);
    fixture.request_progress(0);
    assert_eq!(fixture.round_after_write(10), [(0, 2)]);
    assert_eq!(fixture.round_after_write(10), []);
    assert_eq!(fixture.round_after_write(11), []);
    assert_eq!(fixture.hub.standing_requests_due(), Some(at(12)));
    assert_eq!(fixture.round(12), [(0, 4)]);
    assert_eq!(fixture.hub.standing_requests_due(), None);
}

#[test]
fn interval_grows_with_the_watchers() {
    let mut fixture = Fixture::with_peers((0..200).map(|_| pods(0)));
    fixture.request_progress(0);
    fixture.put(&["other"]);
    assert_eq!(fixture.hub.standing_requests_due(), Some(at(10)));
}

#[test]
fn notification_is_above_the_last_event_and_not_below_the_start() {
    let mut fixture = Fixture::with_peers([pods(0), pods(4)]);
    fixture.request_progress(0);
    fixture.put(&["pods/a"]);
    assert_eq!(fixture.round(10), []);
    assert_eq!(fixture.round_after_write(20), [(0, 3)]);
    assert_eq!(fixture.round_after_write(30), [(0, 4), (1, 4)]);
}

#[test]
fn paused_or_lagging_watcher_is_notified_only_after_its_events() {
    let mut fixture = Fixture::with_peers([pods(0)]);
    fixture.request_progress(0);
    fixture.handle(Event::Permissions(Arc::new(Uniform(Some(Denial::NotGranted)))));
    fixture.put(&["pods/a"]);
    assert_eq!(fixture.round_after_write(10), []);
    fixture.handle(Event::Permissions(Arc::new(Uniform(None))));
    assert_eq!(fixture.round_after_write(20), []);
    assert_eq!(fixture.hub.catch_up().unwrap().len(), 1);
    assert_eq!(fixture.round_after_write(30), [(0, 5)]);
}

#[test]
fn removed_watcher_leaves_no_request_behind() {
    for removal in [Event::Cancel(STREAM, 0), Event::Close(STREAM)] {
        let mut fixture = Fixture::with_peers([pods(0)]);
        fixture.request_progress(0);
        fixture.handle(Event::Progress(STREAM));
        fixture.handle(removal);
        fixture.put(&["other"]);
        assert_eq!(fixture.hub.standing_requests_due(), None);
        assert_eq!(fixture.round(10), []);
    }
}

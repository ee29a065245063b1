//! The store's operations, watchers and saved form. Expected JSON is that of Go etcd 3.5.16.
#![allow(clippy::unwrap_used)]

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use types::MemberId;
use v2store::{Code, Event, Member, Membership, Method, Request, Store, Watcher};

/// The data of a snapshot of Go etcd 3.5.16, after the requests of [`go_requests`].
const GO_STORE: &str = include_str!("../testdata/store-3.5.16.json");

const SECOND: i64 = 1_000_000_000;
const NOW: i64 = 1_800_000_000 * SECOND;

fn request(method: Method, path: &str) -> Request {
    Request { method, path: path.to_owned(), ..Request::default() }
}

fn put(path: &str, value: &str) -> Request {
    Request { value: value.to_owned(), ..request(Method::Put, path) }
}

fn delete_tree(path: &str) -> Request {
    Request { recursive: true, ..request(Method::Delete, path) }
}

fn sync(time: i64) -> Request {
    Request { time, ..request(Method::Sync, "") }
}

fn apply(store: &mut Store, request: &Request) -> Event {
    store.apply(request, NOW).unwrap().unwrap()
}

fn store_with(paths: &[&str]) -> Store {
    let mut store = Store::new();
    paths.iter().for_each(|path| drop(apply(&mut store, &put(path, "v"))));
    store
}

/// The unread events as `action key`, followed by `closed` if no more can come.
fn received(watcher: &mut Watcher) -> Vec<String> {
    let mut events = Vec::new();
    while let Poll::Ready(event) =
        pin!(watcher.next()).poll(&mut Context::from_waker(Waker::noop()))
    {
        let Some(event) = event else {
            events.push("closed".to_owned());
            break;
        };
        events.push(format!("{} {}", event.action.name(), event.node.key));
    }
    events
}

/// The requests behind [`GO_STORE`], with the expirations that Go's events have.
fn go_requests(expirations: [i64; 3]) -> [Request; 9] {
    [
        put("/1/a/b", "1<"),
        Request { prev_value: "1<".into(), ..put("/1/a/b", "2") },
        Request { value: "x".into(), ..request(Method::Post, "/1/q") },
        put("/1/_h", ""),
        Request { dir: true, expiration: expirations[0], ..put("/1/d", "") },
        Request { dir: true, expiration: NOW, prev_exist: Some(true), ..put("/1/d", "") },
        Request { expiration: expirations[1], ..put("/1/t", "t") },
        Request { expiration: expirations[2], refresh: true, ..put("/1/t", "") },
        delete_tree("/1/a"),
    ]
}

#[test]
fn go_store_is_saved_again_byte_for_byte() {
    let store = Store::load(GO_STORE.as_bytes()).unwrap();
    assert_eq!(store.save(), GO_STORE);
    assert_eq!((store.index(), store.has_data()), (11, true));
}

#[test]
fn same_requests_give_the_tree_and_history_of_go() {
    let mut go = Store::load(GO_STORE.as_bytes()).unwrap();
    let mut event_at = |index| {
        let mut watcher = go.watch("/", true, false, index).unwrap();
        let polled = pin!(watcher.next()).poll(&mut Context::from_waker(Waker::noop()));
        let Poll::Ready(Some(event)) = polled else { panic!("no event at {index}") };
        event
    };
    let (is_version_first, dir, key) =
        (event_at(2).node.key == "/0/version", event_at(8), event_at(9));
    let refreshed = go.get("/1/t", false, NOW).unwrap().node.expiration;
    let expirations = [dir.node.expiration, key.node.expiration, refreshed].map(Option::unwrap);

    let (mut store, member) = (Store::new(), go.membership().unwrap().members.remove(0));
    store.add_member(&member);
    for is_version in [is_version_first, !is_version_first] {
        if is_version { store.set_version("3.5.0") } else { store.set_attributes(&member) }
    }
    for request in go_requests(expirations) {
        let (id, logged) = Request::decode(&request.clone().encode(7)).unwrap();
        assert_eq!((id, logged.as_ref()), (7, Some(&request)));
        // Go applied each request less than a second after it computed the expiration.
        let now = expirations[2] - 999_999 * SECOND;
        let _ = store.apply(&request, now);
    }
    let without_stats = |json: &str| json[..json.find(r#""Stats""#).unwrap()].to_owned();
    assert_eq!(without_stats(&store.save()), without_stats(GO_STORE));
    let stats = store.stats();
    assert_eq!((stats.sets_success, stats.update_success, stats.create_success), (7, 1, 2));
}

#[test]
fn rejected_requests_report_the_cause_and_change_nothing() {
    let mut store = store_with(&["/1/d/k"]);
    let swap = |value: &str, prev_index| Request {
        prev_value: value.to_owned(),
        prev_index,
        ..put("/1/d/k", "w")
    };
    let exists = |path, exists| Request { prev_exist: Some(exists), ..put(path, "w") };
    for (request, code, cause) in [
        (request(Method::Get, "/1/x/y"), 100, "/1/x"),
        (exists("/1/x", true), 100, "/1/x"),
        (Request { refresh: true, ..put("/1/x", "") }, 100, "/1/x"),
        (swap("x", 1), 101, "[x != v]"),
        (swap("", 9), 101, "[9 != 1]"),
        (Request { method: Method::Delete, ..swap("x", 9) }, 101, "[x != v] [9 != 1]"),
        (put("/1/d", "w"), 102, "/1/d"),
        (exists("/1/d", true), 102, "/1/d"),
        (request(Method::Delete, "/1/d"), 102, "/1/d"),
        (put("/1/d/k/x/y", "w"), 104, "/1/d/k"),
        (exists("/1/d/../d//k/", false), 105, "/1/d/k"),
        (delete_tree("/1"), 107, "/"),
        (Request { dir: true, ..request(Method::Delete, "/1/d") }, 108, "/1/d"),
    ] {
        let error = store.apply(&request, NOW).unwrap_err();
        assert_eq!((error.code as u16, error.cause.as_str(), error.index), (code, cause, 1));
    }
    assert_eq!(store.index(), 1);
    let error = store.get("/1/<", false, NOW).unwrap_err().to_json();
    assert_eq!(
        error,
        r#"{"errorCode":100,"message":"Key not found","cause":"/1/\u003c","index":1}"#
    );
}

#[test]
fn listings_are_sorted_and_leave_out_hidden_nodes() {
    let mut store = store_with(&["/1/b/c", "/1/a", "/1/_h/x", "/1/b/_h"]);
    let mut json = |recursive| store.get("/1", recursive, NOW).unwrap().to_json("/1");
    let expected = |below: &str| {
        let a = r#"{"key":"/a","value":"v","modifiedIndex":2,"createdIndex":2}"#;
        let b = format!(r#"{{"key":"/b","dir":true,{below}"modifiedIndex":1,"createdIndex":1}}"#);
        format!(r#"{{"action":"get","node":{{"dir":true,"nodes":[{a},{b}]}}}}"#)
    };
    assert_eq!(json(false), expected(""));
    let c = r#""nodes":[{"key":"/b/c","value":"v","modifiedIndex":1,"createdIndex":1}],"#;
    assert_eq!(json(true), expected(c));
    assert!(store.get("/1/_h/x", false, NOW).is_ok());
    let hidden = store_with(&["/1/_h"]);
    assert!(hidden.has_data() && !hidden.has_custom_content());
}

#[test]
fn nodes_expire_in_order_at_the_time_of_a_sync() {
    let mut store = Store::new();
    let expiring = |path, seconds| Request { expiration: NOW + seconds * SECOND, ..put(path, "v") };
    apply(&mut store, &Request { dir: true, ..expiring("/1/d", 2) });
    for (path, seconds) in [("/1/d/k", 3), ("/1/first", 1), ("/1/renewed", 1), ("/1/kept", 1)] {
        assert_eq!(apply(&mut store, &expiring(path, seconds)).node.ttl, seconds);
    }
    apply(&mut store, &put("/1/kept", "v"));
    let mut store = Store::load(store.save().as_bytes()).unwrap();
    let mut watcher = store.watch("/1", true, true, 0).unwrap();
    apply(&mut store, &Request { refresh: true, ..expiring("/1/renewed", 9) });
    assert_eq!(store.get("/1/first", false, NOW + 1).unwrap().node.ttl, 1, "rounded up");
    assert_eq!(store.apply(&sync(NOW + 3 * SECOND), 0), Ok(None));
    assert_eq!(received(&mut watcher), ["expire /1/first", "expire /1/d"]);
    let next = store.poll_expiration(&Context::from_waker(Waker::noop()));
    assert_eq!((next, store.index()), (Poll::Ready(NOW + 9 * SECOND), 9));
}

#[test]
fn watchers_receive_the_events_of_their_path() {
    let mut store = store_with(&["/1/d/k"]);
    let mut watch = |path, recursive, stream| store.watch(path, recursive, stream, 0).unwrap();
    let (mut once, mut tree) = (watch("/1/d", true, false), watch("/1", true, true));
    let (mut key, mut hidden) = (watch("/1/d/k", false, true), watch("/1/d/_h", true, true));
    let mut dir = watch("/1/d", false, false);
    for request in [put("/1/d/_h/x", "v"), put("/1/d/x", "v"), delete_tree("/1/d")] {
        apply(&mut store, &request);
    }
    assert_eq!(received(&mut once), ["set /1/d/x", "closed"]);
    assert_eq!(received(&mut tree), ["set /1/d/x", "delete /1/d"]);
    assert_eq!(received(&mut key), ["delete /1/d"]);
    assert_eq!(received(&mut hidden), ["set /1/d/_h/x", "delete /1/d"]);
    assert_eq!(received(&mut dir), ["delete /1/d", "closed"]);
    drop(hidden);
    assert_eq!(store.stats().watchers, 2);
    store.replace(Store::new());
    assert_eq!(received(&mut key), ["closed"]);
}

/// A task that records whether it was woken.
#[derive(Default)]
struct Sleeper(AtomicBool);

impl Wake for Sleeper {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Sleeper {
    /// A task that has polled once, and has found nothing.
    fn after<T>(poll: impl FnOnce(&mut Context<'_>) -> Poll<T>) -> Arc<Self> {
        let sleeper = Arc::new(Self::default());
        let waker = Waker::from(Arc::clone(&sleeper));
        assert!(poll(&mut Context::from_waker(&waker)).is_pending());
        sleeper
    }

    fn is_woken(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

#[test]
fn sleeping_watcher_is_woken_by_a_change_or_a_snapshot() {
    let changes = [
        (Some(put("/1/d/k", "w")), "set /1/d/k"),
        (Some(delete_tree("/1/d")), "delete /1/d"),
        (Some(sync(NOW + SECOND)), "expire /1/d/k"),
        (None, "closed"),
    ];
    for (change, expected) in changes {
        for is_stream in [false, true] {
            let mut store = Store::new();
            apply(&mut store, &Request { expiration: NOW + SECOND, ..put("/1/d/k", "v") });
            let mut watcher = store.watch("/1/d/k", false, is_stream, 0).unwrap();
            let sleeper = Sleeper::after(|context| pin!(watcher.next()).poll(context));
            apply(&mut store, &put("/1/other", "v"));
            assert!(!sleeper.is_woken());

            match &change {
                Some(request) => drop(store.apply(request, NOW).unwrap()),
                None => store.replace(Store::new()),
            }

            assert!(sleeper.is_woken(), "{expected}");
            assert_eq!(received(&mut watcher)[0], expected);
        }
    }
}

#[test]
fn sleeping_expiry_task_is_woken_by_a_ttl_or_a_snapshot() {
    let expiring = Request { expiration: NOW + SECOND, ..put("/1/k", "v") };
    for is_snapshot in [false, true] {
        let mut store = Store::new();
        let sleeper = Sleeper::after(|context| store.poll_expiration(context));
        apply(&mut store, &put("/1/k", "v"));
        assert!(!sleeper.is_woken());

        if is_snapshot {
            let mut received = Store::new();
            apply(&mut received, &expiring);
            store.replace(received);
        } else {
            apply(&mut store, &expiring);
        }

        assert!(sleeper.is_woken(), "by a snapshot: {is_snapshot}");
        let next = store.poll_expiration(&Context::from_waker(Waker::noop()));
        assert_eq!(next, Poll::Ready(NOW + SECOND));
    }
}

#[test]
fn history_keeps_1000_events_and_a_lagging_stream_is_closed() {
    let mut store = Store::new();
    let mut lagging = store.watch("/1", true, true, 0).unwrap();
    for number in 1..=1203 {
        apply(&mut store, &put(&format!("/1/{}", number % 7), "v"));
    }
    assert_eq!(received(&mut lagging)[99..], ["set /1/2", "closed"]);
    let saved = store.save();
    let mut store = Store::load(saved.as_bytes()).unwrap();
    assert!(store.save() == saved);
    let error = store.watch("/1", true, false, 203).err().unwrap();
    assert_eq!(error.cause, "the requested history has been cleared [204/203]");
    assert_eq!(received(&mut store.watch("/1", true, false, 204).unwrap()), ["set /1/1", "closed"]);
    let mut future = store.watch("/1", true, false, 1205).unwrap();
    apply(&mut store, &put("/1/early", "v"));
    apply(&mut store, &put("/1/due", "v"));
    assert_eq!(received(&mut future), ["set /1/due", "closed"]);
}

#[test]
fn deep_tree_needs_no_deep_stack() {
    let path = format!("/1{}", "/d".repeat(v2store::DEPTH_MAX));
    assert_eq!(v2store::check_path(&path).unwrap_err().code, Code::InvalidField);
    assert!(v2store::check_path(&path[2..]).is_ok());
    assert!(v2store::check_path(&"/0123456789".repeat(900)).is_err());
    let work = move || {
        let mut store = Store::load(store_with(&[&path]).save().as_bytes()).unwrap();
        assert!(store.get("/1", true, NOW).unwrap().to_json("").contains(&path));
        apply(&mut store, &delete_tree("/1/d"));
        assert!(!store.has_data());
    };
    std::thread::Builder::new().stack_size(64 << 10).spawn(work).unwrap().join().unwrap();
}

#[test]
fn membership_changes_take_indexes_and_aligning_takes_none() {
    let member = Member { id: MemberId(1), is_learner: true, ..Member::default() };
    let mut store = store_with(&["/1/k"]);
    store.add_member(&member);
    store.update_member(&Member { is_learner: false, ..member.clone() });
    store.remove_member(member.id);
    assert_eq!((store.index(), store.membership().unwrap().removed), (5, vec![member.id]));
    let other = Membership { members: vec![member], ..Membership::default() };
    store.align(&other);
    assert_eq!((store.index(), store.membership().unwrap(), store.has_data()), (5, other, true));
}

#[test]
fn times_in_other_zones_and_invalid_text_from_go_members_are_read() {
    let json = r#"{"Root":{"Children":{"k":{"ExpireTime":"2027-01-15T09:00:00.5+01:00"}}}}"#;
    let event = Store::load(json.as_bytes()).unwrap().get("/k", false, NOW).unwrap();
    assert_eq!(event.node.expiration, Some(NOW + SECOND / 2));
    let (_, request) = Request::decode(b"\x12\x03PUT\x22\x03\xe2\x82a").unwrap();
    assert_eq!(request.unwrap().value, "\u{fffd}\u{fffd}a");
}

#[test]
fn malformed_json_is_an_error() {
    for end in (1..GO_STORE.len()).step_by(97) {
        assert!(Store::load(&GO_STORE.as_bytes()[..end]).is_err(), "cut at {end}");
    }
    for json in [
        "{}x",
        r#"{"Root":{},}"#,
        r#"{"Root":{"Children":{"a":null}}}"#,
        r#"{"Root":{"Children":{"a/b":{}}}}"#,
        r#"{"Root":{"ExpireTime":"soon"}}"#,
        r#"{"CurrentIndex":-1}"#,
    ] {
        assert!(Store::load(json.as_bytes()).is_err(), "{json}");
    }
}

#[test]
fn listings_share_their_values_with_the_store() {
    let mut store = store_with(&["/1/a"]);
    let mut value = || store.get("/1", true, NOW).unwrap().node.nodes[0].value.take().unwrap();
    assert!(Arc::ptr_eq(&value(), &value()));
}

#[test]
fn size_of_a_get_counts_the_listed_nodes_and_their_values() {
    let mut store = store_with(&["/1/small/a"]);
    apply(&mut store, &put("/1/long/a", &"v".repeat(2000)));
    for number in 0..20 {
        apply(&mut store, &put(&format!("/1/wide/{number}"), ""));
    }

    let exceeds = |path, recursive| store.get_exceeds(path, recursive, 1000);
    assert!(exceeds("/1/long/a", false) && exceeds("/1/long", false) && exceeds("/1/wide", false));
    assert!(exceeds("/1", true));
    assert!(!exceeds("/1", false) && !exceeds("/1/small", true) && !exceeds("/1/missing", true));
}

//! Counts traffic through the public interface, on a clock that the tests advance.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use activity::{Activity, Source, StreamMeter};
use env::{Clock, Monotonic, WallTime};
use prost::Message;
use proto::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest, request_op};
use proto::oxetcd::v1::{ActivityDetailsRequest, ActivityRequest, ActivityRow, SelfCheckRequest};
use proto::{mvccpb, raw, v3lockpb};

#[derive(Default)]
struct TestClock(AtomicU64);

impl Clock for TestClock {
    fn now(&self) -> Monotonic {
        Monotonic(self.0.load(Ordering::Relaxed))
    }

    fn wall(&self) -> WallTime {
        WallTime(self.now().0)
    }
}

struct Member {
    clock: Arc<TestClock>,
    activity: Arc<Activity>,
}

impl Member {
    fn new() -> Self {
        let clock = Arc::<TestClock>::default();
        Self { activity: Arc::new(Activity::new(clock.clone())), clock }
    }

    fn client(&self, number: usize, user: &str) -> Source {
        let source = Source::new(&self.activity, &format!("127.0.0.1:{number}"));
        source.identify(user);
        source
    }

    fn advance_millis(&self, millis: u64) {
        self.clock.0.fetch_add(millis * 1_000_000, Ordering::Relaxed);
    }
}

fn put_request(key: &str) -> PutRequest {
    PutRequest { key: key.to_owned().into(), ..PutRequest::default() }
}

fn put(source: &Source, key: &str) {
    source.finish(&mut source.begin(&put_request(key), 100), Some(30));
}

/// The client, user, prefix and requests of a row.
fn summary(row: &ActivityRow) -> String {
    let (prefix, counts) = (String::from_utf8_lossy(&row.prefix), row.counts.unwrap_or_default());
    format!("{}|{}|{prefix}|{}", row.client, row.user, counts.requests)
}

#[test]
fn heavy_client_is_named_with_its_prefix_across_threads_and_seconds() {
    let member = Member::new();
    let heavy = member.client(1, "batch job");
    for second in 0..4 {
        std::thread::scope(|scope| {
            scope
                .spawn(|| (0..500).for_each(|n| put(&heavy, &format!("/app/jobs/{second}-{n}/x"))));
            for light in 100..150 {
                put(&member.client(light, "web"), &format!("/app/web-{light}/state"));
            }
        });
        member.advance_millis(1000);
    }
    let report = member.activity.report(0).activity.unwrap();
    assert_eq!(summary(&report.clients[0]), "127.0.0.1:1|batch job|/app/jobs/|2000");
    assert_eq!(summary(&report.prefixes[0]), "127.0.0.1:1|batch job|/app/jobs/|2000");
    let users: Vec<_> = report.users.iter().map(summary).collect();
    assert_eq!(users, ["|batch job|/app/jobs/|2000", "|web|/app/|200"]);
    assert_eq!((report.clients.len(), report.prefixes.len()), (51, 2));
    assert_eq!((report.total.unwrap().requests, report.window_nanos), (2200, 4_000_000_000));
    assert_eq!(member.activity.report(3).activity.unwrap().clients.len(), 3);
}

#[test]
fn memory_is_bounded_and_heavy_hitters_survive_countless_names() {
    let member = Member::new();
    let (heavy, padding) = (member.client(0, "heavy"), "x".repeat(200));
    let flood = |numbers: std::ops::Range<usize>| {
        for n in numbers {
            let light = member.client(n, &format!("{n}{padding}"));
            let segments = [format!("/{n:090}/"), format!("/{n:085}/a/"), format!("/{n:085}/a/b/")];
            put(&light, &format!("{}{padding}", segments[n % 3]));
            if n % 50 == 0 {
                put(&heavy, "/hot/key");
                member.advance_millis(20);
            }
        }
    };
    let first = allocation_counter::measure(|| flood(1..40_000));
    let second = allocation_counter::measure(|| flood(40_000..80_000));
    assert!(first.bytes_current < 8 << 20, "{first:?}");
    assert!(second.bytes_current < 1 << 20, "{second:?}");
    let report = member.activity.report(0).activity.unwrap();
    for rows in [&report.clients, &report.users, &report.prefixes] {
        assert_eq!((&rows[0].user[..], &rows[0].prefix[..]), ("heavy", &b"/hot/"[..]));
        assert_eq!(rows.len(), 100);
    }
    assert!(report.encoded_len() < 128 << 10);
}

#[test]
fn counting_a_known_client_allocates_nothing() {
    let member = Member::new();
    let (source, request) = (member.client(1, "alice"), put_request("/registry/pods/a/b"));
    let run = |seconds| {
        for _ in 0..10 * seconds {
            source.finish(&mut source.begin(&request, 100), Some(30));
            member.advance_millis(100);
        }
    };
    run(15);
    assert_eq!(allocation_counter::measure(|| run(15)).count_total, 0);
}

#[test]
fn old_traffic_leaves_the_window_but_not_the_totals() {
    let member = Member::new();
    put(&member.client(1, ""), "/old/key");
    member.advance_millis(11_500);
    std::thread::scope(|scope| _ = scope.spawn(|| put(&member.client(2, ""), "/new/key")));
    assert_eq!(member.activity.totals().counts.requests, 2);
    let report = member.activity.report(0).activity.unwrap();
    assert_eq!(report.clients.iter().map(summary).collect::<Vec<_>>(), ["127.0.0.1:2||/new/|1"]);
    assert_eq!(report.window_nanos, 10_500_000_000);
    member.advance_millis(60_000);
    assert_eq!(member.activity.report(0).activity.unwrap().total.unwrap().requests, 0);
    assert_eq!(member.activity.totals().counts.requests, 2);
}

#[test]
fn one_huge_response_outranks_small_requests() {
    let member = Member::new();
    let (lister, writer) = (member.client(1, ""), member.client(2, ""));
    (0..100).for_each(|_| put(&writer, "/small/key"));
    let range = RangeRequest { key: "/large/".into(), ..RangeRequest::default() };
    lister.finish(&mut lister.begin(&range, 20), Some(50 << 20));
    assert_eq!(
        summary(&member.activity.report(0).activity.unwrap().clients[0]),
        "127.0.0.1:1||/large/|1"
    );
}

#[test]
fn slow_requests_are_bounded_and_locks_and_checks_have_no_latency() {
    let member = Member::new();
    let source = member.client(1, "alice");
    let slow = |request: &dyn std::any::Any, method: &str, millis| {
        let mut call = source.begin(request, 10);
        member.advance_millis(millis);
        let took = source.finish(&mut call, None);
        source.record_slow(&call, method, (took, source.waits(&call, took)), None);
    };
    (0..300).for_each(|_| slow(&put_request(&"k".repeat(10_000)), "Put", 1));
    let op = RequestOp { request: Some(request_op::Request::RequestPut(put_request("/t/1"))) };
    slow(&TxnRequest { failure: vec![op], ..TxnRequest::default() }, "Txn", 400);
    slow(&v3lockpb::LockRequest::default(), "Lock", 5000);
    slow(&SelfCheckRequest {}, "SelfCheck", 3000);
    let report = member.activity.report(0).activity.unwrap();
    let (total, slow) = (report.total.unwrap(), &report.slow_requests);
    assert_eq!((total.requests, total.writes, total.timed, total.failed), (303, 301, 301, 303));
    assert_eq!((total.latency_nanos, total.latency_max_nanos), (700_000_000, 400_000_000));
    assert_eq!((slow.len(), &slow[0].key[..], slow[1].key.len()), (100, &b"/t/1"[..], 256));
    assert_eq!((&slow[0].method[..], slow[0].start_unix_nanos), ("Txn", 300_000_000));
    // The last request that was dropped had finished after 201 ms.
    assert_eq!(report.slow_window_nanos, Some(8_499_000_000));
}

#[test]
fn watch_events_are_counted_under_their_keys() {
    let member = Member::new();
    let source = member.client(1, "");
    let mut meter = StreamMeter::new(&source);
    for (key, kind, events) in [("/a/1", 0, 2), ("/a/1", 0, 1), ("/b/1", 1, 1), ("", 0, 0)] {
        let kv = Some(mvccpb::KeyValue { key: key.into(), ..Default::default() });
        let event = mvccpb::Event { r#type: kind, kv, prev_kv: None }.encode_to_vec();
        let events = vec![event.into(); events];
        meter.sent(&raw::WatchResponse { events, ..Default::default() }, 50);
    }
    drop(meter);
    let report = member.activity.report(0).activity.unwrap();
    let counts = report.prefixes.iter().map(|row| (&row.prefix[..], row.counts.unwrap()));
    let counts: Vec<_> = counts.map(|(prefix, it)| (prefix, it.events, it.sent_bytes)).collect();
    assert_eq!(counts, [(&b"/a/"[..], 3, 100), (b"/b/", 1, 50)]);
    assert_eq!(report.total.unwrap().sent_bytes, 200);
}

#[test]
fn watcher_is_the_main_client_only_of_a_prefix_without_other_clients() {
    let member = Member::new();
    let watcher = member.client(1, "");
    let notify = |key: &'static str| {
        let kv = Some(mvccpb::KeyValue { key: key.into(), ..Default::default() });
        let events = vec![mvccpb::Event { kv, ..Default::default() }.encode_to_vec().into(); 16];
        StreamMeter::new(&watcher).sent(&raw::WatchResponse { events, ..Default::default() }, 50);
    };

    // Two writers leave each other no majority. The second thread counts in another shard.
    for writer in [2, 3] {
        put(&member.client(writer, ""), "/written/k");
        notify("/written/k");
    }
    std::thread::scope(|scope| _ = scope.spawn(|| ["/written/k", "/watched/k"].map(notify)));

    let prefixes = member.activity.report(0).activity.unwrap().prefixes;
    let rows = Vec::from_iter(prefixes.iter().map(summary));
    assert_eq!(rows, ["127.0.0.1:2||/written/|2", "127.0.0.1:1||/watched/|0"]);
}

#[test]
fn host_adds_up_more_connections_than_there_are_rows() {
    let member = Member::new();
    for port in 0..3000 {
        put(&member.client(port, "system:job 1"), "/jobs/a");
        member.advance_millis(1);
    }
    for address in ["[::1]:1", "[::1]:2", "@"] {
        put(&Source::new(&member.activity, address), "/other/a");
    }
    let hosts = || Vec::from_iter(member.activity.report(0).hosts.iter().map(summary));
    assert_eq!(hosts(), ["127.0.0.1||/jobs/|3000", "[::1]||/other/|2", "@||/other/|1"]);

    member.advance_millis(20_000);
    put(&member.client(1, ""), "/jobs/a");
    assert_eq!(hosts(), ["127.0.0.1||/jobs/|1"]);
}

#[test]
fn request_for_the_activity_is_counted_only_if_it_fails() {
    let member = Member::new();
    let top = member.client(1, "");
    top.finish(&mut top.begin(&ActivityRequest::default(), 0), Some(30));
    top.finish(&mut top.begin(&ActivityDetailsRequest::default(), 0), Some(30));
    assert_eq!(member.activity.totals().counts.requests, 0);
    top.finish(&mut top.begin(&ActivityRequest::default(), 0), None);
    assert_eq!(member.activity.totals().counts.failed, 1);
}

#[test]
fn prefix_with_a_twentieth_of_the_writes_keeps_its_row_beside_heavier_ones() {
    let member = Member::new();
    let client = member.client(1, "");
    for n in 0..95 {
        let large = put_request(&format!("/registry/large{}/a", n % 10));
        client.finish(&mut client.begin(&large, if n < 10 { 9_000_000 } else { 0 }), Some(30));
    }
    (0..5).for_each(|n| put(&client, &format!("/registry/leases/ns{n}/a")));
    for n in 0..5 {
        let list = RangeRequest { key: format!("/read{n}/").into(), ..RangeRequest::default() };
        client.finish(&mut client.begin(&list, 100), Some(1_000_000));
    }

    let rows = member.activity.report(12).activity.unwrap().prefixes;
    assert_eq!(rows.len(), 12);
    assert_eq!(summary(&rows[11]), "127.0.0.1:1||/registry/leases/|5");
}

#[test]
fn wait_for_a_quota_is_not_blamed_on_the_leader() {
    let member = Member::new();
    member.activity.timeline().set_role(activity::Role::Follower, 0);
    let source = member.client(1, "bob");
    let cause = |waits_for_quota| {
        let start = member.clock.now();
        let mut call = source.begin(&put_request("k"), 1);
        member.advance_millis(500);
        if waits_for_quota {
            source.waited_for_quota(start, member.clock.now());
        }

        let took = source.finish(&mut call, Some(1));
        source.record_slow(&call, "Put", (took, source.waits(&call, took)), Some(1)).unwrap().cause
    };

    assert_eq!(cause(true), "waiting for the quota of its prefix");
    assert_eq!(cause(false), "waiting for a leader");
}

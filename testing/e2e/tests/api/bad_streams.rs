//! Misbehaving streams. Responses match Go etcd's, memory stays bounded if the client does not
//! read, and the same process serves other clients during and after each test.
//!
//! `OXETCD_FLOOD` sets the number of messages in a flood (100000 for the full run).

use e2e::bad_input::streams::{
    Watches, cancel, create, describe, on_key, progress, renewals, watch_cases,
};
use e2e::{Api, Member, count, runtime, server_under_test};
use harness::poll::{self, DEADLINE};
use proto::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, AuthenticateRequest,
    LeaseGrantRequest, LeaseKeepAliveRequest, SnapshotRequest, WatchCreateRequest,
};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The memory that a server may retain after a flood, in KiB.
const MEMORY_MAX: u64 = 192 << 10;

/// The number of messages in a flood.
fn flood() -> u64 {
    count("OXETCD_FLOOD", 5_000)
}

/// Runs `test` against the reference and the server under test, and asserts equal results.
fn both(test: impl AsyncFn(&Member) -> Vec<String>) {
    let reference = harness::reference().unwrap().program("etcd");
    let runtime = runtime();
    let [expected, found] =
        [("streams-real", reference), ("streams", server_under_test())].map(|(name, program)| {
            let member = Member::started(name, program, &[]);
            runtime.block_on(test(&member))
        });
    for (expected, found) in expected.iter().zip(&found) {
        assert_eq!(found, expected);
    }
    assert_eq!(found.len(), expected.len());
}

#[test]
fn unusual_watch_ids_ranges_and_revisions_behave_like_go_etcd() {
    both(async |member| {
        let api = member.api().await;
        let mut watches = Watches::open(&api).await;
        let mut results = Vec::new();
        for (name, request) in watch_cases() {
            for response in watches.responses_to(request).await {
                results.push(format!("{name}: {}", describe(&response)));
            }
        }
        // All watches are still active, and each gets only its own events.
        api.put(b"id", b"v").await.unwrap();
        // Five watches cover the key. Their events may follow the response to a later request.
        let mut events = Vec::new();
        for _ in 0..5 {
            events.push(timeout(DEADLINE, watches.next()).await.unwrap().unwrap());
        }
        events.extend(watches.responses_to(cancel(999)).await);
        let mut events: Vec<String> = events.iter().map(describe).collect();
        // Watches on the same key are notified in any order.
        events.sort_unstable();
        results.extend(events);
        results
    });
}

/// Before 3.5.22, Go etcd treats such a watch as one from the start of history.
#[test]
fn a_watch_with_a_negative_start_revision_is_canceled() {
    let member = Member::started("streams-negative", server_under_test(), &[]);
    runtime().block_on(async {
        let mut watches = Watches::open(&member.api().await).await;
        for start_revision in [-1, i64::MIN] {
            let request = WatchCreateRequest { start_revision, ..on_key("a") };
            let results = watches.responses_to(create(request)).await;
            assert!(
                results
                    .iter()
                    .all(|response| response.canceled && !response.cancel_reason.is_empty())
            );
            assert_eq!(results.len(), 1);
        }
    });
}

#[test]
fn half_closed_streams_behave_like_go_etcd() {
    both(async |member| {
        let api = member.api().await;
        let mut results = Vec::new();
        let mut watches = Watches::open(&api).await;
        assert!(watches.send(create(on_key("key"))).await);
        results.push(describe(&watches.next().await.unwrap()));
        let mut responses = watches.half_close();
        api.put(b"key", b"v").await.unwrap();
        let event = timeout(DEADLINE, responses.message()).await.unwrap().unwrap().unwrap();
        results.push(describe(&event));
        let granted = LeaseGrantRequest { ttl: 1000, id: 77 };
        api.lease.clone().lease_grant(granted).await.unwrap();
        for response in renewals(&api, &[77, 0, -1, i64::MIN, i64::MAX, 77]).await.unwrap() {
            results.push(format!("lease {}: {}", response.id, response.ttl));
        }
        results.push(format!("{:?}", renewals(&api, &[]).await.map_err(|status| status.code())));
        results
    });
}

/// A server under a flood, with its memory usage beforehand.
struct Flooded {
    member: Member,
    before: u64,
}

impl Flooded {
    fn start(name: &str) -> Self {
        let member = Member::started(name, server_under_test(), &["--log-level=warn"]);
        let before = memory(member.server().pid());
        Self { member, before }
    }

    async fn assert_serves(&self) {
        let serve = async {
            let api = self.member.api().await;
            api.put(b"behaves", b"well").await.unwrap();
            let kvs = api.all_at(0).await.unwrap().kvs;
            assert!(kvs.iter().any(|kv| kv.key == "behaves" && kv.value == "well"));
        };
        timeout(DEADLINE, serve).await.expect("others are served");
    }

    /// Asserts that the server still serves and that its memory growth is bounded.
    async fn assert_recovered(&self, what: &str) {
        self.assert_serves().await;
        let after = memory(self.member.server().pid());
        println!("{what}: {} KiB before, {after} KiB after", self.before);
        assert!(after < self.before + MEMORY_MAX, "{what}: {} KiB became {after}", self.before);
    }
}

/// The resident memory of a process in KiB.
fn memory(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

#[test]
fn a_flood_of_watches_uses_bounded_memory() {
    let flooded = Flooded::start("flood-watches");
    runtime().block_on(async {
        let mut watches = Watches::open(&flooded.member.api().await).await;
        for number in 0..flood() {
            assert!(watches.send(create(on_key(&format!("key {}", number % 100)))).await);
            assert!(watches.next().await.unwrap().created);
        }
        flooded.assert_serves().await;
        // One event for many watches.
        flooded.member.api().await.put(b"key 5", b"v").await.unwrap();
        for _ in 0..flood() / 100 {
            assert_eq!(watches.next().await.unwrap().events.len(), 1);
        }
        drop(watches);
        flooded.assert_recovered("watches").await;
    });
}

#[test]
fn watch_churn_uses_bounded_memory() {
    let flooded = Flooded::start("flood-storm");
    runtime().block_on(async {
        let mut watches = Watches::open(&flooded.member.api().await).await;
        for number in 0..flood() as i64 {
            let watch_id = 10 + number;
            let request = WatchCreateRequest { watch_id, ..on_key("stormy") };
            assert!(watches.send(create(request)).await && watches.send(cancel(watch_id)).await);
            let (created, canceled) =
                (watches.next().await.unwrap(), watches.next().await.unwrap());
            assert!(created.created && canceled.canceled && canceled.watch_id == watch_id);
        }
        drop(watches);
        flooded.assert_recovered("storm").await;
    });
}

/// The client reads no responses. The server may close that stream, but nothing else is affected.
#[test]
fn unread_watch_responses_use_bounded_memory() {
    let flooded = Flooded::start("flood-progress");
    runtime().block_on(async {
        for request in [
            progress(),
            create(on_key("key")),
            cancel(999),
            create(WatchCreateRequest { watch_id: 1, ..on_key("refused") }),
        ] {
            let watches = Watches::open(&flooded.member.api().await).await;
            let sending = async {
                for _ in 0..flood() * 10 {
                    if !watches.send(request.clone()).await {
                        break;
                    }
                }
            };
            // Applying backpressure is as acceptable as closing the stream.
            let _ = timeout(Duration::from_secs(3), sending).await;
            flooded.assert_serves().await;
        }
        flooded.assert_recovered("progress").await;
    });
}

#[test]
fn unread_keep_alive_responses_use_bounded_memory() {
    let flooded = Flooded::start("flood-renewals");
    runtime().block_on(async {
        let api = flooded.member.api().await;
        let granted = LeaseGrantRequest { ttl: 1000, id: 77 };
        api.lease.clone().lease_grant(granted).await.unwrap();
        let requests = (0..flood() * 10).map(|_| LeaseKeepAliveRequest { id: 77 });
        let stream = tokio_stream::iter(requests.collect::<Vec<_>>());
        let unread = api.lease.clone().lease_keep_alive(stream).await.unwrap();
        flooded.assert_serves().await;
        let ids = vec![77; flood() as usize];
        let results = renewals(&flooded.member.api().await, &ids).await.unwrap();
        assert!(results.len() == ids.len() && results.iter().all(|response| response.ttl == 1000));
        drop(unread);
        flooded.assert_recovered("renewals").await;
    });
}

#[test]
fn unread_snapshots_use_bounded_memory() {
    let flooded = Flooded::start("flood-snapshots");
    runtime().block_on(async {
        let api = flooded.member.api().await;
        for number in 0..16 {
            api.put(format!("big {number}").as_bytes(), &vec![b'v'; 1 << 20]).await.unwrap();
        }
        let mut unread = Vec::new();
        for _ in 0..50 {
            let api = flooded.member.api().await;
            let snapshot = api.maintenance.clone().snapshot(SnapshotRequest {}).await.unwrap();
            unread.push(snapshot);
        }
        for number in 0..16 {
            api.put(format!("big {number}").as_bytes(), &vec![b'w'; 1 << 20]).await.unwrap();
        }
        flooded.assert_recovered("snapshots").await;
        // A snapshot that is finally read is complete.
        let mut last = unread.pop().unwrap().into_inner();
        let mut received = 0;
        while let Some(part) = last.message().await.unwrap() {
            received += part.blob.len();
        }
        assert!(received > 16 << 20);
    });
}

/// Each password check occupies a core, so a bounded number wait and the rest are rejected. Clients
/// with a token are still served.
#[test]
fn a_flood_of_logins_does_not_block_authenticated_clients() {
    let flooded = Flooded::start("flood-logins");
    runtime().block_on(async {
        let api = flooded.member.api().await;
        let mut auth = api.auth.clone();
        let (name, password) = ("root".to_owned(), "right".to_owned());
        let user = AuthUserAddRequest { name: name.clone(), password, ..<_>::default() };
        auth.user_add(user).await.unwrap();
        let role = AuthUserGrantRoleRequest { user: name, role: "root".to_owned() };
        auth.user_grant_role(role).await.unwrap();
        auth.auth_enable(AuthEnableRequest {}).await.unwrap();
        let login = |password: &str| AuthenticateRequest {
            name: "root".to_owned(),
            password: password.to_owned(),
        };
        let token = auth.authenticate(login("right")).await.unwrap().into_inner().token;
        let authenticated = Api::connect(&flooded.member.endpoint(), Some(token)).await;
        let mut logins = JoinSet::new();
        for _ in 0..2000 {
            let (mut auth, login) = (api.auth.clone(), login("wrong"));
            logins.spawn(async move { auth.authenticate(login).await.unwrap_err() });
        }
        let serve = async {
            for number in 0..20 {
                authenticated.put(format!("key {number}").as_bytes(), b"v").await.unwrap();
            }
        };
        timeout(DEADLINE, serve).await.expect("a client with a token is served");

        let mut is_any_refused = false;
        for _ in 0..900 {
            let status = timeout(DEADLINE, logins.join_next()).await.unwrap().unwrap().unwrap();
            let wrong = "etcdserver: authentication failed, invalid user ID or password";
            let refused = "etcdserver: too many requests";
            assert!([wrong, refused].contains(&status.message()), "{status:?}");
            is_any_refused |= status.message() == refused;
        }
        assert!(is_any_refused, "the server checked every password");

        logins.shutdown().await;
        let again = async || timeout(DEADLINE, auth.authenticate(login("right"))).await.unwrap();
        poll::until_async("a login is possible again", again).await;
        let after = memory(flooded.member.server().pid());
        assert!(after < flooded.before + MEMORY_MAX);
    });
}

//! `--quota-file`: floods, the counted use, reloads, and what operators see.

use std::fs;
use std::path::PathBuf;

use client::Client;
use e2e::gateway_client::{base64, enable_auth, metric, post, root_token};
use futures_util::future::join_all;
use harness::{Cluster, ClusterOptions, Network, poll};
use proto::oxetcd::v1::SpaceRequest;
use serde_json::json;

use super::{connect, diagnose, etcdctl, finding, go, oxetcd, page_with, succeed};

const LIMIT: u64 = 1 << 20;
const VALUE: [u8; 8000] = [b'v'; 8000];
/// The concurrent writers of a flood on each member.
const WRITERS: usize = 4;

fn file(cluster: &Cluster, position: usize) -> PathBuf {
    cluster.folder().join(format!("quotas-{position}.yaml"))
}

/// Starts a cluster whose oxetcd members each have a copy of `quotas`.
fn start(programs: Vec<PathBuf>, quotas: &str, flags: &str) -> Cluster {
    let arguments = vec![e2e::STABLE_LEADER.to_owned()];
    let options = ClusterOptions { programs, arguments, network: Network::Loopback };
    let mut cluster = Cluster::new(&options).unwrap();
    for position in (0..options.programs.len()).filter(|it| options.programs[*it] == oxetcd()) {
        let file = file(&cluster, position);
        fs::write(&file, quotas).unwrap();
        let arguments = &mut cluster.member(position).options.arguments;
        arguments.push(format!("--quota-file={}", file.display()));
        arguments.extend(flags.split_whitespace().map(str::to_owned));
    }
    cluster.start().unwrap();
    cluster
}

/// Team a writes through all clients until each writer was refused 40 times. Team b writes on the
/// same connections, and must not fail.
async fn flood(clients: &[Client], key: fn(usize, usize) -> String) {
    let write = async |writer: usize| {
        let (client, mut refused) = (&clients[writer % clients.len()], 0);
        for number in 0.. {
            if let Err(error) = client.put(key(writer, number), VALUE).await {
                let text = error.to_string();
                let parts = ["ResourceExhausted", "\"/teams/a/\" uses 1,", "of 1,048,576 bytes"];
                assert!(parts.iter().all(|part| text.contains(part)), "{text}");
                refused += 1;
            }
            if number % 8 == 0 {
                client.put(format!("/teams/b/{writer}"), "v").await.unwrap();
            }
            if refused == 40 {
                break;
            }
        }
    };
    join_all((0..WRITERS * clients.len()).map(write)).await;
}

/// Checks the member's counts of both teams against scans, and returns team a's bytes.
async fn counted_bytes(endpoint: &str) -> u64 {
    let client = connect(endpoint).await;
    poll::until_async("a linearizable read", async || client.get("none").await.ok()).await;
    let quotas = poll::until_async("the count", async || {
        client.self_check(endpoint).await.unwrap().quotas.filter(|quotas| !quotas.counting)
    });
    let rows = quotas.await.prefixes;
    assert_eq!(rows.len(), 2, "{rows:?}");
    for row in &rows {
        let request = SpaceRequest { prefix: row.prefix.clone(), ..SpaceRequest::default() };
        let scan = client.space(endpoint, request).await.unwrap().total.unwrap();
        assert_eq!((row.bytes, row.keys), (scan.live_bytes + scan.history_bytes, scan.keys));
    }
    rows.iter().find(|row| row.prefix == "/teams/a/").unwrap().bytes
}

/// Deletes team a's keys and their history.
async fn clear(endpoint: &str) {
    succeed(endpoint, "del --prefix /teams/a/");
    let client = connect(endpoint).await;
    let revision = client.put("compact_rev_key", "").await.unwrap().header.unwrap().revision;
    client.compact_physical(revision).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn flood_is_contained_and_the_counted_use_equals_a_scan() {
    let flags = "--quota-backend-bytes=6000000 --snapshot-count=20 --snapshot-catchup-entries=50";
    let mut cluster = start(vec![oxetcd(); 3], "- {prefix: /teams/*/, bytes: 1Mi}", flags);
    let endpoints = cluster.endpoints();
    let clients = join_all(endpoints.iter().map(|it| connect(it))).await;
    let record = VALUE.len() as u64 + 100;
    let near = |limit| limit - 2 * record..limit + (clients.len() * WRITERS) as u64 * record;
    let new_keys = |writer, number| format!("/teams/a/{writer}-{number}");

    clients[0].put("/teams/a/one", "").await.unwrap();
    flood(&clients, new_keys).await;
    let bytes = counted_bytes(&endpoints[0]).await;
    assert!(near(LIMIT).contains(&bytes), "{bytes}");
    flood(&clients, |_, _| "/teams/a/one".to_owned()).await;
    let bytes = counted_bytes(&endpoints[1]).await;
    assert!(near(LIMIT / 4 * 5).contains(&bytes), "{bytes}");
    assert_eq!(succeed(&endpoints[0], "alarm list"), "");

    // A follower restarts, first with all data, and then so far behind that it needs a snapshot.
    let leads = super::json(&endpoints[2], "endpoint status")[0]["Status"].clone();
    let (follower, other) =
        if leads["leader"] == leads["header"]["member_id"] { (1, 2) } else { (2, 1) };
    cluster.member(follower).kill().unwrap();
    cluster.member(follower).start().unwrap();
    assert_eq!(counted_bytes(&endpoints[follower]).await, bytes);
    assert!(etcdctl(&endpoints[follower], "put /teams/a/new v").err().contains("quota exceeded"));
    cluster.member(follower).terminate().unwrap();
    clear(&endpoints[other]).await;
    poll::until_async("room", async || clients[other].put("/teams/a/one", "").await.ok()).await;
    flood(&clients[other..=other], new_keys).await;
    cluster.member(follower).start().unwrap();
    for endpoint in &endpoints {
        let bytes = counted_bytes(endpoint).await;
        assert!((near(LIMIT).start..=LIMIT).contains(&bytes), "one member overshot: {bytes}");
    }
    assert!(metric(&endpoints[follower], "etcd_network_snapshot_receive_success") > 0.0);
}

#[test]
fn transactions_the_gateway_and_the_rate_are_covered_after_permissions() {
    let quotas = "- {prefix: /t/*/, keys: 1}\n- {prefix: /slow/, writes-per-second: 1}";
    let cluster = start(vec![oxetcd()], quotas, "--enable-ui --bcrypt-cost=4");
    let endpoint = &cluster.endpoints()[0];
    let put = |key: &str| json!({"request_put": {"key": base64(key)}});
    let txn = |ops| post(endpoint, "/v3/kv/txn", &[], &json!({"success": ops}).to_string());
    assert_eq!(txn(vec![put("/t/<b>/1")]).0, 200);
    let (status, body) =
        txn(vec![put("free"), json!({"request_txn": {"success": [put("/t/<b>/2")]}})]);
    let message =
        "etcdserver: quota exceeded: prefix \"/t/<b>/\" uses 1 of 1 keys, and the request adds 1";
    assert_eq!((status, &body["message"]), (429, &json!(message)));
    assert_eq!(succeed(endpoint, "get free"), "");

    poll::until("a put waits", || {
        assert_eq!(txn(vec![put("/slow/0")]).0, 200);
        metric(endpoint, "oxetcd_quota_delayed_total") > 0.0
    });
    assert_eq!(txn((0..128).map(|it| put(&format!("/slow/{it}"))).collect()).0, 200);
    assert!(etcdctl(endpoint, "put /slow/0 v").err().contains("1 writes per second"));
    succeed(endpoint, "del /slow/0");

    let space = succeed(endpoint, "space");
    assert!(space.lines().any(|it| it.starts_with("/t/<b>/") && it.ends_with("100%")), "{space}");
    assert!(space.lines().any(|it| it.starts_with("/slow/") && it.contains(" of 1 ")), "{space}");
    assert_eq!(super::json(endpoint, "space")["quotas"]["prefixes"][0]["keys_max"], 1);
    page_with(endpoint, "/ui/", &["<code>/t/&lt;b&gt;/</code>", "prefix-quota-nearly-used"]);
    assert_eq!(metric(endpoint, r#"oxetcd_quota_used{limit="keys",prefix="/t/*/"}"#), 1.0);
    assert_eq!(metric(endpoint, r#"oxetcd_quota_refused_total{limit="keys"}"#), 1.0);

    succeed(endpoint, "user add guest:pw");
    enable_auth(endpoint, "pw");
    assert!(
        etcdctl(endpoint, "--user=guest:pw put /t/<b>/2 v").err().contains("permission denied")
    );
    assert!(etcdctl(endpoint, "--user=root:pw put /t/<b>/2 v").err().contains("quota exceeded"));

    let login = format!("Authorization: {}", root_token(endpoint, "pw"));
    let lock = json!({"name": base64("/t/<b>/lock")}).to_string();
    let (status, body) = post(endpoint, "/v3/lock/lock", &[&login], &lock);
    assert_eq!((status, &body["message"]), (429, &json!(message)));
}

#[test]
fn doctor_follows_reloads_and_a_bad_file_stops_only_a_start() {
    let mut cluster = start(vec![oxetcd(), go()], "- {prefix: /a/, keys: 1}", "");
    let (endpoints, file) = (cluster.endpoints(), file(&cluster, 0));
    let endpoint = &endpoints[0];
    succeed(&endpoints[1], "put /a/1 v");
    succeed(endpoint, &format!("put /registry/pods/1 {}", "v".repeat(900)));
    let (_, report) = diagnose(endpoint, "", &["quotas-differ", "prefix-quota-nearly-used"]);
    assert!(finding(&report, "quotas-differ").contains("cannot enforce"), "{report}");

    fs::write(&file, "\u{feff}- {prefix: /registry/*/, bytes: 1 kB}\r\n").unwrap();
    let expected = ["quota-on-leases", "quota-without-compaction", "prefix-quota-nearly-used"];
    diagnose(endpoint, "", &expected);
    succeed(endpoint, "put /a/2 v");

    fs::write(&file, "\n- {prefix: /a/, bytes: lots}").unwrap();
    let (_, report) = diagnose(endpoint, "", &["quota-file-invalid"]);
    assert!(finding(&report, "quota-file-invalid").contains("line 2: bytes is"), "{report}");
    assert!(etcdctl(endpoint, "put /registry/pods/2 v").err().contains("of 1,000 bytes"));
    let member = cluster.member(0);
    member.kill().unwrap();
    assert!(member.start().is_err());
    let log = fs::read_to_string(&member.options.log).unwrap();
    assert!(log.lines().last().unwrap().contains("line 2: bytes is"), "{log}");
}

#[tokio::test]
async fn refusal_blames_history_only_if_a_compaction_makes_room() {
    for (flags, when) in [
        ("", "stay until a client compacts them"),
        ("--auto-compaction-retention=3h", "auto-compaction frees within about 4 h"),
        (
            "--auto-compaction-mode=revision --auto-compaction-retention=1000",
            "within 5 min once the store has 1,000 newer revisions",
        ),
    ] {
        let cluster = start(vec![oxetcd()], "- {prefix: /teams/*/, bytes: 100Ki}", flags);
        let endpoint = &cluster.endpoints()[0];
        let client = connect(endpoint).await;
        let refusal = async |key: fn(usize) -> String| {
            for number in 0..100 {
                if let Err(error) = client.put(key(number), VALUE).await {
                    return error.to_string();
                }
            }
            panic!("no put was refused");
        };
        let new_keys = |number| format!("/teams/a/{number}");
        let live = refusal(new_keys).await;
        assert!(live.contains("quota exceeded") && !live.contains("the cause"), "{live}");
        succeed(endpoint, "del --prefix /teams/a/");
        for text in [refusal(new_keys).await, refusal(|_| "/teams/b/one".to_owned()).await] {
            assert!(text.contains("the cause is history") && text.contains(when), "{text}");
        }
        clear(endpoint).await;
        for key in ["/teams/a/0", "/teams/b/one"] {
            poll::until_async("room", async || client.put(key, VALUE).await.ok()).await;
        }
    }
}

#[tokio::test]
async fn leaked_leases_have_their_share_and_their_client() {
    let flags = "--quota-backend-bytes=1048576 --bcrypt-cost=4";
    let cluster = start(vec![oxetcd()], "- {prefix: /teams/*/, bytes: 100Ki}", flags);
    let (endpoint, root) = (&cluster.endpoints()[0], "--user=root:pw");
    succeed(endpoint, "user add team:pw");
    enable_auth(endpoint, "pw");
    let log_in = async |user: &str| {
        Client::connect([endpoint.clone()])
            .options(e2e::dial_options())
            .user(user, "pw")
            .await
            .unwrap()
    };
    let (admin, team) = (log_in("root").await, log_in("team").await);
    admin.put("k", "v").lease(admin.lease_grant(3600).await.unwrap().id).await.unwrap();
    admin.lease_grant(3600).await.unwrap();
    assert!(!etcdctl(endpoint, &format!("doctor {root}")).out().contains("lease-leak"));
    for _ in 0..20 {
        join_all((0..100).map(async |_| team.lease_grant(86_400).await.unwrap())).await;
    }

    let space = succeed(endpoint, &format!("space {root}"));
    assert!(space.contains("kB  2,002 leases, 2,001 without keys"), "{space}");
    let leases = &super::json(endpoint, &format!("space {root}"))["contents"]["leases"];
    assert!((70_000..80_000).contains(&leases["bytes"].as_u64().unwrap()), "{leases}");
    let (_, report) = diagnose(endpoint, root, &["lease-leak"]);
    let evidence = super::named(&report, "lease-leak")["evidence"].to_string();
    let parts = ["user team from 127.", "at least 2,000 of them", "a TTL of 24 h"];
    assert!(parts.iter().all(|part| evidence.contains(part)), "{evidence}");
    assert!(!evidence.contains("root"), "{evidence}");
}

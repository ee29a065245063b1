//! The Inspect service and `--auto-defrag`.

use client::messages::inspect::event::Kind;
use client::messages::inspect::{ReportResponse, SpaceRequest};
use client::{Client, Keys};
use e2e::clusters::started;
use harness::poll;

use super::{go, oxetcd};

/// The first report of a member that meets the condition.
async fn report_when(
    client: &Client,
    endpoint: &str,
    condition: impl Fn(&ReportResponse) -> bool,
) -> ReportResponse {
    poll::until_async("the report meets the condition", async || {
        let report = client.report(endpoint).await.unwrap();
        if condition(&report) { Ok(report) } else { Err(report) }
    })
    .await
}

fn events(report: &ReportResponse, kind: Kind) -> Vec<&str> {
    let events = report.events.iter().filter(|event| event.kind() == kind);
    events.map(|event| event.text.as_str()).collect()
}

#[tokio::test]
async fn space_tells_live_history_and_free_bytes_apart() {
    let cluster = started(vec![oxetcd()], &[]);
    let client = e2e::connect(cluster.endpoints()).await;
    let endpoint = &cluster.endpoints()[0];
    let mut revision = 0;
    for key in ["small/1"].into_iter().chain(["big/1"; 10]) {
        revision = client.put(key, vec![0; 100_000]).await.unwrap().header.unwrap().revision;
    }
    let space = client.space(endpoint, SpaceRequest::default()).await.unwrap();
    let total = space.total.unwrap();
    assert_eq!((total.live_bytes / 100_000, total.history_bytes / 100_000), (2, 9));
    assert!(space.db_size >= total.live_bytes + total.history_bytes + space.free_bytes);
    assert_eq!(space.prefixes[0].prefix, "big/");

    client.compact_physical(revision).await.unwrap();
    client.defragment(endpoint).await.unwrap();
    let after = client.space(endpoint, SpaceRequest::default()).await.unwrap();
    assert_eq!((after.total.unwrap().history_bytes, after.compact_revision), (0, revision));

    let report = client.report(endpoint).await.unwrap();
    assert_eq!(events(&report, Kind::Compaction), ["compacted to revision 12"]);
    assert_eq!(events(&report, Kind::Defragmentation).len(), 1);
    assert!(report.wal_fsync.unwrap().count >= 11);
    assert_eq!((report.leader_changes, report.keys, report.listeners.len()), (0, 2, 2));
    assert!(report.listeners.iter().all(|listener| listener.loopback && !listener.tls));

    let request = SpaceRequest { prefix: vec![0; 20_000].into(), ..SpaceRequest::default() };
    let error = client.space(endpoint, request).await.unwrap_err();
    assert!(error.to_string().contains("the prefix is longer than 16384 bytes"), "{error}");
}

#[tokio::test]
async fn report_describes_a_go_peer_and_needs_no_leader() {
    let programs = vec![oxetcd(), go()];
    let mut cluster = started(programs, &[]);
    let client = e2e::connect(cluster.endpoints()).await;
    let endpoints = cluster.endpoints();
    assert!(client.report(&endpoints[1]).await.unwrap_err().is_unimplemented());

    let own = client.status(&endpoints[0]).await.unwrap().header.unwrap().member_id;
    client.move_leader(own).await.unwrap();
    let report = report_when(&client, &endpoints[0], |report| {
        let peer = &report.peers[0];
        peer.round_trip_us.is_some() && peer.match_index > Some(0) && !peer.version.is_empty()
    });
    assert!(report.await.peers[0].version.starts_with("3.5."));

    cluster.member(1).kill().unwrap();
    let is_alone = |report: &ReportResponse| {
        !report.peers[0].connected && events(report, Kind::Election)[0] == "lost the leader"
    };
    assert_eq!(report_when(&client, &endpoints[0], is_alone).await.status.unwrap().leader, 0);
    client.space(&endpoints[0], SpaceRequest::default()).await.unwrap();
}

/// Each round writes half of the quota. The next one waits for auto-compaction, as any load must
/// whose retention period fits into the quota.
#[tokio::test]
async fn churn_of_ten_times_the_quota_raises_no_alarm() {
    const QUOTA: usize = 4 << 20;
    let quota = format!("--quota-backend-bytes={QUOTA}");
    let flags = [&quota, "--auto-defrag", "--auto-compaction-retention=200ms"];
    let cluster = started(vec![oxetcd(); 3], &flags);
    let client = e2e::connect(cluster.endpoints()).await;
    let in_use = |report: &ReportResponse| report.status.as_ref().unwrap().db_size_in_use as usize;
    for round in 0..20 {
        for number in 0..32 {
            client.put(format!("churn/{round}/{number}"), vec![0; QUOTA / 64]).await.unwrap();
        }
        let revision = client.delete(Keys::all()).await.unwrap().header.unwrap().revision;
        for endpoint in cluster.endpoints() {
            let is_compacted =
                |it: &ReportResponse| it.compact_revision == revision && in_use(it) < QUOTA / 8;
            report_when(&client, &endpoint, is_compacted).await;
        }
    }
    for endpoint in cluster.endpoints() {
        let has_shrunk = |report: &ReportResponse| {
            let size = report.status.as_ref().unwrap().db_size as usize;
            size < QUOTA / 4 && !events(report, Kind::Defragmentation).is_empty()
        };
        let report = report_when(&client, &endpoint, has_shrunk).await;
        assert!(events(&report, Kind::Alarm).is_empty(), "{:#?}", report.events);
    }
}

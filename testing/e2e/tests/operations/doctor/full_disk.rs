//! Members with default flags on small volumes, which are written to until they refuse.

use client::EtcdError;
use e2e::clusters::{stopped, wait_for_leader};
use e2e::{Api, SmallDisk, runtime};
use harness::{Cluster, poll};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, RangeRequest, RequestOp, TxnRequest};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::{
    diagnose, diagnose_texts, etcdctl, etcdctl_may_time_out, finding, follow, go, json, named,
    oxetcd, succeed,
};

pub(super) const MB: usize = 1 << 20;

/// Puts a member's `directory`, or its whole data directory, on a new volume.
pub(super) fn confine(
    cluster: &mut Cluster,
    position: usize,
    directory: Option<PathBuf>,
    size: u32,
) -> SmallDisk {
    let script = cluster.folder().join(format!("etcd-{position}"));
    let options = &mut cluster.member(position).options;
    let disk = SmallDisk::mount(directory.as_ref().unwrap_or(&options.data_dir), size);
    options.program = disk.program(&options.program, &script);
    disk
}

fn key(round: &str, number: usize) -> String {
    format!("/{round}/{number:06}")
}

/// Puts values of `bytes` from `writers` clients at each endpoint, until `total` bytes are written
/// or the cluster is out of space. No put may fail otherwise. Returns the number of values.
pub(super) fn fill(
    endpoints: &[String],
    round: &'static str,
    writers: usize,
    bytes: usize,
    total: usize,
) -> usize {
    let (next, value) = (Arc::new(AtomicUsize::new(0)), Arc::new(vec![b'v'; bytes]));
    runtime().block_on(async {
        let mut tasks = tokio::task::JoinSet::new();
        for endpoint in endpoints {
            let api = Arc::new(Api::connect(endpoint, None).await);
            for _ in 0..writers {
                let (api, next, value) = (Arc::clone(&api), Arc::clone(&next), Arc::clone(&value));
                tasks.spawn(async move {
                    let mut written = 0;
                    loop {
                        let number = next.fetch_add(1, Ordering::Relaxed);
                        if number >= total / bytes {
                            return written;
                        }
                        match api.put(key(round, number).as_bytes(), &value).await {
                            Ok(_) => written += 1,
                            Err(error) if error.message() == EtcdError::NoSpace.text() => {
                                return written;
                            }
                            // A busy machine: the put was not proposed, or may still be applied.
                            Err(error) if error.message() == EtcdError::TooManyRequests.text() => {}
                            Err(error) if error.message().contains("timed out") => {}
                            Err(error) => panic!("put {number}: {error:?}"),
                        }
                    }
                });
            }
        }
        tasks.join_all().await.into_iter().sum()
    })
}

/// Deletes every `nth` of the first `count` keys of a round.
fn delete_every(endpoint: &str, round: &str, nth: usize, count: usize) {
    let delete = |number| {
        let request = DeleteRangeRequest { key: key(round, number).into(), ..Default::default() };
        RequestOp { request: Some(Request::RequestDeleteRange(request)) }
    };
    let deletes: Vec<RequestOp> = (0..count).step_by(nth).map(delete).collect();
    runtime().block_on(async {
        let mut api = Api::connect(endpoint, None).await;
        for batch in deletes.chunks(128) {
            api.kv.txn(TxnRequest { success: batch.to_vec(), ..Default::default() }).await.unwrap();
        }
    });
}

pub(super) fn count(endpoint: &str) -> usize {
    let request = RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        count_only: true,
        ..Default::default()
    };
    let response =
        runtime().block_on(async { Api::connect(endpoint, None).await.kv.range(request).await });
    response.unwrap().get_ref().count as usize
}

pub(super) fn has_alarm(endpoint: &str) -> bool {
    succeed(endpoint, "alarm list").contains("NOSPACE")
}

fn leader(cluster: &Cluster) -> usize {
    runtime().block_on(wait_for_leader(cluster))
}

pub(super) fn lead_from_first(cluster: &Cluster) {
    let endpoints = cluster.endpoints();
    let status = json(&endpoints[0], "endpoint status");
    let id = status[0]["Status"]["header"]["member_id"].as_u64().unwrap();
    succeed(&endpoints[leader(cluster)], &format!("move-leader {id:x}"));
}

pub(super) fn log(cluster: &Cluster, position: usize) -> String {
    cluster.members()[position].server().unwrap().log()
}

#[test]
#[ignore = "needs root"]
fn sole_member_on_512_mb_raises_the_alarm_and_recovers() {
    let mut cluster = stopped(vec![oxetcd()], &[]);
    let _disk = confine(&mut cluster, 0, None, 512);
    cluster.start().unwrap();
    let endpoints = cluster.endpoints();
    let endpoint = &endpoints[0];
    let written = fill(&endpoints, "a", 300, MB / 2, 1000 * MB);
    assert!((800..1024).contains(&written), "{written} values of 512 KiB");
    poll::until("the alarm is active", || has_alarm(endpoint));

    cluster.member(0).kill().unwrap();
    cluster.start().unwrap();
    let kept = count(endpoint);
    assert!(kept >= written, "{kept} of {written}");
    assert_eq!(succeed(endpoint, "get /a/000001 --print-value-only").len(), MB / 2 + 1);
    assert!(etcdctl(endpoint, "put a 1").err().contains("database space exceeded"));
    let (_, report) = diagnose(endpoint, "", &["alarm-nospace", "disk-nearly-full"]);
    assert!(finding(&report, "alarm-nospace").contains("Delete keys"), "{report}");
    assert!(succeed(endpoint, "space").contains("Delete keys"));

    // The rest is too large for a copy.
    delete_every(endpoint, "a", 4, written);
    let left = count(endpoint);
    follow(named(&report, "alarm-nospace"));
    assert!(!has_alarm(endpoint) && count(endpoint) == left);
    assert_eq!(fill(&endpoints, "b", 8, MB, 64 * MB), 64);

    succeed(endpoint, "del --prefix /a/");
    let reclaimed = json(endpoint, "space reclaim");
    assert!(reclaimed["members"][0]["size"].as_u64() < Some(70 << 20), "{reclaimed}");
    assert_eq!(count(endpoint), 64);
}

/// Deleting a third of the keys empties no page.
#[test]
#[ignore = "needs root"]
fn reclaim_fails_until_scattered_small_keys_are_deleted() {
    let mut cluster = stopped(vec![oxetcd()], &[]);
    let _disk = confine(&mut cluster, 0, None, 24);
    let wal = format!("--wal-dir={}/wal", cluster.folder().display());
    cluster.member(0).options.arguments.push(wal);
    cluster.start().unwrap();
    let endpoints = cluster.endpoints();
    let endpoint = &endpoints[0];
    let written = fill(&endpoints, "a", 200, 1200, 100 * MB);
    let refused = etcdctl(endpoint, "space reclaim");
    assert!(refused.code == 1 && refused.err().contains("still nearly full"), "{refused:?}");
    assert!(has_alarm(endpoint));

    delete_every(endpoint, "a", 3, written);
    let left = count(endpoint);
    let done = succeed(endpoint, "space reclaim");
    assert!(done.contains("Released the free pages"), "{done}");
    let (_, gain) = done.split_once("Its file system gained ").expect(&done);
    let (megabytes, _) = gain.split_once(" MB, and has").expect(&done);
    assert!((3.0..12.0).contains(&megabytes.parse::<f64>().unwrap()), "{done}");
    cluster.member(0).kill().unwrap();
    cluster.start().unwrap();
    assert_eq!(count(endpoint), left);
    assert_eq!(fill(&endpoints, "b", 8, MB / 8, 3 * MB), 24);
}

#[test]
#[ignore = "needs root"]
fn small_wal_volume_is_trimmed_and_refuses_nothing() {
    let mut cluster = stopped(vec![oxetcd()], &[]);
    let wal = cluster.folder().join("wal");
    cluster.member(0).options.arguments.push(format!("--wal-dir={}", wal.display()));
    let _disk = confine(&mut cluster, 0, Some(wal), 40);
    cluster.start().unwrap();
    let endpoints = cluster.endpoints();
    assert_eq!(fill(&endpoints, "a", 16, MB, 100 * MB), 100);
    cluster.member(0).kill().unwrap();
    cluster.start().unwrap();
    assert!(count(&endpoints[0]) == 100 && !has_alarm(&endpoints[0]));
}

/// Fills a cluster with volumes of these sizes, led by the first member, and reclaims it. Clients
/// use the first `serving` members.
fn majority_raises_the_alarm_and_recovers(sizes: [u32; 3], serving: usize) {
    let mut cluster = stopped(vec![oxetcd(); 3], &[]);
    let _disks = [0, 1, 2].map(|position| confine(&mut cluster, position, None, sizes[position]));
    cluster.start().unwrap();
    let mut endpoints = cluster.endpoints();
    endpoints.truncate(serving);
    lead_from_first(&cluster);
    let written = fill(&endpoints, "a", 150 / serving, MB / 4, 1000 * MB);
    assert!(written > 4 * 90, "{written} values of 256 KiB");
    for endpoint in &endpoints {
        poll::until("the alarm is active", || has_alarm(endpoint));
        assert!(count(endpoint) >= written);
    }
    delete_every(&endpoints[0], "a", 3, written);
    assert_eq!(json(&endpoints[0], "space reclaim")["disarmed"], true);
    assert_eq!(fill(&endpoints, "b", 4, MB / 4, 10 * MB), 40);
    assert!(!has_alarm(&endpoints[0]));
}

#[test]
#[ignore = "needs root"]
fn members_that_fill_together_all_stay_up() {
    majority_raises_the_alarm_and_recovers([128, 128, 128], 3);
}

#[test]
#[ignore = "needs root"]
fn followers_raise_the_alarm_while_the_leader_has_room() {
    majority_raises_the_alarm_and_recovers([600, 128, 40], 1);
}

/// The free space of the Go member is unknown.
#[test]
#[ignore = "needs root"]
fn leader_on_a_small_volume_leaves_the_writes_to_the_others() {
    let mut cluster = stopped(vec![oxetcd(), oxetcd(), go()], &[]);
    let disk = confine(&mut cluster, 0, None, 40);
    cluster.start().unwrap();
    let endpoints = cluster.endpoints();
    let (small, large) = (&endpoints[0], &endpoints[1..]);
    lead_from_first(&cluster);

    let written = fill(large, "a", 2, MB / 4, 50 * MB);
    assert!(written > 190 && !has_alarm(&large[0]), "{written}");
    assert_ne!(leader(&cluster), 0);
    poll::until("the member pauses", || log(&cluster, 0).contains("stores no entries"));
    let text = log(&cluster, 0);
    assert!(text.contains("not raising NOSPACE") && text.contains("transferring the leadership"));
    poll::until("it sends its clients away", || {
        etcdctl_may_time_out(small, "get a --consistency=s").err().contains("use another one")
    });
    poll::until("/health names the cause", || {
        let health = harness::http_get_at(small.parse().unwrap(), "/health").ok()?;
        health.body.contains("disk full").then_some(())
    });
    diagnose_texts(&large[0], "", &[("disk-nearly-full", "stores no more entries")]);
    assert!(succeed(&large[0], "space reclaim").contains("Enlarge the volume"));

    disk.resize(200);
    poll::until("the member catches up", || etcdctl(small, "put a 1").code == 0);
    assert_eq!(count(small), count(&large[0]));
}

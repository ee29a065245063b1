//! Each of a member's background jobs panics once. It then either stops the member, or is reported
//! and runs again.

use std::sync::Arc;
use std::time::Duration;

use env::RealClock;
use harness::poll::until_async;
use node::{Job, Member, Node, Options, Retention};
use proto::oxetcd::v1::ResyncRequest;
use proto::self_check::Subject;

use crate::support::cluster::{Cluster, url};
use crate::support::stall::StallingDisk;
use crate::support::wire::Wire;
use crate::support::{self, Folder, get_here, soon};

const STOPPING: &[&str] = &[
    "auto-compaction",
    "auto-defrag",
    "claims",
    "cluster-version",
    "decisions",
    "digest-comparison",
    "directory-check",
    "downgrade-check",
    "duplicates",
    "first-election",
    "hash-comparison",
    "history-check",
    "lease-clock",
    "lease-expiry",
    "lease-handover",
    "page-release",
    "proposal-timeouts",
    "publish",
    "purge",
    "samples",
    "token-expiry",
    "v2-expiry",
    "wal-trim",
    "watch-expiry",
    "watch-progress",
];

/// The jobs that restart, and run without a request.
const RESTARTING: [&str; 8] = [
    "compaction-check",
    "compaction-hash",
    "corruption-check",
    "database-scrub",
    "disk-measurement",
    "index-file",
    "revision-times",
    "wal-scrub",
];

/// The jobs that run again at the next request. Each has a test of its own.
const REQUESTED: [&str; 4] = ["defrag", "resync-request", "wal-preallocation", "wal-read"];

/// Opens a member that has all jobs. On a runtime with one thread, none has been polled yet.
async fn open(folder: &Folder) -> Member {
    let interval = Duration::from_millis(100);
    let mut options = Options {
        auto_defrag: true,
        retention: Retention::Revisions(1000),
        scrub_interval: interval,
        watch_progress_interval: interval,
        downgrade_check: Some(interval),
        segment_bytes: 1 << 20,
        ..support::options(&folder.0)
    };
    options.checks.period = Some(interval);
    options.checks.compaction = Some(interval);

    let disk = Arc::new(StallingDisk::default());
    let clock = Arc::new(RealClock::new());
    let network = Arc::<Wire>::default().endpoint("http://127.0.0.1:2380");
    let registry = telemetry::Registry::new();
    Box::pin(node::open(disk, clock, &network, &registry, &options)).await.unwrap()
}

fn job(node: &Node, name: &str) -> Job {
    node.jobs().all().into_iter().find(|job| job.spec().name == name).unwrap()
}

/// Asserts that the member runs, and reports one panic of the job to `etcdctl doctor`.
async fn assert_reported(node: &Node, name: &str) {
    let reasons = node.inspection().self_check().await.reasons;
    let text = format!("had a panic in its job {name} ");
    let reason = reasons.iter().find(|reason| reason.text.starts_with(&text));
    assert_eq!(reason.map(|it| &*it.subject), Some(Subject::Job.name()), "{name}: {reasons:?}");
    assert_eq!(node.failure(), None);
}

#[tokio::test]
async fn every_job_has_a_test() {
    let folder = Folder::new("job-list");
    let member = open(&folder).await;
    let names = Vec::from_iter(member.node().jobs().all().iter().map(|job| job.spec().name));

    let mut tested = [STOPPING, &RESTARTING, &REQUESTED].concat();
    tested.sort_unstable();
    assert_eq!(names, tested);
}

#[tokio::test]
async fn panic_in_a_vital_job_stops_the_member() {
    for &name in STOPPING {
        let folder = Folder::new(&format!("job-{name}"));
        let member = open(&folder).await;
        job(member.node(), name).inject_panic();

        let failure = soon(name, member.node().failed()).await.to_string();
        assert_eq!(failure, format!("the job {name} panicked: injected by a test"));
    }
}

#[tokio::test]
async fn other_jobs_restart_and_every_periodic_job_succeeds() {
    let folder = Folder::new("job-restarts");
    let member = open(&folder).await;
    let node = member.node();
    for name in RESTARTING {
        job(node, name).inject_panic();
    }

    for name in RESTARTING {
        until_async(name, async || job(node, name).status().panics == 1).await;
        assert_reported(node, name).await;
    }
    for job in node.jobs().all().iter().filter(|job| job.spec().is_periodic) {
        until_async(job.spec().name, async || job.status().last_success.is_some()).await;
    }

    // This job records no success, so show that it runs by a second panic.
    let hashing = job(node, "compaction-hash");
    hashing.inject_panic();
    until_async("the job has restarted", async || hashing.status().panics == 2).await;
    support::put(node, "k", "v").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn defrag_that_panics_returns_an_error_and_the_next_one_works() {
    let cluster = Cluster::with_fixed_leader("job-defrag", 1, |_| {}).await;
    let node = cluster.node(1);
    job(node, "defrag").inject_panic();

    let error = node.maintenance().defragment().await.unwrap_err();
    assert_eq!(error.message, "the defragmentation panicked: injected by a test");
    assert_reported(node, "defrag").await;

    node.maintenance().defragment().await.unwrap();
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn resync_request_that_panics_is_refused() {
    let cluster = Cluster::with_fixed_leader("job-resync", 3, |_| {}).await;
    cluster.put(2, "k", "v").await;
    let node = cluster.node(2);
    let request =
        ResyncRequest { member: node.member_id().get(), from: cluster.node(1).member_id().get() };
    job(node, "resync-request").inject_panic();

    until_async("the request is recorded", async || {
        let error = node.agreement().resync(request).await.unwrap_err();
        error.message.ends_with("panicked: injected by a test").then_some(()).ok_or(error)
    })
    .await;
    assert_reported(node, "resync-request").await;
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn wal_preallocates_again_after_a_panic() {
    let small_segments = |options: &mut Options| options.segment_bytes = 64 << 10;
    let cluster = Cluster::with_fixed_leader("job-preallocation", 1, small_segments).await;
    let preallocation = job(cluster.node(1), "wal-preallocation");
    let value = "v".repeat(32 << 10);

    for panics in [1, 2] {
        preallocation.inject_panic();
        until_async("a segment is preallocated", async || {
            cluster.put(1, "k", &value).await;
            preallocation.status().panics == panics
        })
        .await;
    }
    assert_eq!(cluster.node(1).failure(), None);
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_catches_up_after_a_read_of_the_wal_has_panicked() {
    let cluster = Cluster::with_fixed_leader("job-wal-read", 3, |options| {
        options.limits.raft_log_bytes = 16 << 10;
        options.snapshot_count = 10_000;
    })
    .await;
    cluster.put(3, "first", "v").await;
    cluster.wire.starve(&url(3));
    for _ in 0..20 {
        cluster.put(1, "large", &"v".repeat(8 << 10)).await;
    }
    cluster.put(1, "last", "v").await;

    let read = job(cluster.node(1), "wal-read");
    read.inject_panic();
    cluster.wire.restore();
    until_async("the follower has caught up", async || get_here(cluster.node(3), "last")).await;
    assert_reported(cluster.node(1), "wal-read").await;
    assert_eq!(cluster.wire.snapshots(), 0);
    cluster.stop_all();
}

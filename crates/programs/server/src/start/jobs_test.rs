//! Each job that a server adds to its member panics once, is reported, and runs again. The member's
//! own jobs are tested in `node`, and those of the log in `exporters`.

use harness::poll::until_async;
use harness::{Folder, Port, http_get};
use node::{Job, JobSpec, Node};
use offline::origin::Origin;
use proto::etcdserverpb::{PutRequest, RangeRequest, SnapshotRequest};
use proto::oxetcd::v1::{BackupNowRequest, SelfCheckRequest};
use service::{Caller, Service};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::*;
use crate::backup::unrestored::Unrestored;
use crate::start::joining::promote;

/// A sole member with every optional job.
struct Fixture {
    instance: Instance,
    config: Config,
    /// For clients, peers and metrics.
    ports: [Port; 3],
    folder: Folder,
}

impl Fixture {
    async fn start() -> Self {
        let folder = Folder::new("jobs").unwrap();
        let ports = [(); 3].map(|()| Port::take().unwrap());
        let [client, peer, metrics] = ports.each_ref().map(Port::url);
        let path = folder.path().display();
        std::fs::write(folder.path().join("quotas"), "[]").unwrap();
        std::fs::create_dir(folder.path().join("backup")).unwrap();
        let config = config::from_flags([
            format!("--data-dir={path}/data"),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=default={peer}"),
            format!("--listen-metrics-urls={metrics}"),
            format!("--quota-file={path}/quotas"),
            format!("--audit-log={path}/audit"),
            format!("--backup-url=file://{path}/backup"),
            "--backup-log-interval=1s".to_owned(),
            "--unsafe-no-fsync".to_owned(),
        ])
        .unwrap();

        let environment = Environment::default();
        let repair_began = Arc::default();
        let peer_wait = Arc::default();
        let runtime = tokio::runtime::Handle::current();
        let start = Instance::start(&config, &environment, &runtime, &repair_began, &peer_wait);
        let instance = Box::pin(start).await.unwrap();
        until_async("the member is ready", async || instance.ready.initialized()).await;
        Self { instance, config, ports, folder }
    }

    fn node(&self) -> &Node {
        self.instance.member.node()
    }

    fn job(&self, name: &str) -> Job {
        self.node().jobs().all().into_iter().find(|job| job.spec().name == name).unwrap()
    }

    /// Waits until the self-check, which `etcdctl doctor` reads, reports a panic of the job.
    async fn wait_for_report(&self, name: &str) {
        let text = format!("had a panic in its job {name} ");
        until_async(&text, async || {
            let caller = Caller::default();
            let check = self.instance.api.self_check(&caller, SelfCheckRequest {}).await.unwrap();
            check.reasons.iter().any(|reason| reason.text.starts_with(&text))
        })
        .await;
        assert_eq!(self.node().failure(), None);
    }

    async fn get(&self, port: usize, path: &'static str) -> String {
        let port = self.ports[port].number();
        let reply = tokio::task::spawn_blocking(move || http_get(port, path)).await.unwrap();
        reply.map(|reply| reply.body).unwrap_or_default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn periodic_jobs_succeed_again_after_a_panic() {
    const JOBS: [&str; 6] =
        ["audit-log", "backup-round", "backup-samples", "quota-count", "quota-file", "tls-reload"];
    let fixture = Fixture::start().await;
    for name in JOBS {
        fixture.job(name).inject_panic();
    }

    for name in JOBS {
        fixture.wait_for_report(name).await;
    }
    until_async("all have succeeded since", async || {
        fixture.node().jobs().problems().iter().all(|it| !it.contains("no success since"))
    })
    .await;

    std::fs::write(fixture.folder.path().join("quotas"), "[{prefix: /new/, keys: 1}]").unwrap();
    let page = until_async("the quota file is reloaded", async || {
        Some(fixture.get(0, "/metrics").await).filter(|page| page.contains("/new/"))
    })
    .await;
    for name in JOBS {
        assert!(
            page.contains(&format!("oxetcd_job_panics_total{{name=\"{name}\"}} 1\n")),
            "{name}"
        );
        assert!(page.contains(&format!("last_success_timestamp_seconds{{name=\"{name}\"}} 1")));
    }
    fixture.instance.abort().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn listeners_and_the_delivery_from_peers_restart_after_a_panic() {
    const JOBS: [&str; 5] =
        ["client-listener", "metrics-listener", "peer-exits", "peer-listener", "peer-messages"];
    let fixture = Fixture::start().await;
    for name in JOBS {
        fixture.job(name).inject_panic();
    }
    for name in JOBS {
        fixture.wait_for_report(name).await;
    }

    for (port, path) in [(0, "/version"), (1, "/version"), (2, "/metrics")] {
        until_async(path, async || fixture.get(port, path).await.contains("etcd")).await;
    }
    // A sole member has no peers, so show that these jobs run by a second panic.
    for job in ["peer-exits", "peer-messages"].map(|name| fixture.job(name)) {
        job.inject_panic();
        until_async("the job has restarted", async || job.status().panics == 2).await;
    }
    fixture.instance.abort().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_backup_works_after_a_panic_in_a_backup_job() {
    let fixture = Fixture::start().await;
    fixture.job("backup-job").inject_panic();

    until_async("a full backup follows the panic", async || {
        let has_panicked = fixture.job("backup-job").status().panics == 1;
        let backup = fixture.instance.api.backup_now(&Caller::default(), BackupNowRequest {}).await;
        has_panicked && backup.is_ok()
    })
    .await;
    fixture.wait_for_report("backup-job").await;
    fixture.instance.abort().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stream_whose_producer_panics_fails_instead_of_ending() {
    let fixture = Fixture::start().await;
    let api = &fixture.instance.api;
    let caller = Caller::default();

    fixture.job("response-stream").inject_panic();
    let mut snapshot = api.snapshot(&caller, SnapshotRequest {}).await.unwrap();
    assert!(matches!(snapshot.next().await, Some(Err(_))));
    fixture.wait_for_report("response-stream").await;

    // A shorter list needs no producer.
    for key in ["k1", "k2"] {
        let value = vec![0; 300_000].into();
        let put = PutRequest { key: key.into(), value, ..PutRequest::default() };
        api.put(&caller, put).await.unwrap();
    }
    fixture.job("response-stream").inject_panic();
    let range = RangeRequest { key: "k".into(), range_end: "l".into(), ..RangeRequest::default() };
    let mut chunks = api.range_stream(&caller, range.clone()).await.unwrap();
    assert!(matches!(chunks.next().await, Some(Err(_))));

    let mut chunks = api.range_stream(&caller, range).await.unwrap();
    assert!(matches!(chunks.next().await, Some(Ok(_))));
    fixture.instance.abort().await;
}

/// These jobs finish soon after a start, so the test starts them again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_of_the_start_finish_after_a_panic() {
    let fixture = Fixture::start().await;
    let disk = Environment::default().disk;
    let member_dir = fixture.config.member_dir();
    let has_looked = async || Origin::load(&*disk, &member_dir).unwrap().is_none();
    until_async("the member has looked at the store", has_looked).await;

    fixture.job("unrestored-backup").inject_panic();
    let backup = fixture.instance.features.backup.as_ref();
    Unrestored::new(&fixture.config, &disk, backup, true, None).unwrap().spawn(fixture.node());
    fixture.wait_for_report("unrestored-backup").await;
    until_async("it has looked again", has_looked).await;

    let mut config = fixture.config.clone();
    config.join.get_or_insert_default().urls.clone_from(&config.advertise_client_urls);
    let joiner = crate::start::joining::joiner(&config, &disk).unwrap();
    let (_close, closed) = watch::channel(false);
    let mut tasks = JoinSet::new();
    fixture.node().jobs().get(JobSpec::on_demand("promotion")).inject_panic();
    promote(&config, joiner, fixture.node(), &closed, &mut tasks).await;
    tasks.join_next().await.unwrap().unwrap();
    fixture.wait_for_report("promotion").await;
    fixture.instance.abort().await;
}

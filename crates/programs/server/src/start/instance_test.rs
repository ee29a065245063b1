//! Real clients while one member of three goes out of service and returns.

use std::collections::BTreeSet;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use client::{Client, Problem, Safety, StreamExt};
use futures_util::future::join_all;
use harness::poll::{DEADLINE, until_async};
use harness::{Folder, Port, http_get_at};
use proto::etcdserverpb::RangeRequest;
use proto::grpc::health::v1::HealthCheckRequest;

use super::*;

#[path = "outages_test.rs"]
mod outages;
#[path = "ready_test.rs"]
mod ready;

struct Cluster {
    instances: Vec<Instance>,
    /// The client port and the peer port of each member.
    ports: Vec<[Port; 2]>,
    folder: Folder,
}

impl Cluster {
    async fn start(size: usize) -> Self {
        let ports: Vec<_> = (0..size).map(|_| [(); 2].map(|()| Port::take().unwrap())).collect();
        let folder = Folder::new("out-of-service").unwrap();
        let mut starts = Vec::new();
        let peers: Vec<_> = (0..size).map(|it| format!("m{it}={}", ports[it][1].url())).collect();
        for (number, [client, peer]) in ports.iter().enumerate() {
            let client = client.url();
            let peer = peer.url();
            let line = format!(
                "--name=m{number} --listen-client-urls={client} --advertise-client-urls={client} \
                 --listen-peer-urls={peer} --initial-advertise-peer-urls={peer} --enable-ui \
                 --enable-v2 --election-timeout=5000 --unsafe-no-fsync --initial-cluster={}",
                peers.join(",")
            );
            let data_dir = format!("--data-dir={}/m{number}", folder.path().display());
            let config = config::from_flags(line.split(' ').chain([&*data_dir])).unwrap();
            starts.push(Box::pin(async move {
                let environment = Environment::default();
                let runtime = tokio::runtime::Handle::current();
                Instance::start(&config, &environment, &runtime, &Arc::default(), &Arc::default())
                    .await
                    .unwrap()
            }));
        }
        let instances = futures_util::future::join_all(starts).await;
        until_async("ready", async || instances.iter().all(|it| it.ready.initialized())).await;
        Self { instances, ports, folder }
    }

    fn endpoints(&self) -> Vec<String> {
        self.ports.iter().map(|[client, _]| client.url()).collect()
    }

    /// Uses a reason that no task of a running member clears.
    fn set_out_of_service(&self, number: usize, applies: bool) {
        self.instances[number].member.node().outages().set(Outage::Repairing, applies);
    }

    async fn stop(self) {
        join_all(self.instances.into_iter().map(Instance::abort)).await;
    }
}

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn options() -> client::Options {
    client::Options { dial_timeout: DEADLINE, ..client::Options::default() }
}

async fn sticky(endpoints: Vec<String>) -> Client {
    let config = client::Config { endpoints, options: options(), user: None };
    config.connect().sticky().await.unwrap().with_timeout(DEADLINE)
}

async fn wait_until_served_by(members: usize, client: &Client) {
    until_async(&format!("{members} members serve"), async || {
        let mut served = BTreeSet::new();
        for _ in 0..12 {
            served.insert(client.get("k").await.unwrap().header.unwrap().member_id);
        }
        served.len() == members
    })
    .await;
}

/// Takes each member out of service in turn. No write may fail or be repeated, and no event be
/// lost.
async fn assert_unnoticed(cluster: &Cluster, client: &Client) {
    wait_until_served_by(3, client).await;
    let mut watch = client.watch("k").await.unwrap();
    let is_done = AtomicBool::new(false);
    let write = async |_| {
        let mut puts = 0;
        while !is_done.load(Ordering::Relaxed) {
            client.put("k", "v").await.unwrap();
            puts += 1;
        }
        puts
    };
    let outages = async {
        for number in (0..3).cycle().take(6) {
            for (applies, members) in [(true, 2), (false, 3)] {
                cluster.set_out_of_service(number, applies);
                wait_until_served_by(members, client).await;
            }
        }
        is_done.store(true, Ordering::Relaxed);
    };
    let puts: i64 = tokio::join!(join_all((0..8).map(write)), outages).0.into_iter().sum();
    assert_eq!(client.get("k").await.unwrap().kvs[0].version, puts);
    let mut version = 0;
    while version < puts {
        let response = tokio::time::timeout(DEADLINE, watch.next()).await.unwrap();
        for event in response.unwrap().unwrap().events {
            version += 1;
            assert_eq!(event.kv.unwrap().version, version);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Go etcd"]
async fn go_client_moves_to_other_members_and_back_without_an_error() {
    let cluster = Cluster::start(3).await;
    let port = Port::take().unwrap();
    let mut proxy = Command::new(harness::reference().unwrap().program("etcd"));
    proxy.args(["grpc-proxy", "start", "--endpoints", &cluster.endpoints().join(",")]);
    proxy.arg(format!("--listen-addr=127.0.0.1:{}", port.number()));
    proxy.current_dir(cluster.folder.path()).stderr(Stdio::null());
    let _proxy = Process(proxy.spawn().unwrap());
    assert_unnoticed(&cluster, &sticky(vec![port.url()]).await).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rust_client_moves_to_other_members_and_back_without_an_error() {
    let cluster = Cluster::start(3).await;
    let client = Client::connect(cluster.endpoints()).options(options()).await.unwrap();
    assert_unnoticed(&cluster, &client.with_timeout(DEADLINE)).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_out_of_service_serves_only_operators() {
    use service::Service;

    let cluster = Cluster::start(1).await;
    let outage = Outage::Repairing;
    let endpoints = cluster.endpoints();
    let caller = service::Caller::default();
    cluster.set_out_of_service(0, true);
    let aborted = tokio::time::timeout(DEADLINE, cluster.instances[0].api.stream_aborted(&caller));
    assert_eq!(aborted.await, Ok(outage.into()));

    let client = sticky(endpoints.clone()).await;
    let read = RangeRequest { key: "k".into(), serializable: true, ..RangeRequest::default() };
    for error in [
        client.put("k", "v").await.unwrap_err(),
        client.send(Safety::Write, &read).await.unwrap_err(),
        client.send(Safety::Write, &HealthCheckRequest::default()).await.unwrap_err(),
    ] {
        assert_eq!(error.outage(), Some(outage), "{error}");
    }
    assert_eq!(client.status(&endpoints[0]).await.unwrap().errors, [outage.text()]);
    client.defragment(&endpoints[0]).await.unwrap();
    let problems = client::diagnose(&endpoints, None, DEADLINE).await;
    assert_eq!(problems[0].1, Problem::Unavailable(outage.text().to_owned()));
    let address = ([127, 0, 0, 1], cluster.ports[0][0].number()).into();
    for (path, status, text) in [
        ("/livez", 200, "ok"),
        ("/health?serializable=true", 200, "true"),
        ("/metrics", 200, "oxetcd_out_of_service{reason=\"repairing\"} 1"),
        ("/ui/", 200, "m0"),
        ("/readyz", 503, outage.text()),
        ("/health", 503, outage.text()),
        ("/ui/keys", 503, outage.text()),
    ] {
        let reply = http_get_at(address, path).unwrap();
        assert!(reply.status == status && reply.body.contains(text), "{path}: {reply:?}");
    }

    let error = http_get_at(address, "/v2/keys/").unwrap_err();
    let kind = error.downcast_ref().map(std::io::Error::kind);
    assert_eq!(kind, Some(std::io::ErrorKind::ConnectionReset), "{error:#}");

    cluster.set_out_of_service(0, false);
    assert_eq!(client.get("k").await.unwrap().count, 0);
    assert_eq!(http_get_at(address, "/readyz").unwrap().status, 200);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn member_passes_the_check_of_peer_connections_once_the_other_voters_have_connected() {
    let cluster = Cluster::start(3).await;
    for [client, _] in &cluster.ports {
        let address = ([127, 0, 0, 1], client.number()).into();
        until_async("the check passes", async || {
            http_get_at(address, "/readyz?include=peer_connections").unwrap().status == 200
        })
        .await;
    }
    cluster.stop().await;
}

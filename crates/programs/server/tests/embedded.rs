//! Servers inside the test's process.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use client::grpc::etcdserverpb::kv_client::KvClient;
use client::grpc::etcdserverpb::maintenance_client::MaintenanceClient;
use client::{Channel, Options, connect};
use config::Config;
use harness::poll::{DEADLINE, until_async};
use harness::{Folder, Port};
use proto::etcdserverpb::{CompactionRequest, PutRequest, RangeRequest, StatusRequest};
use server::{Error, Handle, Server};

/// The ports and data directories of a cluster.
struct Layout {
    folder: Folder,
    /// Client and peer port of each member.
    ports: Vec<(Port, Port)>,
}

impl Layout {
    fn new(size: usize) -> Self {
        let ports = (0..size).map(|_| (Port::take().unwrap(), Port::take().unwrap())).collect();
        Self { folder: Folder::new("embedded").unwrap(), ports }
    }

    fn config(&self, index: usize) -> Config {
        let members = self.ports.iter().enumerate();
        let cluster: Vec<_> =
            members.map(|(i, (_, peer))| format!("m{i}={}", peer.url())).collect();
        let (client, peer) = &self.ports[index];
        config::from_flags([
            format!("--name=m{index}"),
            format!("--data-dir={}/m{index}", self.folder.path().display()),
            format!("--listen-client-urls={}", client.url()),
            format!("--advertise-client-urls={}", client.url()),
            format!("--listen-peer-urls={}", peer.url()),
            format!("--initial-advertise-peer-urls={}", peer.url()),
            format!("--initial-cluster={}", cluster.join(",")),
        ])
        .unwrap()
    }

    async fn start_all(&self) -> Vec<Handle> {
        let start = |index| Server::start(self.config(index)).unwrap();
        let servers: Vec<Handle> = (0..self.ports.len()).map(start).collect();
        for server in &servers {
            server.ready().await.unwrap();
        }
        servers
    }

    async fn kv(&self, index: usize) -> KvClient<Channel> {
        KvClient::new(self.channel(index).await)
    }

    async fn channel(&self, index: usize) -> Channel {
        let options = Options { dial_timeout: DEADLINE, ..Options::default() };
        connect(&self.ports[index].0.url(), &options).await.unwrap()
    }
}

#[tokio::test]
async fn three_members_stop_and_restart_in_one_process() {
    let layout = Layout::new(3);
    let servers = layout.start_all().await;
    let put = PutRequest { key: "key".into(), value: "value".into(), ..PutRequest::default() };
    until_async("a put", async || layout.kv(0).await.put(put.clone()).await).await;
    for server in &servers {
        server.stop().await.unwrap();
        assert_eq!(server.errors().await, None);
    }
    // The old handles are alive, yet ports and file locks are free.
    let restarted = layout.start_all().await;
    let range = RangeRequest { key: "key".into(), ..RangeRequest::default() };
    let read = until_async("a read", async || layout.kv(2).await.range(range.clone()).await).await;
    assert_eq!(read.into_inner().kvs[0].value, "value");
    for server in &restarted {
        server.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_member_without_a_quorum_stops_before_it_is_ready() {
    let layout = Layout::new(3);
    let server = Server::start(layout.config(0)).unwrap();
    server.stop().await.unwrap();
    assert_eq!(server.ready().await, Err(Error::Stopped));
}

#[test]
fn a_port_conflict_is_an_error_and_creates_no_data_directory() {
    let layout = Layout::new(1);
    let address = format!("127.0.0.1:{}", layout.ports[0].0.number());
    let _conflict = std::net::TcpListener::bind(&address).unwrap();
    let reason = format!("listen tcp {address}: bind: address already in use");
    let expected = Error::Refused { cause: server::StartCause::AddressInUse, reason };
    assert_eq!(Server::start(layout.config(0)).unwrap_err(), expected);
    assert!(!layout.config(0).data_dir.exists());
}

#[tokio::test]
async fn defragmentation_at_bootstrap_shrinks_the_database_and_keeps_its_data() {
    const VALUE_BYTES: usize = 1 << 20;
    let layout = Layout::new(1);
    let servers = layout.start_all().await;
    let mut kv = layout.kv(0).await;
    let mut revision = 0;
    for value in [vec![0; VALUE_BYTES], b"kept".to_vec()] {
        let put = PutRequest { key: "key".into(), value: value.into(), ..PutRequest::default() };
        revision = kv.put(put).await.unwrap().into_inner().header.unwrap().revision;
        kv.compact(CompactionRequest { revision, physical: true }).await.unwrap();
    }
    servers[0].stop().await.unwrap();

    let mut config = layout.config(0);
    config.bootstrap_defrag = Some(VALUE_BYTES as u64 / 2);
    let server = Server::start(config).unwrap();
    server.ready().await.unwrap();

    let range = RangeRequest { key: "key".into(), ..RangeRequest::default() };
    let read = layout.kv(0).await.range(range).await.unwrap().into_inner();
    assert_eq!(read.kvs[0].value, "kept");
    assert_eq!(read.kvs[0].mod_revision, revision);

    let status = MaintenanceClient::new(layout.channel(0).await).status(StatusRequest {}).await;
    let bytes = status.unwrap().into_inner().db_size;
    assert!(bytes < VALUE_BYTES as i64, "{bytes}");
    server.stop().await.unwrap();
}

//! Watches and leases survive a kill and restart of a Go etcd server.

use std::sync::Arc;

use client::grpc::etcdserverpb::kv_client::KvClient;
use client::{Client, Config, Options, Safety, Session, Watch};
use harness::poll::DEADLINE;
use harness::{Folder, Port, Server, ServerOptions, reference};
use proto::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest};

const ROUNDS: usize = 4;
const PUTS_PER_ROUND: usize = 25;

struct Setup {
    options: ServerOptions,
    client: Port,
    peer: Port,
    _folder: Folder,
}

impl Setup {
    fn new(name: &str) -> Self {
        let folder = Folder::new(name).unwrap();
        let options = ServerOptions {
            program: reference().unwrap().program("etcd"),
            name: "m1".to_owned(),
            data_dir: folder.path().join("data"),
            log: folder.path().join("log"),
            arguments: Vec::new(),
            variables: Vec::new(),
        };
        let (client, peer) = (Port::take().unwrap(), Port::take().unwrap());
        Self { options, client, peer, _folder: folder }
    }

    fn start(&self) -> Server {
        Server::start(&self.options, &self.client, &self.peer).unwrap()
    }

    /// Creates a client whose first endpoint is unreachable.
    async fn connect(&self) -> Arc<Client> {
        let endpoints = vec!["127.0.0.1:1".to_owned(), self.client.url()];
        let config = Config { endpoints, options: Options::default(), user: None };
        Arc::new(config.connect().sticky().await.unwrap())
    }
}

async fn put(client: &Client, key: String) -> i64 {
    let send = |channel| {
        let request = PutRequest { key: key.clone().into(), ..PutRequest::default() };
        async move { KvClient::new(channel).put(request).await }
    };
    client.call(Safety::Write, send).await.unwrap().header.unwrap().revision
}

#[tokio::test]
#[ignore = "needs Go etcd"]
async fn watch_has_no_gaps_or_duplicates_across_server_kills() {
    let setup = Setup::new("watch-resume");
    let mut server = Some(setup.start());
    let writer = setup.connect().await;
    let request = WatchCreateRequest {
        key: "k".into(),
        range_end: "l".into(),
        start_revision: 2,
        ..WatchCreateRequest::default()
    };
    let mut watch = Watch::new(setup.connect().await, request);
    let (mut sent, mut seen) = (Vec::new(), Vec::new());
    for round in 0..ROUNDS {
        for number in 0..PUTS_PER_ROUND {
            sent.push(put(&writer, format!("k{round}-{number}")).await);
        }
        // Read some of the events before the kill and the rest after it.
        while seen.len() < sent.len() - PUTS_PER_ROUND / 2 {
            seen.extend(next(&mut watch).await);
        }
        server.take().unwrap().kill().unwrap();
        server = Some(setup.start());
        // A read is retried, with failover, until it succeeds.
        let read = |channel| async move {
            KvClient::new(channel)
                .range(RangeRequest { key: "k".into(), ..Default::default() })
                .await
        };
        tokio::time::timeout(DEADLINE, writer.call(Safety::Read, read)).await.unwrap().unwrap();
    }
    while seen.len() < sent.len() {
        seen.extend(next(&mut watch).await);
    }
    assert_eq!(seen, sent);
}

async fn next(watch: &mut Watch) -> Vec<i64> {
    let response = tokio::time::timeout(DEADLINE, watch.next()).await.unwrap();
    let events = response.unwrap().expect("the watch is not canceled").events;
    events.into_iter().map(|event| event.kv.unwrap().mod_revision).collect()
}

#[tokio::test]
#[ignore = "needs Go etcd"]
async fn session_survives_restart_and_is_lost_on_lease_revoke() {
    let setup = Setup::new("session");
    let server = setup.start();
    let client = setup.connect().await;
    let session = Session::new(client.clone(), 6).await.unwrap();
    server.kill().unwrap();
    let _server = setup.start();
    let id = session.lease().0;
    let revoke = |channel| async move {
        let request = proto::etcdserverpb::LeaseRevokeRequest { id };
        client::grpc::etcdserverpb::lease_client::LeaseClient::new(channel)
            .lease_revoke(request)
            .await
    };
    // The first call may hit the broken connection, and a write is never retried.
    if client.call(Safety::Write, revoke).await.is_err() {
        client.call(Safety::Write, revoke).await.unwrap();
    }
    tokio::time::timeout(DEADLINE, session.lost()).await.unwrap();
}

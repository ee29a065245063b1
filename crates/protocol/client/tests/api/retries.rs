//! When a connection breaks after a request was sent, a read is repeated and a write is not.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use client::{Client, Config, Error, Put};
use harness::poll::until_async;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

use crate::support::{connect, options, pairs, read, start, write};

harness::on_both_servers!(async only_reads_are_repeated, async requests_wait_for_a_member);

/// A TCP proxy that can lose responses.
#[derive(Default)]
struct Relay {
    is_losing: AtomicBool,
    lost_bytes: AtomicUsize,
    cut: Notify,
}

impl Relay {
    /// Returns the relay and its endpoint. It stops with the test's runtime.
    async fn start(target: String) -> (Arc<Self>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap().to_string();
        let relay = Arc::new(Self::default());
        let shared = relay.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let server = TcpStream::connect(&target).await.unwrap();
                tokio::spawn(shared.clone().forward(client, server));
            }
        });
        (relay, endpoint)
    }

    async fn forward(self: Arc<Self>, mut client: TcpStream, mut server: TcpStream) {
        let (mut from_client, mut to_client) = client.split();
        let (mut from_server, mut to_server) = server.split();
        let responses = async {
            let mut buffer = vec![0; 4096];
            while let Ok(count @ 1..) = from_server.read(&mut buffer).await {
                if self.is_losing.load(SeqCst) {
                    self.lost_bytes.fetch_add(count, SeqCst);
                } else if to_client.write_all(&buffer[..count]).await.is_err() {
                    break;
                }
            }
        };
        tokio::select! {
            // The cut comes first, so that no late response passes.
            biased;
            () = self.cut.notified() => {}
            _ = tokio::io::copy(&mut from_client, &mut to_server) => {}
            () = responses => {}
        }
    }

    /// Sends `request` and loses its response. Breaks the connection once `executed` has finished;
    /// later connections work.
    async fn interrupt<T>(
        &self,
        client: &Client,
        request: impl IntoFuture<Output = T>,
        executed: impl Future<Output = ()>,
    ) -> T {
        client.get("connected").await.unwrap();
        self.lost_bytes.store(0, SeqCst);
        self.is_losing.store(true, SeqCst);
        let cut = async {
            executed.await;
            self.is_losing.store(false, SeqCst);
            self.cut.notify_waiters();
        };
        tokio::join!(Box::pin(request.into_future()), Box::pin(cut)).0
    }
}

async fn only_reads_are_repeated(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let (relay, endpoint) = Relay::start(cluster.endpoints().remove(0)).await;
    let balanced = connect(vec![endpoint.clone()]).await.unwrap();
    let config = Config { endpoints: vec![endpoint], options: options(), user: None };
    let sticky = config.connect().sticky().await.unwrap();
    let becomes = async |pair: &str| {
        until_async("the write", async || read(direct.get("k")).await == pair).await
    };
    let leases = async || direct.lease_list().await.unwrap().leases.len();
    let revision = async || direct.get("k").await.unwrap().header.unwrap().revision;

    for client in [&balanced, &sticky] {
        let (first_revision, first_leases) = (revision().await, leases().await);
        relay.interrupt(client, client.put("k", "put"), becomes("k=put")).await.unwrap_err();
        let txn = client.txn().then(Put::new("k", "txn"));
        relay.interrupt(client, txn, becomes("k=txn")).await.unwrap_err();
        let recreate = async {
            becomes("").await;
            write(&direct, "k=new").await;
        };
        relay.interrupt(client, client.delete("k"), recreate).await.unwrap_err();
        let granted = until_async("the grant", async || leases().await > first_leases);
        relay.interrupt(client, client.lease_grant(600), granted).await.unwrap_err();

        let responded = until_async("a lost response", async || relay.lost_bytes.load(SeqCst) > 0);
        let repeated = relay.interrupt(client, client.get("k"), responded).await.unwrap();
        assert_eq!(pairs(&repeated.kvs), "k=new");
        assert_eq!((revision().await, leases().await), (first_revision + 4, first_leases + 1));
    }
}

async fn requests_wait_for_a_member(program: &Path) {
    let (mut cluster, client) = start(program, 1, &[]).await;
    cluster.member(0).kill().unwrap();
    let impatient = client.with_timeout(Duration::from_millis(200));
    assert!(matches!(impatient.get("k").await, Err(Error::Deadline)));
    assert!(matches!(impatient.put("k", "never sent").await, Err(Error::Deadline)));
    assert!(matches!(impatient.watch("k").await, Err(Error::Deadline)));

    cluster.member(0).spawn().unwrap();
    assert_eq!(client.put("k", "sent").await.unwrap().header.unwrap().revision, 2);
}

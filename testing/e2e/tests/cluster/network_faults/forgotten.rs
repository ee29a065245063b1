//! A firewall forgets the connections between the proxies and their member.

use std::time::Duration;

use client::{Client, Config, Options, StreamExt};
use futures_util::future::join_all;
use harness::poll::DEADLINE;
use tokio::time::timeout;

use super::{Firewall, Site};

/// Has no pings, so that only the proxy can notice the fault.
async fn client(port: u16) -> Client {
    let options = Options { keepalive_time: Duration::from_hours(1), ..e2e::dial_options() };
    let endpoints = vec![format!("127.0.0.1:{port}")];
    Client::new(Config { endpoints, options, user: None }).await.unwrap()
}

/// Matches both directions of the current connections to `server`.
fn connections_to(server: u16) -> String {
    let sockets = std::fs::read_to_string("/proc/thread-self/net/tcp").unwrap();
    let port = |address: &str| u16::from_str_radix(address.split_once(':')?.1, 16).ok();
    let pairs = sockets.lines().filter_map(|line| {
        let mut ports = line.split_whitespace().skip(1).map(port);
        let (local, remote) = (ports.next()??, ports.next()??);
        (remote == server).then(|| format!("{local} . {remote}, {remote} . {local}"))
    });
    format!("tcp sport . tcp dport {{ {} }}", Vec::from_iter(pairs).join(", "))
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn reads_and_idle_watches_resume_through_both_proxies() {
    let site = Site::start();
    let flags = format!("--endpoints={}", site.member.endpoint());
    // A gRPC proxy has one connection to the member, so the idle one needs its own proxy.
    let _proxies = [("gateway", 3001), ("grpc-proxy", 3002), ("grpc-proxy", 3003)]
        .map(|(kind, port)| site.proxy(kind, port, &flags));
    e2e::runtime().block_on(async {
        let watch = async |port| client(port).await.watch("k").await.unwrap();
        let mut watches = join_all([3001, 3003].map(watch)).await;
        let readers = join_all([3001, 3002].map(client)).await;
        for reader in &readers {
            reader.get("k").await.unwrap();
        }
        let _firewall = Firewall::dropping(&site.dns, &connections_to(site.member.client_port()));
        client(site.member.client_port()).await.put("k", "v").await.unwrap();
        let reads = readers.iter().map(async |reader| {
            timeout(DEADLINE, reader.get("k")).await.map(|it| it.unwrap().kvs.len()).ok()
        });
        let events = watches.iter_mut().map(async |watch| {
            timeout(DEADLINE, watch.next()).await.map(|it| it.unwrap().unwrap().events.len()).ok()
        });
        let (reads, events) = tokio::join!(join_all(reads), join_all(events));
        assert_eq!([reads, events], [[Some(1); 2]; 2]);
    });
}

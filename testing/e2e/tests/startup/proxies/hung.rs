//! With default settings, the proxies and the client avoid a member that is stopped by SIGSTOP.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use client::{Client, Config, Options, StreamExt, WatchStream};
use e2e::clusters::{started, wait_for_leader};
use e2e::http_client::HttpClient;
use e2e::server_under_test;
use harness::poll::{DEADLINE, until_async};
use harness::{Cluster, Port, reference};
use http::Method;
use http_body_util::BodyExt;
use tokio::time::timeout;

use super::{Process, address, ports};

/// Has no pings and no timeout, so that neither can stand in for the detection under test.
fn options() -> Options {
    Options {
        dial_timeout: DEADLINE,
        keepalive_time: Duration::from_hours(1),
        ..Options::default()
    }
}

async fn sticky(endpoints: Vec<String>) -> Client {
    Config { endpoints, options: options(), user: None }.connect().sticky().await.unwrap()
}

async fn eventually<T>(what: &str, future: impl IntoFuture<Output = T>) -> T {
    timeout(DEADLINE, future).await.unwrap_or_else(|_| panic!("timed out: {what}"))
}

/// Starts `etcd gateway` or `etcd grpc-proxy`.
fn proxy(cluster: &Cluster, command: &str) -> (Process, Port) {
    let ([port], endpoints) = (ports(), cluster.endpoints().join(","));
    let line = format!("{command} start --endpoints={endpoints} --listen-addr={}", address(&port));
    (Process::spawn(&server_under_test(), cluster.folder(), command, &line), port)
}

async fn wait_until_served_by(members: usize, client: &impl AsyncFn() -> Client) {
    until_async(&format!("{members} members serve"), async || {
        let mut served = BTreeSet::new();
        for _ in 0..6 {
            let response = eventually("a read", client().await.get("k")).await;
            served.insert(response.ok()?.header?.member_id);
        }
        (served.len() == members).then_some(())
    })
    .await;
}

/// Watches and reads must leave a paused follower, and reads must return to it. `watches` are
/// checked too, each with its key.
async fn assert_avoided(
    cluster: &Cluster,
    client: impl AsyncFn() -> Client,
    mut watches: Vec<(&str, WatchStream)>,
) {
    wait_until_served_by(3, &client).await;
    // Each has its own key, so that the gRPC proxy spreads them too.
    for key in ["a", "b", "c", "d", "e", "f"] {
        watches.push((key, client().await.watch(key).await.unwrap()));
    }
    let leader = wait_for_leader(cluster).await;
    let (leader, follower) = (&cluster.members()[leader], &cluster.members()[(leader + 1) % 3]);
    let writer = sticky(vec![leader.endpoint()]).await;
    follower.pause().unwrap();
    for (key, watch) in &mut watches {
        writer.put(*key, "v").await.unwrap();
        let response = eventually("a watch moves", watch.next()).await.unwrap().unwrap();
        assert_eq!(response.events.len(), 1);
    }
    wait_until_served_by(2, &client).await;
    follower.resume().unwrap();
    wait_until_served_by(3, &client).await;
}

fn cluster(program: &Path) -> Cluster {
    started(vec![program.to_owned(); 3], &[])
}

#[tokio::test]
#[ignore = "long run"]
async fn grpc_proxy_avoids_a_hung_member() {
    let cluster = cluster(&reference().unwrap().program("etcd"));
    let (proxy, port) = proxy(&cluster, "grpc-proxy");
    assert_avoided(&cluster, async || sticky(vec![port.url()]).await, Vec::new()).await;
    proxy.wait_for_log("avoiding a hung endpoint");
}

#[tokio::test]
#[ignore = "long run"]
async fn gateway_avoids_a_hung_member() {
    let cluster = cluster(&server_under_test());
    let (_gateway, port) = proxy(&cluster, "gateway");
    assert_avoided(&cluster, async || sticky(vec![port.url()]).await, Vec::new()).await;
}

#[tokio::test]
#[ignore = "long run"]
async fn clients_avoid_a_hung_member() {
    let cluster = cluster(&server_under_test());
    let mut endpoints = cluster.endpoints();
    // The sticky client starts at the member that is paused.
    endpoints.rotate_left((wait_for_leader(&cluster).await + 1) % 3);
    let balanced = Client::connect(&endpoints).options(options()).await.unwrap();
    let watch = sticky(endpoints).await.watch("s").await.unwrap();
    assert_avoided(&cluster, async || balanced.clone(), vec![("s", watch)]).await;
}

#[tokio::test]
#[ignore = "long run"]
async fn v2_proxy_avoids_a_hung_member_and_does_not_repeat_its_write() {
    let (cluster, [port]) = (started(vec![server_under_test(); 3], &["--enable-v2"]), ports());
    // A refresh would change which endpoint is first.
    let line = format!(
        "--proxy=on --proxy-refresh-interval=3600000 --initial-cluster={} --listen-client-urls={}",
        cluster.initial_cluster(),
        port.url()
    );
    for endpoint in cluster.endpoints() {
        // After a linearizable read, a member knows the client URLs of all.
        sticky(vec![endpoint]).await.get("k").await.unwrap();
    }
    let _proxy = Process::spawn(&server_under_test(), cluster.folder(), "proxy", &line);
    let http = HttpClient::new(address(&port), None);
    let first_of_three = async || {
        let list = http.send(Method::GET, "/v2/config/local/proxy", "").await.ok()?;
        let list: serde_json::Value = serde_json::from_slice(list.body()).unwrap();
        list["endpoints"].as_array().filter(|all| all.len() == 3).map(|all| all[0].clone())
    };
    let first = until_async("three endpoints", &first_of_three).await;
    let member = cluster
        .members()
        .iter()
        .find(|member| first == format!("http://{}", member.endpoint()))
        .unwrap();
    let wait = http.open(Method::GET, "/v2/keys/w?wait=true", "").await.unwrap();

    member.pause().unwrap();
    let (read, write, wait) = tokio::join!(
        eventually("a read moves", http.send(Method::GET, "/v2/keys/", "")),
        eventually("a write fails", http.send(Method::POST, "/v2/keys/queue?value=1", "")),
        eventually("a wait is closed", wait.into_body().collect()),
    );
    assert_eq!([read, write].map(|response| response.unwrap().status()), [200, 502]);
    assert!(wait.is_err());
    member.resume().unwrap();
    until_async("the member is used again", &first_of_three).await;
}

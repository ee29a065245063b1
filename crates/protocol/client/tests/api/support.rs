//! Servers, clients and assertions that the scenarios share.

use std::fmt::Debug;
use std::path::Path;
use std::time::Duration;

use client::messages::{EventType, KeyValue};
use client::{Client, Connect, Error, EtcdError, Options, StreamExt, WatchStream};
use harness::{Cluster, ClusterOptions, Network};

/// A cluster that has not been started.
pub fn cluster(program: &Path, size: usize, flags: &[&str]) -> Cluster {
    let flags = ["--bcrypt-cost=4"].iter().chain(flags);
    Cluster::new(&ClusterOptions {
        programs: vec![program.to_owned(); size],
        arguments: flags.map(|flag| (*flag).to_owned()).collect(),
        network: Network::Loopback,
    })
    .unwrap()
}

pub async fn start(program: &Path, size: usize, flags: &[&str]) -> (Cluster, Client) {
    let mut cluster = cluster(program, size, flags);
    cluster.start().unwrap();
    let client = connect(cluster.endpoints()).await.unwrap();
    (cluster, client)
}

/// Options with a dial timeout that a busy machine meets.
pub fn options() -> Options {
    Options { dial_timeout: Duration::from_secs(30), ..Options::default() }
}

/// [`Client::connect`] with [`options`].
pub fn connect(endpoints: Vec<String>) -> Connect {
    Client::connect(endpoints).options(options())
}

#[track_caller]
pub fn assert_fails<T: Debug>(result: Result<T, Error>, expected: EtcdError) {
    let error = result.unwrap_err();
    assert_eq!(error.known(), Some(expected), "{error}");
}

/// Formats pairs as `a=1 b=2`.
pub fn pairs<'a>(kvs: impl IntoIterator<Item = &'a KeyValue>) -> String {
    let pair = |kv: &KeyValue| format!("{}={}", kv.key.escape_ascii(), kv.value.escape_ascii());
    kvs.into_iter().map(pair).collect::<Vec<_>>().join(" ")
}

/// Awaits a read and formats its pairs.
pub async fn read(get: client::Get<Client>) -> String {
    pairs(&get.await.unwrap().kvs)
}

/// Writes the pairs of `a=1 b=2`, each in its own revision.
pub async fn write(client: &Client, pairs: &str) {
    for pair in pairs.split(' ') {
        let (key, value) = pair.split_once('=').unwrap();
        client.put(key, value).await.unwrap();
    }
}

/// Reads at least `count` events. Formats a put as `+a=1` and a delete as `-a=`, followed by the
/// previous pair in parentheses if there is one.
pub async fn events(watch: &mut WatchStream, count: usize) -> String {
    let mut seen = Vec::new();
    while seen.len() < count {
        for event in watch.next().await.unwrap().unwrap().events {
            let sign = if event.r#type() == EventType::Put { '+' } else { '-' };
            let previous = event.prev_kv.as_ref().map(|kv| format!("({})", pairs([kv])));
            seen.push(format!("{sign}{}{}", pairs(&event.kv), previous.unwrap_or_default()));
        }
    }
    seen.join(" ")
}

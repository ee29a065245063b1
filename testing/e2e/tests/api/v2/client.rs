//! A v2 client, and a pair of servers whose responses must be equal.

use std::collections::BTreeMap;
use std::path::PathBuf;

use e2e::gateway_client::base64;
use e2e::http_client::HttpClient;
use e2e::{Member, server_under_test};
use harness::poll::{self, DEADLINE};
use harness::{http_get, reference};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::Value;

/// The headers whose values are compared.
const COMPARED: [&str; 5] = ["allow", "content-type", "location", "x-etcd-index", "x-raft-term"];
/// The headers whose presence is compared. The cluster ID depends on the ports, and the raft index
/// on the entries that the leader proposes by the clock.
const PRESENT: [&str; 2] = ["x-etcd-cluster-id", "x-raft-index"];

#[derive(Clone)]
pub struct Client(pub HttpClient);

/// A response whose body may not have arrived yet.
pub struct Pending {
    pub status: u16,
    pub headers: BTreeMap<&'static str, String>,
    body: Incoming,
}

#[derive(PartialEq, Eq, Debug)]
pub struct Reply {
    pub status: u16,
    pub headers: BTreeMap<&'static str, String>,
    pub body: String,
}

impl Client {
    pub fn new(endpoint: &str) -> Self {
        Self(HttpClient::new(endpoint.parse().unwrap(), None))
    }

    /// A client that sends `user:password` as basic auth.
    pub fn login(&self, credentials: &str) -> Self {
        let mut client = self.clone();
        client.0.headers.push(("authorization", format!("Basic {}", base64(credentials))));
        client
    }

    /// Sends `METHOD PATH [BODY]`. A body is JSON if it starts with a brace, and otherwise a form.
    pub async fn open(&self, request: &str) -> Pending {
        let words: Vec<&str> = request.splitn(3, ' ').collect();
        let (mut http, body) = (self.0.clone(), words.get(2).copied().unwrap_or_default());
        let kind = if body.starts_with('{') { "json" } else { "x-www-form-urlencoded" };
        http.headers.push(("content-type", format!("application/{kind}")));
        let response = http.open(words[0].parse().unwrap(), words[1], body).await;
        let (head, body) =
            response.unwrap_or_else(|error| panic!("{request}: {error}")).into_parts();
        let value = |name| Some((name, head.headers.get(name)?.to_str().unwrap().to_owned()));
        let headers = COMPARED.into_iter().chain(PRESENT).filter_map(value).collect();
        Pending { status: head.status.as_u16(), headers, body }
    }

    pub async fn send(&self, request: &str) -> Reply {
        self.open(request).await.read_through(None).await
    }

    /// The JSON of a response that must have the given status.
    pub async fn expect(&self, status: u16, request: &str) -> Value {
        let reply = self.send(request).await;
        assert_eq!(reply.status, status, "{request:.200}: {}", reply.body);
        reply.json()
    }

    /// Repeats a request until its JSON meets a condition.
    pub async fn poll(&self, request: &str, condition: impl Fn(&Value) -> bool) -> Value {
        poll::until_async(request, async || {
            let json = self.send(request).await.json();
            if condition(&json) { Ok(json) } else { Err(json) }
        })
        .await
    }
}

impl Pending {
    /// Reads the body to its end, or through the line that contains `last`.
    pub async fn read_through(mut self, last: Option<&str>) -> Reply {
        let mut body = Vec::new();
        let is_complete = |body: &[u8]| {
            body.ends_with(b"\n")
                && last.is_some_and(|last| String::from_utf8_lossy(body).contains(last))
        };
        while !is_complete(&body) {
            let frame = tokio::time::timeout(DEADLINE, self.body.frame()).await.expect("more data");
            let Some(frame) = frame else { break };
            body.extend(frame.unwrap().into_data().unwrap());
        }
        Reply { status: self.status, headers: self.headers, body: String::from_utf8(body).unwrap() }
    }
}

impl Reply {
    /// Null if the body is not one JSON value.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_default()
    }

    /// Without the header values that differ between two clusters.
    pub fn masked(mut self) -> Self {
        for name in PRESENT {
            self.headers.entry(name).and_modify(String::clear);
        }
        self
    }
}

/// Starts a member with the v2 API, and waits for its cluster version, which takes a v2 index.
pub fn start(program: PathBuf, flags: &[&str]) -> (Member, Client) {
    let flags = [&["--enable-v2", "--unsafe-no-fsync", "--bcrypt-cost=4"], flags].concat();
    let member = Member::started("v2", program, &flags);
    poll::until("the cluster has a version", || {
        http_get(member.client_port(), "/version").unwrap().body.contains("3.5.0")
    });
    let client = Client::new(&member.endpoint());
    (member, client)
}

/// Go etcd and the server under test, in that order.
pub struct Pair {
    pub members: [Member; 2],
    pub clients: [Client; 2],
}

impl Pair {
    pub fn start() -> Self {
        let flags = ["--strict-reconfig-check=false"];
        let (go, tested) = (
            start(reference().unwrap().program("etcd"), &flags),
            start(server_under_test(), &flags),
        );
        Self { members: [go.0, tested.0], clients: [go.1, tested.1] }
    }

    /// Sends each line to both servers, and requires the same bytes back. A line may start with
    /// `user:password@`. Blank lines are skipped.
    pub async fn assert_same(&self, script: &str) {
        let mut differences = Vec::new();
        for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let mut replies = Vec::new();
            for client in &self.clients {
                let reply = match line.split_once("@ ") {
                    Some((credentials, request)) => client.login(credentials).send(request).await,
                    None => client.send(line).await,
                };
                replies.push(reply.masked());
            }
            if replies[0] != replies[1] {
                differences.push(format!(
                    "{line}\n  Go:     {:?}\n  tested: {:?}",
                    replies[0], replies[1]
                ));
            }
        }
        assert!(differences.is_empty(), "{}", differences.join("\n"));
    }
}

//! Sends each kind of request to a member, and describes the responses without IDs and counts.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use client::grpc::health::health_client::HealthClient;
use e2e::gateway_client::call;
use e2e::http_client::HttpClient;
use futures_util::future::{LocalBoxFuture, join_all};
use futures_util::{StreamExt as _, stream};
use harness::poll::{self, DEADLINE};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{self as pb, ResponseHeader};
use proto::grpc::health::v1::HealthCheckRequest;
use tonic::Status;
use workload::Api;

use super::metrics;

const LEASE: i64 = 7;
/// Well above the members' request timeout of 15 s.
const TIMEOUT: Duration = Duration::from_secs(25);
const NO_RESPONSE: &str = "no response";

type Outcome = Result<String, Status>;

/// Grants the lease that the probes use.
pub fn grant_lease(endpoint: &String) {
    call(endpoint, "/v3/lease/grant", &serde_json::json!({ "ID": LEASE, "TTL": 3600 }));
}

/// Runs all probes at once, and then reads the metrics that they have moved.
pub fn observe(address: SocketAddr, last_write: ResponseHeader) -> BTreeMap<&'static str, String> {
    let member = Observed { address, last_write };
    let probes: [(&str, LocalBoxFuture<'_, Outcome>); _] = [
        ("serializable get", Box::pin(member.get(true))),
        ("linearizable get", Box::pin(member.get(false))),
        ("put", Box::pin(member.put())),
        ("watch", Box::pin(member.watch(false))),
        ("watch that requires a leader", Box::pin(member.watch(true))),
        ("lease renewal", Box::pin(member.renew())),
        ("member list", Box::pin(member.member_list())),
        ("status", Box::pin(member.status())),
        ("gRPC health", Box::pin(member.grpc_health())),
        ("/health", Box::pin(member.route("/health"))),
        ("serializable /health", Box::pin(member.route("/health?serializable=true"))),
        ("/livez", Box::pin(member.route("/livez"))),
        ("/readyz", Box::pin(member.route("/readyz"))),
        ("applied gauge", Box::pin(member.applied_gauge())),
    ];
    e2e::runtime().block_on(async {
        let running = probes.map(async |(name, probe)| (name, describe(probe).await));
        let mut observed = BTreeMap::from_iter(join_all(running).await);

        let metrics = match observed["/livez"].as_str() {
            NO_RESPONSE => NO_RESPONSE.to_owned(),
            _ => metrics::describe(&scrape(address).await),
        };
        observed.insert("metrics", metrics);
        observed
    })
}

/// The response of `/metrics`.
pub async fn scrape(address: SocketAddr) -> String {
    http_get(address, "/metrics").await.into_body()
}

async fn http_get(address: SocketAddr, path: &str) -> http::Response<String> {
    let client = HttpClient { source: Ipv4Addr::UNSPECIFIED, ..HttpClient::new(address, None) };
    let response = client.send(http::Method::GET, path, "").await.unwrap();
    response.map(|body| String::from_utf8_lossy(&body).into_owned())
}

async fn describe(probe: LocalBoxFuture<'_, Outcome>) -> String {
    match tokio::time::timeout(TIMEOUT, probe).await {
        Ok(Ok(response)) => response,
        Ok(Err(status)) => {
            // The guessed cause of a timeout depends on when a peer last reconnected.
            let message = status.message().split(", possibly due to").next().unwrap();
            format!("{:?}: {message}", status.code())
        }
        Err(_) => NO_RESPONSE.to_owned(),
    }
}

struct Observed {
    address: SocketAddr,
    last_write: ResponseHeader,
}

impl Observed {
    async fn api(&self) -> Api {
        Api::connect(&self.address.to_string(), DEADLINE).await.unwrap()
    }

    fn header(&self, header: Option<ResponseHeader>) -> String {
        let header = header.unwrap();
        assert_eq!(header.cluster_id, self.last_write.cluster_id);
        let revision = age(header.revision.unsigned_abs(), self.last_write.revision.unsigned_abs());
        format!("{revision} revision, {} term", age(header.raft_term, self.last_write.raft_term))
    }

    async fn get(&self, serializable: bool) -> Outcome {
        let request = pb::RangeRequest { key: "probe".into(), serializable, ..Default::default() };
        Ok(self.header(self.api().await.kv.range(request).await?.into_inner().header))
    }

    async fn put(&self) -> Outcome {
        let request = pb::PutRequest { key: "probe".into(), ..Default::default() };
        Ok(self.header(self.api().await.kv.put(request).await?.into_inner().header))
    }

    async fn watch(&self, requires_leader: bool) -> Outcome {
        let create = pb::WatchCreateRequest { key: "probe".into(), ..Default::default() };
        let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut request = tonic::Request::new(stream::iter([create]).chain(stream::pending()));
        if requires_leader {
            request.metadata_mut().insert("hasleader", "true".parse().unwrap());
        }

        let mut api = self.api().await;
        let mut responses = api.watch.watch(request).await?.into_inner();
        Ok(self.header(responses.message().await?.unwrap().header))
    }

    async fn renew(&self) -> Outcome {
        let requests = stream::iter([pb::LeaseKeepAliveRequest { id: LEASE }]);
        let mut api = self.api().await;
        let responses = api.lease.lease_keep_alive(requests.chain(stream::pending())).await?;
        let response = responses.into_inner().message().await?.unwrap();
        Ok(format!("{}, TTL {}", self.header(response.header), response.ttl))
    }

    async fn member_list(&self) -> Outcome {
        let request = pb::MemberListRequest::default();
        let response = self.api().await.cluster.member_list(request).await?.into_inner();
        Ok(format!("{}, {} members", self.header(response.header), response.members.len()))
    }

    async fn status(&self) -> Outcome {
        let status = self.api().await.status().await?;
        let own_id = status.header.unwrap().member_id.to_string();
        // Go's protobuf library varies the spaces in an alarm's text.
        let errors = status.errors.join("; ").replace(&own_id, "ID");
        let errors = Vec::from_iter(errors.split_whitespace()).join(" ");
        Ok(format!(
            "{}, {} raftTerm, has a leader: {}, is a learner: {}, errors: [{errors}]",
            self.header(status.header),
            age(status.raft_term, self.last_write.raft_term),
            status.leader != 0,
            status.is_learner,
        ))
    }

    async fn grpc_health(&self) -> Outcome {
        let channel = client::connect(&self.address.to_string(), &e2e::dial_options()).await;
        let response =
            HealthClient::new(channel.unwrap()).check(HealthCheckRequest::default()).await?;
        Ok(response.into_inner().status().as_str_name().to_owned())
    }

    async fn route(&self, path: &str) -> Outcome {
        let response = http_get(self.address, path).await;
        // Go lists its checks in any order.
        let mut lines = Vec::from_iter(response.body().trim().lines());
        lines.sort_unstable();
        Ok(format!("{} {}", response.status().as_u16(), lines.join("; ")))
    }

    async fn applied_gauge(&self) -> Outcome {
        poll::until_async("the applied index reaches the commit index", async || {
            let page = scrape(self.address).await;
            let applied = metrics::sum(&page, metrics::APPLIED, "");
            applied > 0.0 && applied >= metrics::sum(&page, metrics::COMMITTED, "")
        })
        .await;
        Ok("reaches the commit index".to_owned())
    }
}

/// Compares a term or a revision with that of the cluster's last write.
const fn age(value: u64, of_last_write: u64) -> &'static str {
    match value {
        0 => "no",
        _ if value < of_last_write => "old",
        _ => "current",
    }
}

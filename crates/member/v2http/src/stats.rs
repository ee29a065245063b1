//! `/v2/stats/self`, `/v2/stats/leader` and `/v2/stats/store`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::Monotonic;
use go_format::GoDuration;
use http::StatusCode;
use node::Node;
use peer::{FollowerStatistics, Statistics};
use serde::Serialize;
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::reply::{self, Failure, Reply};

/// The handler of the statistics routes.
pub(crate) struct Stats {
    node: Node,
    name: String,
    transport: Arc<Statistics>,
    started: Monotonic,
    /// The wall time at `started`, in Unix nanoseconds.
    started_wall: i64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct MemberStats<'a> {
    name: &'a str,
    id: String,
    state: &'static str,
    start_time: String,
    leader_info: LeaderInfo,
    recv_append_request_cnt: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    recv_pkg_rate: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    recv_bandwidth_rate: Option<f64>,
    send_append_request_cnt: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    send_pkg_rate: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    send_bandwidth_rate: Option<f64>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LeaderInfo {
    leader: String,
    uptime: String,
    start_time: String,
}

#[derive(Serialize)]
struct LeaderStats {
    leader: String,
    followers: BTreeMap<String, Value>,
}

impl Stats {
    pub(crate) fn new(node: Node, name: String, transport: Arc<Statistics>) -> Self {
        let started = node.now();
        let started_wall = node.v2().now();
        Self { node, name, transport, started, started_wall }
    }

    pub(crate) fn member(&self) -> Reply {
        let id = self.node.member_id();
        let leadership = self.node.leadership();
        let now = self.node.now();
        let received = self.transport.received(now);
        let sent = self.transport.sent(now);
        let has_leader = leadership.leader.get() != 0;

        respond(&MemberStats {
            name: &self.name,
            id: id.to_string(),
            state: if leadership.leader == id { "StateLeader" } else { "StateFollower" },
            start_time: self.time(self.started),
            leader_info: LeaderInfo {
                leader: if has_leader { leadership.leader.to_string() } else { String::new() },
                uptime: GoDuration::from(now.since(leadership.since)).to_string(),
                start_time: self.time(leadership.since),
            },
            recv_append_request_cnt: received.count,
            recv_pkg_rate: received.rate.map(|rate| rate.messages),
            recv_bandwidth_rate: received.rate.map(|rate| rate.bytes),
            send_append_request_cnt: sent.count,
            send_pkg_rate: sent.rate.map(|rate| rate.messages),
            send_bandwidth_rate: sent.rate.map(|rate| rate.bytes),
        })
    }

    pub(crate) fn leader(&self) -> Reply {
        if !self.node.raft().is_leader {
            return Failure::Http(StatusCode::FORBIDDEN, "not current leader".into()).into_reply();
        }
        let id = self.node.member_id();
        let view = self.node.view();
        let followers = view.cluster.members().map(|member| member.id).filter(|other| *other != id);
        let followers =
            followers.map(|id| (id.to_string(), follower(&self.transport.follower(id))));
        respond(&LeaderStats { leader: id.to_string(), followers: followers.collect() })
    }

    pub(crate) fn store(&self) -> Reply {
        reply::with_type(StatusCode::OK, reply::JSON, self.node.v2().stats().to_json())
    }

    /// A monotonic time as RFC 3339, in UTC.
    fn time(&self, at: Monotonic) -> String {
        let nanos = i128::from(self.started_wall) + i128::from(at.0) - i128::from(self.started.0);
        let time = OffsetDateTime::from_unix_timestamp_nanos(nanos).ok();
        time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_default()
    }
}

fn follower(statistics: &FollowerStatistics) -> Value {
    let millis = |duration: Duration| duration.as_secs_f64() * 1e3;
    json!({
        "latency": {
            "current": millis(statistics.latest),
            "average": millis(statistics.mean()),
            "standardDeviation": millis(statistics.standard_deviation()),
            "minimum": millis(statistics.minimum),
            "maximum": millis(statistics.maximum),
        },
        "counts": { "fail": statistics.failures, "success": statistics.successes },
    })
}

/// Unlike the API's other JSON, statistics have no trailing newline.
fn respond(value: &impl Serialize) -> Reply {
    reply::with_type(StatusCode::OK, reply::JSON, reply::to_json(value))
}

//! Fetches the activity of one endpoint, or the little that a Go member's metrics have.

use activity::{Examined, Period};
use client::{Client, Safety};
use doctor::HeldBack;
use env::Monotonic;
use proto::oxetcd::v1::{ActivityDetailsRequest, ActivityResponse, ActivityRow, WatchClient};
use std::time::UNIX_EPOCH;

use crate::context::{Context, Dialer};
use crate::members;

/// What cannot be seen of a Go member.
pub const NOT_SEEN: &str = "Go etcd does not report requests by client, user or prefix, slow \
                            requests, or which watchers lag";

/// The metrics that are shown of a Go member, each with its name in the output.
const GO_METRICS: [(&str, &str); 6] = [
    ("watcher_count", "etcd_debugging_mvcc_watcher_total"),
    ("lagging_watcher_count", "etcd_debugging_mvcc_slow_watcher_total"),
    ("ranges_since_start", "etcd_mvcc_range_total"),
    ("puts_since_start", "etcd_mvcc_put_total"),
    ("received_bytes_since_start", "etcd_network_client_grpc_received_bytes_total"),
    ("sent_bytes_since_start", "etcd_network_client_grpc_sent_bytes_total"),
];

/// One endpoint at one moment.
#[derive(Clone)]
pub struct Snapshot {
    pub endpoint: String,
    pub seen: Seen,
}

/// What an oxetcd member reports.
#[derive(Clone, Default)]
pub struct Activity {
    pub response: ActivityResponse,
    pub hosts: Vec<ActivityRow>,
    pub watch_clients: Vec<WatchClient>,
    /// On the caller's wall clock, in nanoseconds since 1970.
    pub call: Period,
}

impl Activity {
    pub const fn examined(&self) -> Examined<'_> {
        Examined { response: &self.response, call: self.call }
    }
}

/// What an endpoint has shown.
#[derive(Clone)]
pub enum Seen {
    /// The second part is from the metrics, and empty if they cannot be read.
    Activity(Box<Activity>, Vec<HeldBack>),
    /// A Go member, with those of its metrics that could be read.
    Go(Vec<(&'static str, u64)>),
    /// The printable reason for a failure.
    Nothing(String),
}

/// An endpoint with its own connection, which lasts across refreshes.
pub struct Member {
    endpoint: String,
    dialer: Dialer,
    /// `None` until a login has succeeded.
    client: Option<Client>,
}

impl Member {
    pub fn new(dialer: &Dialer, endpoint: String) -> Self {
        let mut dialer = dialer.clone();
        dialer.config.endpoints = vec![endpoint.clone()];
        Self { endpoint, dialer, client: None }
    }

    pub async fn snapshot(&mut self, context: &Context) -> Snapshot {
        let seen = match self.activity(context).await {
            Ok(activity) => {
                let metrics = members::metrics(context, &self.endpoint).await;
                let held_back = metrics.map(|metrics| metrics.held_back()).unwrap_or_default();
                Seen::Activity(Box::new(activity), held_back)
            }
            Err(error) if error.is_unimplemented() => {
                let metrics = members::metrics(context, &self.endpoint).await.ok();
                let value = |(name, metric)| Some((name, metrics.as_ref()?.value(metric)? as u64));
                Seen::Go(GO_METRICS.into_iter().filter_map(value).collect())
            }
            Err(error) => Seen::Nothing(members::describe_refusal(&error)),
        };
        Snapshot { endpoint: self.endpoint.clone(), seen }
    }

    async fn activity(&mut self, context: &Context) -> Result<Activity, client::Error> {
        let client = match self.client.take() {
            Some(client) => client,
            None => context.timed(self.dialer.clone().client()).await?,
        };
        // After its own timeout the client drops the connection, which may be dead.
        let client = self.client.insert(client).with_timeout(context.globals.command_timeout);
        let now = || Monotonic(0) + UNIX_EPOCH.elapsed().unwrap_or_default();
        let start = now();
        let details = client.send(Safety::Read, &ActivityDetailsRequest::default()).await?;
        let call = Period { start, end: now() };
        let response = details.activity.unwrap_or_default();
        Ok(Activity { response, hosts: details.hosts, watch_clients: details.watch_clients, call })
    }
}

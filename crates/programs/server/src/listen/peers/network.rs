//! The node's network: the raft transport, and one-off requests to peers.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use config::Config;
use env::{Clock, Monotonic};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue};
use node::{JobSpec, Node};
use peer::client::{Client, Request};
use peer::{Connector, Event, Inbound, SnapshotOutcome, Transport};
use peer_api::{
    Database, FirstStart, Identity, Incoming, Method, Network, PeerRequest, PeerResponse, Peers,
    ResolveFuture, ResponseFuture,
};
use proto::raftpb::Message;
use proto::version::Version;
use snap::Snapshots;
use telemetry::Registry;
use tokio::runtime::Handle;
use types::{ClusterId, MemberId, locked};

use super::PeerWait;
use crate::listen::descriptors::Budgeted;

/// The limit on a peer's response, which may list all keys of a lease.
const RESPONSE_BYTES_MAX: usize = 100 << 20;
/// The most inbound events that share one step of raft.
const BATCH_EVENTS_MAX: usize = 1024;
const CLUSTER_ID: &str = peer_api::CLUSTER_ID_HEADER;

/// Implements the node's [`Network`] with the `peer` crate.
pub struct PeerNetwork {
    client: Client,
    connector: Arc<dyn Connector>,
    advertised: Vec<String>,
    dial_timeout: Duration,
    read_timeout: Duration,
    write_timeout: Duration,
    snapshots: Snapshots,
    clock: Arc<dyn Clock>,
    registry: Registry,
    /// The runtime that the transport runs in.
    runtime: Handle,
    wait: Arc<PeerWait>,
    /// The started transport, from [`Network::enter`] until [`attach`](Self::attach) takes it.
    entered: Mutex<Option<(Transport, Inbound)>>,
}

impl PeerNetwork {
    /// Creates the network from the configuration. Raft messages are handled in `runtime`.
    pub fn new(
        config: &Config,
        snapshots: Snapshots,
        clock: Arc<dyn Clock>,
        connector: Arc<dyn Connector>,
        registry: &Registry,
        runtime: &Handle,
        wait: &Arc<PeerWait>,
    ) -> Self {
        Self {
            client: Client::new(Arc::new(Budgeted::new(Arc::clone(&connector)))),
            connector,
            advertised: config.advertise_peer_urls.iter().map(ToString::to_string).collect(),
            dial_timeout: Duration::from_secs(1) + config.election,
            read_timeout: config.raft_read_timeout,
            write_timeout: config.raft_write_timeout,
            snapshots,
            clock,
            registry: registry.clone(),
            runtime: runtime.clone(),
            wait: Arc::clone(wait),
            entered: Mutex::default(),
        }
    }

    /// Starts delivering inbound events to the node, and returns the transport.
    ///
    /// # Panics
    /// If the node has not started the transport yet, or on a second call.
    pub fn attach(&self, node: &Node) -> Transport {
        let entered = locked(&self.entered).take();
        let (transport, mut inbound) =
            entered.expect("the node starts the transport during startup");

        // This job runs beside the connections, and a panic loses only the events in progress.
        let job = node.jobs().get(JobSpec::on_demand("peer-messages"));
        let receiver = node.clone();
        self.runtime.spawn(async move {
            while let Err(panic) = job.attempt(deliver_inbound(&receiver, &mut inbound)).await {
                tokio::time::sleep(panic.pause).await;
            }
        });

        let job = node.jobs().get(JobSpec::on_demand("peer-exits"));
        let receiver = node.clone();
        let source = transport.clone();
        self.runtime.spawn(async move {
            while let Err(panic) = job.attempt(deliver_exits(&receiver, &source)).await {
                tokio::time::sleep(panic.pause).await;
            }
        });
        transport
    }
}

/// Delivers inbound events to the node. Proposals stay queued while the node has no leader or no
/// capacity for them.
async fn deliver_inbound(node: &Node, inbound: &mut Inbound) {
    loop {
        let event = if node.takes_proposals() {
            inbound.next().await
        } else {
            tokio::select! {
                event = inbound.next_without_proposals() => event,
                () = node.proposals_wanted() => continue,
            }
        };
        let Some(event) = event else { return };
        let ready = std::iter::from_fn(|| inbound.try_next(node.takes_proposals()));
        node.receive_all(std::iter::once(event).chain(ready).take(BATCH_EVENTS_MAX).map(incoming));
    }
}

/// Reports the exits of peers to the node, until it stops.
async fn deliver_exits(node: &Node, transport: &Transport) {
    loop {
        tokio::select! {
            peer = transport.next_exit() => node.receive(Incoming::Exited(peer)),
            () = node.stopped() => return,
        }
    }
}

fn incoming(event: Event) -> Incoming {
    match event {
        Event::Message(message) => Incoming::Message(Box::new(message)),
        Event::Snapshot(message) => Incoming::Snapshot(Box::new(message)),
        Event::Unreachable(member) => Incoming::Unreachable(member),
        Event::SnapshotStatus { to, outcome } => {
            Incoming::SnapshotSent { to, arrived: outcome == SnapshotOutcome::Finished }
        }
        Event::RemovedBy(peer) => Incoming::RemovedBy(peer),
    }
}

impl Network for PeerNetwork {
    fn request(&self, request: PeerRequest) -> ResponseFuture {
        let client = self.client.clone();
        Box::pin(async move { send_request(&client, request).await })
    }

    fn resolve(&self, host: &str) -> ResolveFuture {
        let host = host.to_owned();
        Box::pin(async move {
            let name = host.rsplit_once(':').map_or(&*host, |(name, _)| name);
            let failed = |error: std::io::Error| lookup_failure(name, &error.to_string());
            let found = dial::resolve_host_port(&host).await.map_err(failed)?;
            let first = found.first().ok_or_else(|| lookup_failure(name, UNKNOWN_HOST))?;
            Ok(first.to_string())
        })
    }

    fn report(&self, step: FirstStart) {
        self.wait.record(step);
    }

    fn enter(&self, identity: &Identity) -> Arc<dyn Peers> {
        let snapshots = self.snapshots.clone();
        let clock = Arc::clone(&self.clock);
        let registry = self.registry.clone();
        let defaults =
            peer::Options::new(identity.member, identity.cluster, snapshots, clock, registry);

        // The transport's tasks must run in the peers' runtime.
        let _entered = self.runtime.enter();
        let (transport, inbound) = Transport::start(peer::Options {
            advertised: self.advertised.clone(),
            advertised_version: identity.advertised_version,
            removed: identity.removed.clone(),
            dial_timeout: self.dial_timeout,
            read_timeout: self.read_timeout,
            write_timeout: self.write_timeout,
            connector: Arc::clone(&self.connector),
            ..defaults
        });

        let mut entered = locked(&self.entered);
        *entered = Some((transport.clone(), inbound));
        Arc::new(Links(transport))
    }
}

/// The system resolver's text for a name that does not exist.
const UNKNOWN_HOST: &str = "Name or service not known";

/// Formats a lookup error, with Go's text if the name does not exist.
fn lookup_failure(name: &str, error: &str) -> String {
    let reason = error.rsplit(": ").next().unwrap_or(error);
    let reason = if reason == UNKNOWN_HOST { "no such host" } else { reason };
    format!("lookup {name}: {reason}")
}

async fn send_request(client: &Client, request: PeerRequest) -> Result<PeerResponse, String> {
    let url = request.url.parse().map_err(|error: peer::UrlError| error.to_string())?;

    let mut headers = HeaderMap::new();
    let value = |text: &str| HeaderValue::from_str(text).map_err(|error| error.to_string());
    if let Some(cluster) = request.cluster {
        headers.insert(CLUSTER_ID, value(&cluster.to_string())?);
    }
    if let Some(token) = &request.token {
        let mut token = value(token)?;
        token.set_sensitive(true);
        headers.insert(AUTHORIZATION, token);
    }
    let (content_type, body) = request.body.unzip();
    if let Some(content_type) = content_type {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    }

    let http_request = Request {
        method: match request.method {
            Method::Get => http::Method::GET,
            Method::Post => http::Method::POST,
        },
        url: &url,
        path: &request.path,
        headers,
        body: body.unwrap_or_default(),
        timeout: request.timeout,
        response_bytes_max: RESPONSE_BYTES_MAX,
    };
    let response = client.send(http_request).await.map_err(|error| error.to_string())?;

    let header = |name| response.headers.get(name).and_then(|value| value.to_str().ok());
    let cluster = header(CLUSTER_ID);
    Ok(PeerResponse {
        status: response.status.as_u16(),
        cluster: cluster.and_then(membership::ids::parse).map(ClusterId),
        content_type: None,
        body: response.body,
    })
}

/// Adapts the transport to the node's [`Peers`] trait.
struct Links(Transport);

impl Peers for Links {
    fn send(&self, messages: Vec<Message>) {
        self.0.send(messages);
    }

    fn send_snapshot(&self, message: Message, database: Database) {
        self.0.send_snapshot(message, database.size, database.content);
    }

    fn report_withheld(&self, to: MemberId) {
        self.0.report_withheld(to);
    }

    fn add_peer(&self, id: MemberId, urls: &[String]) {
        self.0.add_peer(id, urls);
    }

    fn update_peer(&self, id: MemberId, urls: &[String]) {
        self.0.update_peer(id, urls);
    }

    fn remove_peer(&self, id: MemberId) {
        self.0.remove_peer(id);
    }

    fn active_since(&self, id: MemberId) -> Option<Monotonic> {
        self.0.active_since(id)
    }

    fn round_trip(&self, id: MemberId) -> Option<Duration> {
        self.0.round_trip(id)
    }

    fn has_failed_probe(&self, id: MemberId) -> bool {
        self.0.has_failed_probe(id)
    }

    fn accepts_bound_proposals(&self, id: MemberId) -> bool {
        self.0.accepts_bound_proposals(id)
    }

    fn set_advertised_version(&self, level: Version) {
        self.0.set_advertised_version(level);
    }

    fn stop(&self) {
        self.0.stop();
    }
}

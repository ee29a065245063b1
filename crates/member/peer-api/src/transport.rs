//! The network as a member sees it: traits, so that tests and the simulator can replace the
//! sockets.
//!
//! [`Network`] sends single requests, also to a cluster that this member has not joined yet.
//! [`Peers`] sends raft messages. Sending never blocks: an undeliverable message is dropped, which
//! raft tolerates, and reported as [`Incoming::Unreachable`].

use std::future::Future;
use std::io::Read;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::Monotonic;
use proto::raftpb::Message;
use proto::version::Version;
use types::{ClusterId, MemberId};

/// The header that carries the cluster ID in requests and responses.
pub const CLUSTER_ID_HEADER: &str = "x-etcd-cluster-id";

pub(super) const JSON: &str = "application/json";
pub(super) const TEXT: &str = "text/plain; charset=utf-8";
pub(super) const PROTOBUF: &str = "application/protobuf";

/// Access to other members.
pub trait Network: Send + Sync {
    /// Sends a request to the peer at `request.url`.
    fn request(&self, request: PeerRequest) -> ResponseFuture;

    /// Resolves `host:port` to `address:port`.
    fn resolve(&self, host: &str) -> ResolveFuture;

    /// Reports the progress of a member that has no WAL yet.
    fn report(&self, _: FirstStart) {}

    /// Starts the raft transport under this identity. From then on peers can reach the member.
    fn enter(&self, identity: &Identity) -> Arc<dyn Peers>;
}

/// A step in the wait of a member without a WAL for its peers. A step may be reported repeatedly.
#[derive(Clone, Debug)]
pub enum FirstStart {
    /// The peer listener must give this response to `GET /members` until the member runs, because
    /// the other initial members wait for it.
    Lists(PeerResponse),
    /// Too few peers have responded, or the member looks at its backup.
    Waits,
    /// The wait lasts, although the peers that respond would be a quorum with this member.
    WaitsWithQuorum,
}

/// A pending response. The error is a human-readable message.
pub type ResponseFuture = Pin<Box<dyn Future<Output = Result<PeerResponse, String>> + Send>>;

/// A pending name lookup. The error is a human-readable message.
pub type ResolveFuture = Pin<Box<dyn Future<Output = Result<String, String>> + Send>>;

/// A request to one of the peer endpoints (`docs/dev/formats/peer.md`).
#[derive(Clone, PartialEq, Eq)]
pub struct PeerRequest {
    /// The peer URL. Ignored on the serving side.
    pub url: String,
    /// The HTTP method.
    pub method: Method,
    /// The endpoint's path.
    pub path: String,
    /// `X-Etcd-Cluster-ID`.
    pub cluster: Option<ClusterId>,
    /// `Authorization`.
    pub token: Option<String>,
    /// The `Content-Type` and the body.
    pub body: Option<(&'static str, Bytes)>,
    /// The timeout for the whole exchange.
    pub timeout: Duration,
}

/// Omits the token and the body.
impl std::fmt::Debug for PeerRequest {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("PeerRequest")
            .field("url", &self.url)
            .field("method", &self.method)
            .field("path", &self.path)
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

/// The HTTP methods that the endpoints use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Method {
    /// `GET`.
    Get,
    /// `POST`.
    Post,
}

/// The response to a [`PeerRequest`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PeerResponse {
    /// The HTTP status.
    pub status: u16,
    /// `X-Etcd-Cluster-ID`.
    pub cluster: Option<ClusterId>,
    /// `Content-Type`.
    pub content_type: Option<&'static str>,
    /// The whole body.
    pub body: Bytes,
}

/// What the transport needs to know about the local member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The cluster ID.
    pub cluster: ClusterId,
    /// The local member's ID.
    pub member: MemberId,
    /// Members that were permanently removed.
    pub removed: Vec<MemberId>,
    /// The server version to report to peers.
    pub advertised_version: Version,
}

/// The raft transport to the other members.
pub trait Peers: Send + Sync {
    /// Sends each message to its `to` member. Messages to unknown members are dropped.
    fn send(&self, messages: Vec<Message>);

    /// Sends a snapshot message followed by a database. The outcome is always reported as
    /// [`Incoming::SnapshotSent`].
    fn send_snapshot(&self, message: Message, database: Database);

    /// Reports a message that was not sent, because the peer's history is unchecked or differs.
    fn report_withheld(&self, _: MemberId) {}

    /// Adds a peer.
    fn add_peer(&self, id: MemberId, urls: &[String]);

    /// Changes a peer's URLs.
    fn update_peer(&self, id: MemberId, urls: &[String]);

    /// Removes a peer permanently.
    fn remove_peer(&self, id: MemberId);

    /// Since when the peer has been connected; `None` while it is not.
    fn active_since(&self, id: MemberId) -> Option<Monotonic>;

    /// The round-trip time of the latest probes; `None` if they failed, or if none are sent.
    fn round_trip(&self, _: MemberId) -> Option<Duration> {
        None
    }

    /// Whether a latest probe failed, which shows that the peer cannot be dialed.
    fn has_failed_probe(&self, _: MemberId) -> bool {
        false
    }

    /// Whether the peer has said that it accepts a `MsgProp` with a term. oxetcd 0.8.0 drops such a
    /// message, and Go etcd can panic on one.
    fn accepts_bound_proposals(&self, _: MemberId) -> bool {
        false
    }

    /// Changes the server version reported to peers.
    fn set_advertised_version(&self, advertised_version: Version);

    /// Closes all connections.
    fn stop(&self);
}

/// A database to send with a snapshot.
pub struct Database {
    /// The size in bytes.
    pub size: u64,
    /// The file's content.
    pub content: Box<dyn Read + Send>,
}

/// A message or event from the transport.
#[derive(Debug)]
pub enum Incoming {
    /// A raft message from a peer.
    Message(Box<Message>),
    /// A snapshot message whose database is already on disk under its final name.
    Snapshot(Box<Message>),
    /// Recent messages to this member were not delivered.
    Unreachable(MemberId),
    /// This member's connections have closed, and its address refuses new ones.
    Exited(MemberId),
    /// A snapshot transfer has finished or failed.
    SnapshotSent {
        /// The receiver.
        to: MemberId,
        /// Whether the transfer succeeded.
        arrived: bool,
    },
    /// This peer reports that the local member was removed from the cluster.
    RemovedBy(MemberId),
}

/// A network without peers, for a single member.
pub struct Alone;

impl Network for Alone {
    fn request(&self, request: PeerRequest) -> ResponseFuture {
        Box::pin(async move { Err(format!("no peer at {}", request.url)) })
    }

    fn resolve(&self, host: &str) -> ResolveFuture {
        let host = host.to_owned();
        Box::pin(async move { Ok(host) })
    }

    fn enter(&self, _: &Identity) -> Arc<dyn Peers> {
        Arc::new(Self)
    }
}

impl Peers for Alone {
    fn send(&self, _: Vec<Message>) {}
    fn send_snapshot(&self, _: Message, _: Database) {}
    fn add_peer(&self, _: MemberId, _: &[String]) {}
    fn update_peer(&self, _: MemberId, _: &[String]) {}
    fn remove_peer(&self, _: MemberId) {}
    fn active_since(&self, _: MemberId) -> Option<Monotonic> {
        None
    }
    fn set_advertised_version(&self, _: Version) {}
    fn stop(&self) {}
}

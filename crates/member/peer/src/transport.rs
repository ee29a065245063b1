//! The transport's public interface.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::Monotonic;
use http::{Request, Response};
use http_body::Body;
use proto::raftpb::Message;
use proto::version::Version;
use types::MemberId;

use crate::inbound::{Inbound, Inbox};
use crate::members::Members;
use crate::options::Options;
use crate::reply::ReplyBody;
use crate::serve;
use crate::shared::Shared;
use crate::statistics::Statistics;

/// Exchanges raft messages with peers. Clones share the same transport.
///
/// No method blocks on a peer. All but [`serve`](Self::serve) may be called from any thread.
#[derive(Clone)]
pub struct Transport {
    shared: Arc<Shared>,
    members: Arc<Members>,
}

impl Transport {
    /// Starts a transport without peers. Its tasks run on the current tokio runtime.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    #[must_use]
    pub fn start(options: Options) -> (Self, Inbound) {
        let (inbox, inbound) = Inbox::new();
        let shared = Arc::new(Shared::new(options, inbox));
        let members = Arc::new(Members::new(Arc::clone(&shared)));
        (Self { shared, members }, inbound)
    }

    /// Sends messages. A message to id 0 or to an unknown member is dropped. So is one whose queue
    /// is full; the inbound queue then reports its peer as unreachable. A `MsgSnap` needs
    /// [`send_snapshot`](Self::send_snapshot).
    pub fn send(&self, messages: Vec<Message>) {
        self.members.send(messages);
    }

    /// Sends a snapshot `message` with its database, `size` bytes of `body`. A dedicated thread
    /// reads `body` and drops it when it is no longer needed. The inbound queue reports the
    /// outcome. Does nothing if the recipient is not a peer.
    pub fn send_snapshot(&self, message: Message, size: u64, body: Box<dyn Read + Send>) {
        if let Some(peer) = self.members.peer(MemberId(message.to)) {
            peer.send_snapshot(message, size, body);
        }
    }

    /// Reports a message that the caller has dropped. It counts as a failed send if the peer is not
    /// connected, because etcd's stock alert on absent members reads that counter.
    pub fn report_withheld(&self, to: MemberId) {
        if self.members.peer(to).is_some_and(|peer| peer.active_since().is_none()) {
            self.shared.metrics.sent_failure(to);
        }
    }

    /// Adds a peer and connects to it. Does nothing if the peer already exists.
    pub fn add_peer(&self, id: MemberId, urls: &[String]) {
        self.members.add_peer(id, urls);
    }

    /// Replaces a peer's URLs. Does nothing if there is no such peer.
    pub fn update_peer(&self, id: MemberId, urls: &[String]) {
        self.members.update_peer(id, urls);
    }

    /// Drops a peer that was permanently removed from the cluster, and rejects it from now on.
    pub fn remove_peer(&self, id: MemberId) {
        self.members.remove_peer(id);
    }

    /// The time since which a peer has been continuously connected; `None` if it is not connected.
    #[must_use]
    pub fn active_since(&self, id: MemberId) -> Option<Monotonic> {
        self.members.peer(id)?.active_since()
    }

    /// Waits for a peer whose process seems to have exited: its streams in both directions have
    /// closed, and its address refuses connections. A firewall can look the same. A peer is
    /// reported repeatedly for up to a second. Cancel safe.
    pub async fn next_exit(&self) -> MemberId {
        self.shared.exits.next().await
    }

    /// Whether a stream that the peer has dialed is open, which shows that it reaches this member.
    #[must_use]
    pub fn is_dialed_by(&self, id: MemberId) -> bool {
        self.members.peer(id).is_some_and(|peer| peer.has_outgoing_stream())
    }

    /// The shorter round-trip time of the last probes on a peer's two routes; `None` if each has
    /// failed or is still to come.
    #[must_use]
    pub fn round_trip(&self, id: MemberId) -> Option<Duration> {
        self.members.peer(id)?.round_trip()
    }

    /// Whether the last probe on either of a peer's two routes failed. The snapshot route dials
    /// again every minute.
    #[must_use]
    pub fn has_failed_probe(&self, id: MemberId) -> bool {
        self.members.peer(id).is_some_and(|peer| peer.has_failed_probe())
    }

    /// Whether the peer's latest stream or post said that it accepts a `MsgProp` with a term.
    #[must_use]
    pub fn accepts_bound_proposals(&self, id: MemberId) -> bool {
        self.members.peer(id).is_some_and(|peer| peer.status().accepts_bound_proposals())
    }

    /// Changes the server version advertised to peers.
    pub fn set_advertised_version(&self, version: Version) {
        self.shared.set_advertised_version(version);
    }

    /// The statistics of append messages. The first call starts collecting them.
    #[must_use]
    pub fn statistics(&self) -> Arc<Statistics> {
        Arc::clone(self.shared.statistics.get_or_init(Arc::default))
    }

    /// Handles a request whose path is `/raft` or below.
    pub async fn serve<B>(&self, request: Request<B>) -> Response<ReplyBody>
    where
        B: Body<Data = Bytes> + Send + Unpin,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        serve::serve(&self.shared, &self.members, request).await
    }

    /// Closes all connections. [`Inbound::next`] returns `None` once the queue is drained.
    pub fn stop(&self) {
        self.members.stop();
        self.shared.inbox.stop();
    }
}

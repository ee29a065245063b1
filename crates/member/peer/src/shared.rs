//! The state that all parts of a transport share: identity, connection settings and the inbound
//! queue.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use env::{Clock, Monotonic};
use http::header::HOST;
use http::{HeaderValue, Method, request};
use proto::raftpb::{Message, MessageType};
use proto::version::{MIN_CLUSTER, Version};
use snap::Snapshots;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use types::{ClusterId, MemberId, locked};

use crate::address::PeerUrl;
use crate::connect::Connector;
use crate::exits::Exits;
use crate::headers;
use crate::inbound::{Credits, Inbox};
use crate::limits;
use crate::metrics::Metrics;
use crate::options::Options;
use crate::statistics::Statistics;

/// Why a message must not reach raft. `Display` prints etcd's response text.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Forbidden {
    #[error("cannot process message from removed member")]
    Removed,
    #[error("cannot process message to mismatch member")]
    OtherMember,
}

/// The state that all parts of a transport share.
pub(crate) struct Shared {
    pub(crate) local: MemberId,
    pub(crate) cluster: ClusterId,
    advertised: HeaderValue,
    advertised_version: Mutex<Version>,
    removed: RwLock<BTreeSet<MemberId>>,
    pub(crate) dial_timeout: Duration,
    pub(crate) read_timeout: Duration,
    pub(crate) write_timeout: Duration,
    pub(crate) snapshots: Snapshots,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) connector: Arc<dyn Connector>,
    pub(crate) metrics: Metrics,
    pub(crate) statistics: OnceLock<Arc<Statistics>>,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) exits: Exits,
    pub(crate) runtime: Handle,
    /// The credits that all senders other than peers share.
    pub(crate) unknown_senders: Credits,
    pub(crate) snapshots_sent: Arc<Semaphore>,
}

impl Shared {
    pub(crate) fn new(options: Options, inbox: Arc<Inbox>) -> Self {
        let advertised = HeaderValue::from_str(&options.advertised.join(","));
        Self {
            local: options.local,
            cluster: options.cluster,
            // Valid URLs are always valid header values.
            advertised: advertised.unwrap_or(HeaderValue::from_static("")),
            advertised_version: Mutex::new(options.advertised_version),
            removed: RwLock::new(options.removed.into_iter().collect()),
            dial_timeout: options.dial_timeout,
            read_timeout: options.read_timeout,
            write_timeout: options.write_timeout,
            snapshots: options.snapshots,
            clock: options.clock,
            connector: options.connector,
            metrics: Metrics::new(&options.registry),
            statistics: OnceLock::new(),
            inbox,
            exits: Exits::default(),
            runtime: Handle::current(),
            unknown_senders: Credits::new(),
            snapshots_sent: Arc::new(Semaphore::new(limits::SNAPSHOTS_SENT_MAX)),
        }
    }

    /// Scales a timeout that suits the default election timeout in proportion to the dial timeout,
    /// which grows with `--election-timeout`.
    pub(crate) fn scaled(&self, timeout: Duration) -> Duration {
        timeout.mul_f64(self.dial_timeout.div_duration_f64(limits::DIAL_TIMEOUT).max(1.0))
    }

    pub(crate) fn now(&self) -> Monotonic {
        self.clock.now()
    }

    /// The server version advertised to peers.
    pub(crate) fn advertised_version(&self) -> Version {
        *locked(&self.advertised_version)
    }

    pub(crate) fn set_advertised_version(&self, version: Version) {
        *locked(&self.advertised_version) = version;
    }

    /// Whether a member was permanently removed.
    pub(crate) fn is_removed(&self, id: MemberId) -> bool {
        self.removed.read().unwrap_or_else(PoisonError::into_inner).contains(&id)
    }

    /// All permanently removed members.
    pub(crate) fn removed(&self) -> Vec<MemberId> {
        let removed = self.removed.read().unwrap_or_else(PoisonError::into_inner);
        removed.iter().copied().collect()
    }

    pub(crate) fn set_removed(&self, id: MemberId) {
        self.removed.write().unwrap_or_else(PoisonError::into_inner).insert(id);
    }

    /// The statistics, if they are collected and the message counts for them.
    pub(crate) fn statistics_for(&self, message: &Message) -> Option<&Statistics> {
        let statistics = self.statistics.get()?;
        (message.message_type == MessageType::App).then_some(&**statistics)
    }

    /// Checks that a message is addressed to this member and is not from a removed one, and counts
    /// it as received.
    pub(crate) fn admit(&self, message: &Message) -> Result<(), Forbidden> {
        let from = MemberId(message.from);
        let to = MemberId(message.to);
        if self.is_removed(from) {
            tracing::warn!(
                "local-member-id" = %self.local,
                "removed-member-id" = %from,
                "rejected Raft message from removed member"
            );
            return Err(Forbidden::Removed);
        }
        if to != self.local {
            tracing::warn!(
                "local-member-id" = %self.local,
                "mismatch-member-id" = %to,
                "rejected Raft message to mismatch member"
            );
            return Err(Forbidden::OtherMember);
        }

        if let Some(statistics) = self.statistics_for(message) {
            statistics.record_received(self.now(), message.encoded_len());
        }
        Ok(())
    }

    /// A request builder with the headers that the raft endpoints require.
    pub(crate) fn request(&self, method: Method, url: &PeerUrl, path: &str) -> request::Builder {
        request::Builder::new()
            .method(method)
            .uri(path)
            .header(HOST, url.host_header())
            .header(headers::SERVER_FROM, self.local.to_string())
            .header(headers::SERVER_VERSION, self.advertised_version().to_string())
            .header(headers::MIN_CLUSTER_VERSION, MIN_CLUSTER.to_string())
            .header(headers::CLUSTER_ID, self.cluster.to_string())
            .header(headers::PEER_URLS, self.advertised.clone())
            .header(headers::BOUND_PROPOSALS, "true")
    }
}

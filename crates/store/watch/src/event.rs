//! The hub's input events and output actions.

use std::sync::Arc;

use proto::error::Error;
use proto::raw::WatchResponse;
use types::KeyRange;

use crate::{Kind, Permissions};

/// Identifies a client's watch stream.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct StreamId(pub u64);

/// An event type that a watcher filters out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Filter {
    /// Drop put events.
    NoPut,
    /// Drop delete events.
    NoDelete,
}

impl Filter {
    pub(crate) const fn excludes(self, kind: Kind) -> bool {
        matches!((self, kind), (Self::NoPut, Kind::Put) | (Self::NoDelete, Kind::Delete))
    }
}

/// A request to create a watch, already authorized.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Create {
    /// The id chosen by the client, or 0 to let the hub assign one.
    pub watch_id: i64,
    /// The keys to watch.
    pub range: KeyRange,
    /// The first revision to send, or 0 to start after the current revision.
    pub start_revision: i64,
    /// The event types to drop.
    pub filters: Vec<Filter>,
    /// Include the previous key-value in each event.
    pub prev_kv: bool,
    /// Send progress notifications while the watch is idle, and after [probes](crate::Probes).
    pub progress_notify: bool,
    /// Allow large responses to be split into fragments.
    pub fragment: bool,
}

/// An input to the hub.
#[derive(Clone, Debug)]
pub enum Event<H> {
    /// A new view, after a write, a commit or a compaction.
    View(H),
    /// The store was replaced by one with a longer version of the same history. Revisions that the
    /// new store has compacted may be gone, even if the hub has not seen them yet.
    Replaced(H),
    /// A client opened a stream.
    Open(StreamId),
    /// An open stream shares the connection with this number. Must precede its create requests.
    Connection(StreamId, u64),
    /// An open stream belongs to this user, whose name is empty if it is anonymous. Until then, its
    /// watchers need no permission.
    User(StreamId, String),
    /// The permissions have changed. Must precede the first view with a later write.
    Permissions(Arc<dyn Permissions>),
    /// A stream was closed.
    Close(StreamId),
    /// A client requests a watch.
    Create(StreamId, Create),
    /// A create request was rejected, with this reason.
    Refuse(StreamId, String),
    /// A client cancels a watch.
    Cancel(StreamId, i64),
    /// A client requests a progress notification.
    Progress(StreamId),
    /// This many bytes of responses left a stream's queue.
    Drained(StreamId, usize),
    /// Progress notifications are due for one of the [`PROGRESS_SLOTS`](crate::PROGRESS_SLOTS)
    /// slots.
    ProgressTick(u64),
    /// [`TICK_INTERVAL`](crate::TICK_INTERVAL) has passed. Expires pauses, and the earlier views
    /// that were already retained at the previous tick. Watchers that still need those views are
    /// cancelled as compacted.
    Tick,
    /// Changes nothing. It wakes the hub's caller, for [`Hub::lagging`](crate::Hub::lagging) or
    /// [`Hub::respond_to_probes`](crate::Hub::respond_to_probes).
    Wake,
}

/// An output of the hub, for the caller to perform.
#[derive(Clone, PartialEq, Debug)]
pub enum Action {
    /// Queue a response. Its header holds only the revision. The caller reports its
    /// [weight](crate::weight) in an [`Event::Drained`] once it leaves the queue.
    Send(StreamId, WatchResponse),
    /// End a stream after its queued responses, because it has lost its last watcher for this
    /// reason. The caller then reports [`Event::Close`].
    End(StreamId, Error),
}

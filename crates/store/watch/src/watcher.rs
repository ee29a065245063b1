//! The state of a single watch.

use types::KeyRange;

use crate::{Create, Filter, Kind, StreamId};

/// The position of a watch created at a compacted revision. No view contains it.
pub(crate) const COMPACTED: i64 = i64::MIN;

/// Rises with each probe of a watcher, and falls with each progress request. It stays high only for
/// a client that keeps probing, and not for one that happened to get the missing key once.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProbeCredit(u8);

impl ProbeCredit {
    /// An API server spreads its probes over all members, and requests progress for those that
    /// went elsewhere. With seven members, that is six requests for each probe here.
    const PER_PROBE: u8 = 8;

    pub(crate) fn record_probe(&mut self) {
        self.0 = (self.0 + Self::PER_PROBE).min(2 * Self::PER_PROBE);
    }

    pub(crate) const fn record_request(&mut self) {
        self.0 = self.0.saturating_sub(1);
    }

    /// Whether it is more than one probe gives.
    pub(crate) const fn is_high(self) -> bool {
        self.0 > Self::PER_PROBE
    }
}

/// A watch and its position in the history.
#[derive(Debug)]
pub(crate) struct Watcher {
    pub(crate) stream: StreamId,
    pub(crate) watch_id: i64,
    pub(crate) range: KeyRange,
    filters: Vec<Filter>,
    pub(crate) prev_kv: bool,
    pub(crate) fragment: bool,
    /// The client requested progress notifications while the watch is idle.
    pub(crate) progress_notify: bool,
    /// Shows whether the watcher's client reads as Kubernetes does.
    pub(crate) probe_credit: ProbeCredit,
    /// No event was sent to the watcher since the last progress tick.
    pub(crate) idle: bool,
    /// The first revision not yet sent. This may be below the hub's revision for a synced watcher,
    /// or below the [position](crate::lagging) of a lagging one. No revision in between then had
    /// events for it.
    pub(crate) next: i64,
    /// The revision of the last event or progress notification; at first, the one before the start.
    /// The header of a response with events does not count, because Go's clients ignore it.
    pub(crate) reported: i64,
    pub(crate) synced: bool,
    /// The watcher has not been synced since it regained its permission.
    pub(crate) lags_after_pause: bool,
}

impl Watcher {
    pub(crate) fn new(stream: StreamId, watch_id: i64, create: Create, next: i64) -> Self {
        Self {
            stream,
            watch_id,
            range: create.range,
            filters: create.filters,
            prev_kv: create.prev_kv,
            fragment: create.fragment,
            progress_notify: create.progress_notify,
            probe_credit: ProbeCredit::default(),
            idle: true,
            next,
            reported: next.saturating_sub(1),
            synced: false,
            lags_after_pause: false,
        }
    }

    /// Whether a change to a watched key passes the watcher's position and filters.
    pub(crate) fn wants(&self, revision: i64, kind: Kind) -> bool {
        let is_new = revision >= self.next;
        env::planted!("watch-hears-the-past", is_new = true);
        is_new && !self.filters.iter().any(|filter| filter.excludes(kind))
    }
}

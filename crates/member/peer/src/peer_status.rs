//! The state that all connections to one member share: its URLs, whether it is active, and its
//! credits.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use env::Monotonic;
use http::HeaderMap;
use telemetry::{Counter, Gauge};
use tokio::sync::Notify;
use types::{MemberId, locked};

use crate::address::PeerUrl;
use crate::headers;
use crate::inbound::Credits;
use crate::shared::Shared;

/// The minimum interval between repeats of the same warning about one peer.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// The state that all connections to one member share.
pub(crate) struct PeerStatus {
    pub(crate) shared: Arc<Shared>,
    pub(crate) id: MemberId,
    urls: Mutex<Urls>,
    activity: Mutex<Activity>,
    /// One for each route.
    probes: Mutex<[LastProbe; 2]>,
    accepts_bound_proposals: AtomicBool,
    /// The number of open streams that the member has dialed.
    pub(crate) outgoing_streams: AtomicUsize,
    /// Notified when the member dials a stream, which shows that it can be dialed too.
    pub(crate) dialed: Notify,
    pub(crate) credits: Credits,
    pub(crate) sent_bytes: Counter,
    pub(crate) received_bytes: Counter,
    pub(crate) sending_full: LogLimiter,
    pub(crate) receiving_full: LogLimiter,
}

/// The result of a route's last probe.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum LastProbe {
    #[default]
    Pending,
    Failed,
    Took(Duration),
}

/// Whether the member is reachable and, if so, since when.
#[derive(Clone, Copy)]
enum Activity {
    Inactive,
    Active(Monotonic),
    /// The member is no longer tracked; late reports from its connections are ignored.
    Retired,
}

/// The member's URLs. One is used until it fails.
struct Urls {
    list: Vec<PeerUrl>,
    picked: usize,
}

/// Describes a failure for the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Failure {
    /// The name of the connection.
    pub(crate) source: &'static str,
    /// The operation that failed, as a verb.
    pub(crate) action: &'static str,
}

impl PeerStatus {
    /// The status of a member that has not been contacted yet.
    pub(crate) fn new(shared: Arc<Shared>, id: MemberId, urls: Vec<PeerUrl>) -> Self {
        let sent_bytes = shared.metrics.sent_bytes(id);
        let received_bytes = shared.metrics.received_bytes(id);
        // Creates the series, so that `rate()` sees the first probe.
        shared.metrics.round_trip(id);
        Self {
            shared,
            id,
            urls: Mutex::new(Urls { list: urls, picked: 0 }),
            activity: Mutex::new(Activity::Inactive),
            probes: Mutex::default(),
            accepts_bound_proposals: AtomicBool::new(false),
            outgoing_streams: AtomicUsize::new(0),
            dialed: Notify::new(),
            credits: Credits::new(),
            sent_bytes,
            received_bytes,
            sending_full: LogLimiter::default(),
            receiving_full: LogLimiter::default(),
        }
    }

    /// The URL to use; `None` if there is no valid one.
    pub(crate) fn pick(&self) -> Option<PeerUrl> {
        let urls = self.urls();
        urls.list.get(urls.picked).cloned()
    }

    /// Switches to the next URL if `url` is the one in use.
    pub(crate) fn failed(&self, url: &PeerUrl) {
        let mut urls = self.urls();
        if urls.list.get(urls.picked) == Some(url) {
            urls.picked = (urls.picked + 1) % urls.list.len();
        }
    }

    pub(crate) fn set_urls(&self, list: Vec<PeerUrl>) {
        *self.urls() = Urls { list, picked: 0 };
    }

    /// A copy of all the member's URLs.
    pub(crate) fn all_urls(&self) -> Vec<PeerUrl> {
        self.urls().list.clone()
    }

    pub(crate) fn active_since(&self) -> Option<Monotonic> {
        match *self.activity() {
            Activity::Active(since) => Some(since),
            Activity::Inactive | Activity::Retired => None,
        }
    }

    pub(crate) fn probes(&self) -> MutexGuard<'_, [LastProbe; 2]> {
        locked(&self.probes)
    }

    /// Reads the headers of a stream or a post, before raft gets its messages. The member may have
    /// been restarted as another program.
    ///
    /// A broken stream changes nothing, or the writes just after a leader's death would be unbound.
    pub(crate) fn note_support(&self, headers: &HeaderMap) {
        let accepts = headers.contains_key(headers::BOUND_PROPOSALS);
        self.accepts_bound_proposals.store(accepts, Ordering::Relaxed);
    }

    pub(crate) fn accepts_bound_proposals(&self) -> bool {
        self.accepts_bound_proposals.load(Ordering::Relaxed)
    }

    pub(crate) fn has_outgoing_stream(&self) -> bool {
        self.outgoing_streams.load(Ordering::Relaxed) > 0
    }

    pub(crate) fn is_active(&self) -> bool {
        self.active_since().is_some()
    }

    /// Marks the member as active, because a connection works.
    pub(crate) fn activate(&self) {
        let mut activity = self.activity();
        if matches!(*activity, Activity::Inactive) {
            tracing::info!("peer-id" = %self.id, "peer became active");
            *activity = Activity::Active(self.shared.now());
            self.gauge().inc();
        }
    }

    /// Marks the member as inactive, because a connection failed.
    pub(crate) fn deactivate(&self, failure: Failure, reason: &str) {
        let Failure { source, action } = failure;
        let error = format!("failed to {action} {} on {source} ({reason})", self.id);

        let mut activity = self.activity();
        if !matches!(*activity, Activity::Active(_)) {
            return tracing::debug!("peer-id" = %self.id, error, "peer deactivated again");
        }

        *activity = Activity::Inactive;
        tracing::warn!(
            "peer-id" = %self.id,
            error,
            "peer became inactive (message send to peer failed)"
        );
        self.gauge().dec();
        let (local, remote) = self.labels();
        self.shared.metrics.disconnected_peers.with(&[&local, &remote]).inc();
    }

    /// Stops tracking the member's activity.
    pub(crate) fn retire(&self) {
        let before = std::mem::replace(&mut *self.activity(), Activity::Retired);
        if matches!(before, Activity::Active(_)) {
            self.gauge().dec();
        }
    }

    /// Reports to raft that messages to the member were lost.
    pub(crate) fn report_unreachable(&self) {
        self.shared.inbox.report_unreachable(self.id);
    }

    /// The `Local` and `Remote` labels of the member's metrics.
    fn labels(&self) -> (String, String) {
        (self.shared.local.to_string(), self.id.to_string())
    }

    fn urls(&self) -> MutexGuard<'_, Urls> {
        locked(&self.urls)
    }

    /// The member's `etcd_network_active_peers` gauge, which is 1 while it is active.
    fn gauge(&self) -> Gauge {
        let (local, remote) = self.labels();
        self.shared.metrics.active_peers.with(&[&local, &remote])
    }

    fn activity(&self) -> MutexGuard<'_, Activity> {
        locked(&self.activity)
    }
}

/// Rate-limits a warning that could otherwise be logged for every message.
#[derive(Default)]
pub(crate) struct LogLimiter {
    /// The time of the last line, and the number of occurrences since.
    state: Mutex<(Option<Monotonic>, u64)>,
}

impl LogLimiter {
    /// Counts an occurrence. If a line is due, returns the number of occurrences since the last
    /// line.
    pub(crate) fn record(&self, now: Monotonic) -> Option<u64> {
        let mut state = locked(&self.state);
        let (last, count) = &mut *state;
        *count += 1;
        if last.is_some_and(|last| now.since(last) < LOG_INTERVAL) {
            return None;
        }
        *last = Some(now);
        Some(std::mem::take(count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_limiter_allows_one_line_per_second_with_a_count() {
        let limiter = LogLimiter::default();
        let at = |millis: u64| Monotonic(millis * 1_000_000);
        let times = [0, 1, 500, 999, 1000, 1001, 5000];
        let recorded = times.map(|millis| limiter.record(at(millis)));
        assert_eq!(recorded, [Some(1), None, None, None, Some(4), None, Some(2)]);
    }
}

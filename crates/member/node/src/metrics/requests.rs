//! Metrics of proposals, applies and reads, and the warning for slow requests.

use std::sync::OnceLock;
use std::time::Duration;

use go_format::GoDuration;
use proto::RequestKind;
use telemetry::{Counter, Gauge, Histogram, Labelled, Registry, exponential_buckets};

/// The request types whose latency the dashboard shows. The others, which administer the cluster,
/// get their series at first use, because each type has 34 of them.
const DASHBOARD_TYPES: [&str; 9] = [
    RequestKind::Range.name(),
    RequestKind::Put.name(),
    RequestKind::DeleteRange.name(),
    RequestKind::Txn.name(),
    ReadKind::Txn.label(),
    RequestKind::Compaction.name(),
    RequestKind::LeaseGrant.name(),
    RequestKind::LeaseRevoke.name(),
    RequestKind::Authenticate.name(),
];

/// The kind of a read-only request, which bypasses the raft log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadKind {
    /// A range request.
    Range,
    /// A read-only transaction.
    Txn,
}

impl ReadKind {
    const fn label(self) -> &'static str {
        match self {
            Self::Range => RequestKind::Range.name(),
            Self::Txn => "ReadonlyTxn",
        }
    }

    const fn prefix(self) -> &'static str {
        match self {
            Self::Range => "read-only range ",
            Self::Txn => "read-only txn ",
        }
    }
}

/// The fields of the warning for a slow request.
#[derive(Debug)]
pub struct Slow {
    /// The request as text.
    pub request: String,
    /// A summary of the response.
    pub response: String,
    /// The error text, if the request failed.
    pub error: Option<String>,
}

/// The metrics of requests.
pub struct Requests {
    warning: Duration,
    slow_applies: Counter,
    proposals: Durations,
    applies: Durations,
    /// Indexed by [`ReadKind`], and then by success.
    reads: [[OnceLock<Histogram>; 2]; 2],
    ranges: Durations,
    pending: Gauge,
    failed: Counter,
    lost: Counter,
    late_reads: Counter,
    failed_reads: Counter,
    cut_off_refusals: Counter,
}

impl Requests {
    /// Registers the metrics. A request that takes longer than `warning` is slow.
    pub(super) fn new(registry: &Registry, warning: Duration) -> Self {
        let milliseconds = exponential_buckets(0.001, 2.0, 14);
        let fine = exponential_buckets(0.0001, 2.0, 20);

        let proposals = registry.histograms(
            "etcd_server_request_duration_seconds",
            "How long requests took, by request type.",
            &["type", "success"],
            &milliseconds,
        );
        // The dashboard takes the `rate()` of these, which misses the request that creates a
        // series.
        for kind in DASHBOARD_TYPES {
            for success in ["true", "false"] {
                let _ = proposals.with(&[kind, success]);
            }
        }

        let applies = registry.histograms(
            "etcd_server_apply_duration_seconds",
            "How long it took to apply requests, by request type.",
            &["version", "op", "success"],
            &fine,
        );
        let ranges = registry.histograms(
            "etcd_server_range_duration_seconds",
            "How long it took to read ranges from the store.",
            &["success"],
            &fine,
        );

        Self {
            warning,
            slow_applies: registry
                .counter("etcd_server_slow_apply_total", "Requests that were applied slowly."),
            proposals: Durations::new(proposals, |kind, success| vec![kind.name(), success]),
            applies: Durations::new(applies, |kind, success| vec!["v3", kind.name(), success]),
            reads: Default::default(),
            ranges: Durations::new(ranges, |_, success| vec![success]),
            pending: registry
                .gauge("etcd_server_proposals_pending", "Proposals waiting for their result."),
            failed: registry.counter(
                "etcd_server_proposals_failed_total",
                "Proposals that were rejected, timed out or were abandoned.",
            ),
            lost: registry.counter(
                "oxetcd_proposals_repeated_total",
                "Proposals that were made again, because they were lost with their leader.",
            ),
            late_reads: registry.counter(
                "etcd_server_slow_read_indexes_total",
                "Read index requests that were retried.",
            ),
            failed_reads: registry.counter(
                "etcd_server_read_indexes_failed_total",
                "Linearizable reads that failed or were abandoned before they were confirmed.",
            ),
            cut_off_refusals: registry.counter(
                "oxetcd_cut_off_refusals_total",
                "Calls that were sent on to other members, because this one has no leader.",
            ),
        }
    }

    /// Counts a proposal as pending until the returned guard is dropped.
    pub(crate) fn begin(&self) -> Pending<'_> {
        self.pending.inc();
        Pending(&self.pending)
    }

    /// Records a finished proposal.
    pub(crate) fn proposed(&self, kind: RequestKind, took: Duration, success: bool) {
        self.proposals.observe(kind, took, success);
    }

    /// Counts a proposal that was rejected, timed out or was abandoned.
    pub(crate) fn gave_up(&self) {
        self.failed.inc();
    }

    /// Counts a proposal that is made again, because it was lost with its leader.
    pub(crate) fn lost(&self) {
        self.lost.inc();
    }

    /// Records an applied request. `slow` is called only if it was slow.
    pub(crate) fn applied(
        &self,
        kind: RequestKind,
        took: Duration,
        success: bool,
        slow: impl FnOnce() -> Slow,
    ) {
        self.applies.observe(kind, took, success);
        self.warn(took, "", slow);
    }

    /// Records a served read, including its wait for the read index. `slow` is called only if it
    /// was slow.
    pub fn read(&self, kind: ReadKind, took: Duration, success: bool, slow: impl FnOnce() -> Slow) {
        let found = self.reads[kind as usize][usize::from(success)].get_or_init(|| {
            let labels = [kind.label(), if success { "true" } else { "false" }];
            self.proposals.family.with(&labels)
        });
        found.observe_duration(took);
        self.warn(took, kind.prefix(), slow);
    }

    /// Records the time spent reading a range from the store.
    pub fn ranged(&self, took: Duration, success: bool) {
        self.ranges.observe(RequestKind::Range, took, success);
    }

    /// Counts a retried read index request.
    pub(crate) fn late_read(&self) {
        self.late_reads.inc();
    }

    /// Counts a failed linearizable read.
    pub(crate) fn failed_read(&self) {
        self.failed_reads.inc();
    }

    pub(crate) fn refused_as_cut_off(&self) {
        self.cut_off_refusals.inc();
    }

    fn warn(&self, took: Duration, prefix: &str, slow: impl FnOnce() -> Slow) {
        if took <= self.warning {
            return;
        }

        self.slow_applies.inc();
        let Slow { request, response, error } = slow();
        let took = GoDuration::from(took);
        let expected = GoDuration::from(self.warning);
        match error {
            None => tracing::warn!(%took, "expected-duration" = %expected, prefix,
                %request, %response, "apply request took too long"),
            Some(error) => tracing::warn!(%took, "expected-duration" = %expected, prefix,
                %request, %response, %error, "apply request took too long"),
        }
    }
}

/// Counts one pending proposal while it lives.
pub(crate) struct Pending<'a>(&'a Gauge);

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Histograms by request kind and success. Each is looked up or created on first use. Later lookups
/// take no lock.
struct Durations {
    family: Labelled<Histogram>,
    labels: fn(RequestKind, &'static str) -> Vec<&'static str>,
    /// Indexed by [`RequestKind`], and then by success.
    found: Vec<[OnceLock<Histogram>; 2]>,
}

impl Durations {
    fn new(
        family: Labelled<Histogram>,
        labels: fn(RequestKind, &'static str) -> Vec<&'static str>,
    ) -> Self {
        let found = RequestKind::ALL.iter().map(|_| Default::default()).collect();
        Self { family, labels, found }
    }

    fn observe(&self, kind: RequestKind, took: Duration, success: bool) {
        let found = self.found[kind as usize][usize::from(success)].get_or_init(|| {
            let success = if success { "true" } else { "false" };
            self.family.with(&(self.labels)(kind, success))
        });
        found.observe_duration(took);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slow() -> Slow {
        let request = "key:\"a\"".to_owned();
        Slow { request, response: "size:4".to_owned(), error: None }
    }

    #[test]
    fn observations_are_counted_under_their_labels() {
        let registry = Registry::new();
        let requests = Requests::new(&registry, Duration::from_millis(100));
        requests.proposed(RequestKind::Put, Duration::from_millis(3), true);
        requests.applied(RequestKind::Txn, Duration::from_millis(1), false, slow);
        requests.read(ReadKind::Txn, Duration::from_millis(1), true, slow);
        requests.ranged(Duration::from_micros(50), true);
        let text = registry.render();
        let counts: Vec<&str> =
            text.lines().filter(|line| line.contains("_count{") && !line.ends_with(" 0")).collect();
        assert_eq!(
            counts,
            [
                r#"etcd_server_apply_duration_seconds_count{op="Txn",success="false",version="v3"} 1"#,
                r#"etcd_server_range_duration_seconds_count{success="true"} 1"#,
                r#"etcd_server_request_duration_seconds_count{success="true",type="Put"} 1"#,
                r#"etcd_server_request_duration_seconds_count{success="true",type="ReadonlyTxn"} 1"#,
            ]
        );
    }

    #[test]
    fn only_requests_above_the_threshold_are_slow() {
        let registry = Registry::new();
        let limit = Duration::from_millis(100);
        let requests = Requests::new(&registry, limit);
        requests.read(ReadKind::Range, limit, true, || unreachable!("it was not slow"));
        assert_eq!(requests.slow_applies.value(), 0);
        requests.read(ReadKind::Range, limit + Duration::from_nanos(1), true, slow);
        assert_eq!(requests.slow_applies.value(), 1);
    }

    #[test]
    fn proposal_is_pending_until_its_guard_drops() {
        let registry = Registry::new();
        let requests = Requests::new(&registry, Duration::MAX);
        let one = requests.begin();
        let other = requests.begin();
        assert_eq!(requests.pending.value(), 2.0);
        drop((one, other));
        assert_eq!(requests.pending.value(), 0.0);
    }
}

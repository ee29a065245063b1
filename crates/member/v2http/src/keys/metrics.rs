//! The `etcd_http_*` metrics of key requests.

use telemetry::{Counter, Histogram, Labelled, Registry, exponential_buckets};

/// The metric families, by method.
pub(super) struct Metrics {
    pub(super) received: Labelled<Counter>,
    pub(super) failed: Labelled<Counter>,
    pub(super) seconds: Labelled<Histogram>,
}

impl Metrics {
    pub(super) fn new(registry: &Registry) -> Self {
        Self {
            received: registry.counters(
                "etcd_http_received_total",
                "The number of valid and authorized v2 key requests, except waits.",
                &["method"],
            ),
            failed: registry.counters(
                "etcd_http_failed_total",
                "The number of v2 key requests that the store refused or that failed.",
                &["method", "code"],
            ),
            seconds: registry.histograms(
                "etcd_http_successful_duration_seconds",
                "The latency distribution of successful v2 key requests, except waits.",
                &["method"],
                &exponential_buckets(0.0005, 2.0, 13),
            ),
        }
    }
}

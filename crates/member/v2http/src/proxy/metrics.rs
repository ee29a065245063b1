//! The `etcd_proxy_*` metrics.

use telemetry::{Counter, Histogram, Labelled, Registry, exponential_buckets};

pub(super) struct Metrics {
    /// By method.
    pub(super) incoming: Labelled<Counter>,
    /// By method and status code.
    pub(super) handled: Labelled<Counter>,
    /// By method and cause.
    pub(super) dropped: Labelled<Counter>,
    /// By method.
    pub(super) handling_seconds: Labelled<Histogram>,
}

impl Metrics {
    pub(super) fn new(registry: &Registry) -> Self {
        Self {
            incoming: registry.counters(
                "etcd_proxy_requests_total",
                "Requests that the proxy received.",
                &["method"],
            ),
            handled: registry.counters(
                "etcd_proxy_handled_total",
                "Requests to which a member responded.",
                &["method", "code"],
            ),
            dropped: registry.counters(
                "etcd_proxy_dropped_total",
                "Failures to forward a request.",
                &["method", "proxying_error"],
            ),
            handling_seconds: registry.histograms(
                "etcd_proxy_handling_duration_seconds",
                "The time from a request to the head of a member's response.",
                &["method"],
                &exponential_buckets(0.0005, 2.0, 13),
            ),
        }
    }
}

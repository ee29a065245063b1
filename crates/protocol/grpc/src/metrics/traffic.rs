//! Metrics of client traffic: bytes, client versions and stream failures.

use std::sync::Arc;

use service::Kind;
use telemetry::{Counter, Labelled, Registry};

/// The label for a client that sends no version.
const UNKNOWN: &str = "unknown";
/// A longer version counts as unknown, since its label would stay in the metrics forever.
const VERSION_BYTES_MAX: usize = 64;

/// The traffic of all connections.
pub(crate) struct Traffic {
    /// The bytes of request messages, after decompression.
    pub(crate) received: Counter,
    /// The bytes of response messages.
    pub(crate) sent: Counter,
    /// Calls, by type and client API version.
    calls: Labelled<Counter>,
    /// Failed streams, by method.
    failures: Labelled<Counter>,
}

impl Traffic {
    pub(crate) fn new(registry: &Registry) -> Self {
        Self {
            received: registry.counter(
                "etcd_network_client_grpc_received_bytes_total",
                "Total bytes of messages received from gRPC clients.",
            ),
            sent: registry.counter(
                "etcd_network_client_grpc_sent_bytes_total",
                "Total bytes of messages sent to gRPC clients.",
            ),
            calls: registry.counters(
                "etcd_server_client_requests_total",
                "Total client requests, by client API version.",
                &["type", "client_api_version"],
            ),
            failures: registry.counters(
                "etcd_network_server_stream_failures_total",
                "Total stream failures.",
                &["Type", "API"],
            ),
        }
    }

    /// Counts a request stream with a message that could not be read.
    pub(crate) fn receive_failed(&self, api: &'static str) {
        self.failures.with(&["receive", api]).inc();
    }
}

/// The counters of a connection's latest client version, which are found without the family's lock.
#[derive(Default)]
pub(crate) struct VersionCounters {
    version: Option<Arc<str>>,
    unary: Option<Counter>,
    stream: Option<Counter>,
}

impl VersionCounters {
    /// Counts a call.
    pub(crate) fn count(&mut self, traffic: &Traffic, version: Option<&Arc<str>>, kind: Kind) {
        let version = version.filter(|version| version.len() <= VERSION_BYTES_MAX);
        if self.version.as_ref() != version {
            *self = Self { version: version.cloned(), ..Self::default() };
        }

        let (counter, label) = match kind {
            Kind::Unary => (&mut self.unary, "unary"),
            Kind::ServerStream | Kind::BidiStream => (&mut self.stream, "stream"),
        };
        let version = version.map_or(UNKNOWN, |version| version);
        counter.get_or_insert_with(|| traffic.calls.with(&[label, version])).inc();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_counted_by_version_and_shape() {
        let registry = Registry::new();
        let traffic = Traffic::new(&registry);
        let mut counters = VersionCounters::default();
        for _ in 0..2 {
            counters.count(&traffic, Some(&"3.7".into()), Kind::Unary);
        }
        counters.count(&traffic, None, Kind::BidiStream);
        let text = registry.render();
        for line in [
            r#"etcd_server_client_requests_total{client_api_version="3.7",type="unary"} 2"#,
            r#"etcd_server_client_requests_total{client_api_version="unknown",type="stream"} 1"#,
        ] {
            assert!(text.contains(line), "{line}\n{text}");
        }
    }

    #[test]
    fn version_labels_are_bounded() {
        let registry = Registry::new();
        let traffic = Traffic::new(&registry);
        let mut counters = VersionCounters::default();
        for number in 0..10 * telemetry::CHILDREN_MAX {
            counters.count(&traffic, Some(&number.to_string().into()), Kind::Unary);
        }
        counters.count(&traffic, Some(&"9".repeat(VERSION_BYTES_MAX + 1).into()), Kind::Unary);
        assert!(!registry.render().contains(&"9".repeat(VERSION_BYTES_MAX)));
        assert!(registry.render().lines().count() < 2 * telemetry::CHILDREN_MAX);
    }
}

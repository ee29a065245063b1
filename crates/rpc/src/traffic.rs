//! Metrics of client traffic: bytes, client versions and stream failures.

use std::sync::{LazyLock, OnceLock, PoisonError, RwLock};

use http::HeaderMap;
use proto::error::Error as EtcdError;
use telemetry::{Counter, Labelled, Registry};
use tonic::{Code, Status};

/// Message bytes of all servers in the process, because codecs are created without a reference to
/// their server.
static RECEIVED: LazyLock<Counter> = LazyLock::new(Counter::new);
static SENT: LazyLock<Counter> = LazyLock::new(Counter::new);

/// Metadata key of the client's API version.
const CLIENT_VERSION: &str = "client-api-version";
/// The label for a client that sends no version.
const UNKNOWN: &str = "unknown";
/// A longer version counts as unknown, since its label would stay in the metrics forever.
const VERSION_BYTES_MAX: usize = 64;
/// The most versions whose counters are cached. Only a client that invents versions exceeds it.
const KNOWN_MAX: usize = 16;

/// Counts the bytes of a request message.
pub(crate) fn received(bytes: usize) {
    RECEIVED.add(bytes as u64);
}

/// Counts the bytes of a response message.
pub(crate) fn sent(bytes: usize) {
    SENT.add(bytes as u64);
}

/// Whether a method is unary or streaming.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Shape {
    Unary,
    Stream,
}

impl Shape {
    /// The shape of a method by its name.
    pub(crate) fn of(method: &str) -> Self {
        match method {
            "Watch" | "LeaseKeepAlive" | "Snapshot" | "Observe" | "RangeStream" => Self::Stream,
            _ => Self::Unary,
        }
    }

    const fn label(self) -> &'static str {
        match self {
            Self::Unary => "unary",
            Self::Stream => "stream",
        }
    }
}

/// Counts calls by client API version, and stream failures.
pub(crate) struct Traffic {
    calls: Labelled<Counter>,
    /// The cached counters of the first versions seen, by shape. Each is created on first use.
    known: RwLock<Vec<(String, [OnceLock<Counter>; 2])>>,
    /// Failed streams, by method.
    failures: Labelled<Counter>,
}

impl Traffic {
    pub(crate) fn new(registry: &Registry) -> Self {
        registry.counter_fn(
            "etcd_network_client_grpc_received_bytes_total",
            "Total bytes of messages received from gRPC clients.",
            || RECEIVED.value() as f64,
        );
        registry.counter_fn(
            "etcd_network_client_grpc_sent_bytes_total",
            "Total bytes of messages sent to gRPC clients.",
            || SENT.value() as f64,
        );
        Self {
            calls: registry.counters(
                "etcd_server_client_requests_total",
                "Total client requests, by client API version.",
                &["type", "client_api_version"],
            ),
            known: RwLock::default(),
            failures: registry.counters(
                "etcd_network_server_stream_failures_total",
                "Total stream failures.",
                &["Type", "API"],
            ),
        }
    }

    /// Counts a call.
    ///
    /// # Errors
    /// `etcdserver: invalid client api version` if the version is not UTF-8.
    pub(crate) fn count(&self, headers: &HeaderMap, shape: Shape) -> Result<(), EtcdError> {
        let version = match headers.get(CLIENT_VERSION) {
            None => UNKNOWN,
            Some(version) => std::str::from_utf8(version.as_bytes())
                .map_err(|_| EtcdError::InvalidClientApiVersion)?,
        };
        let version = if version.len() > VERSION_BYTES_MAX { UNKNOWN } else { version };
        let known = self.known.read().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, counters)) = known.iter().find(|(other, _)| other == version) {
            counters[shape as usize].get_or_init(|| self.counter(shape, version)).inc();
            return Ok(());
        }
        let is_full = known.len() >= KNOWN_MAX;
        drop(known);
        self.counter(shape, version).inc();
        if !is_full {
            self.remember(version);
        }
        Ok(())
    }

    fn counter(&self, shape: Shape, version: &str) -> Counter {
        self.calls.with(&[shape.label(), version])
    }

    /// Caches the counters of a version, so that they are found without the family's lock.
    fn remember(&self, version: &str) {
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        if !known.iter().any(|(other, _)| other == version) {
            known.push((version.to_owned(), Default::default()));
        }
    }

    /// Counts a failed request stream, unless the caller canceled it.
    pub(crate) fn receive_failed(&self, status: &Status, api: &'static str) {
        if status.code() != Code::Cancelled {
            self.failures.with(&["receive", api]).inc();
        }
    }
}

impl std::fmt::Debug for Traffic {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Traffic").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn headers(version: &[u8]) -> HeaderMap {
        let value = HeaderValue::from_bytes(version).unwrap();
        HeaderMap::from_iter([(http::HeaderName::from_static(CLIENT_VERSION), value)])
    }

    #[test]
    fn calls_are_counted_by_version_and_shape() {
        let registry = Registry::new();
        let traffic = Traffic::new(&registry);
        for _ in 0..2 {
            traffic.count(&headers(b"3.7"), Shape::Unary).unwrap();
        }
        traffic.count(&HeaderMap::new(), Shape::Stream).unwrap();
        let bad = traffic.count(&headers(b"\xff"), Shape::Unary);
        assert_eq!(bad, Err(EtcdError::InvalidClientApiVersion));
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
        for number in 0..10 * telemetry::CHILDREN_MAX {
            traffic.count(&headers(number.to_string().as_bytes()), Shape::Unary).unwrap();
        }
        assert_eq!(traffic.known.read().unwrap().len(), KNOWN_MAX);
        traffic.count(&headers(&[b'9'; VERSION_BYTES_MAX + 1]), Shape::Unary).unwrap();
        assert!(!registry.render().contains(&"9".repeat(VERSION_BYTES_MAX)));
        assert!(registry.render().lines().count() < 2 * telemetry::CHILDREN_MAX);
    }
}

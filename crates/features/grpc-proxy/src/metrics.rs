//! The proxy's own metrics, with Go etcd's names and types.

use telemetry::{Counter, Gauge, Registry};

#[derive(Clone)]
pub struct Metrics {
    pub watchers_coalescing: Gauge,
    pub events_coalescing: Counter,
    pub cache_keys: Gauge,
    pub cache_hits: Gauge,
    pub cache_misses: Gauge,
}

impl Metrics {
    pub fn new(registry: &Registry) -> Self {
        Self {
            watchers_coalescing: registry.gauge(
                "etcd_grpc_proxy_watchers_coalescing_total",
                "Watchers that share another watcher's upstream watch.",
            ),
            events_coalescing: registry.counter(
                "etcd_grpc_proxy_events_coalescing_total",
                "Responses with events that members did not have to send, due to coalescing.",
            ),
            cache_keys: registry
                .gauge("etcd_grpc_proxy_cache_keys_total", "Keys and ranges in the cache."),
            cache_hits: registry
                .gauge("etcd_grpc_proxy_cache_hits_total", "Ranges that were found in the cache."),
            cache_misses: registry.gauge(
                "etcd_grpc_proxy_cache_misses_total",
                "Serializable ranges that were not found in the cache.",
            ),
        }
    }
}

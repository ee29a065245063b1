//! Metrics of components that only Go etcd has: the Go runtime, the v2 store and the gRPC proxy.
//! They are exported because dashboards and alerts query them.
//!
//! Each reports the closest equivalent in oxetcd, or zero if there is none.

use telemetry::{Kind, Registry};
use tokio::runtime::Handle;

use super::process;

/// Gauges that have no equivalent in oxetcd.
const ZERO_GAUGES: &[&str] = &[
    "etcd_debugging_store_watchers",
    "etcd_grpc_proxy_cache_hits_total",
    "etcd_grpc_proxy_cache_keys_total",
    "etcd_grpc_proxy_cache_misses_total",
    "etcd_grpc_proxy_watchers_coalescing_total",
    "go_gc_gogc_percent",
    "go_gc_gomemlimit_bytes",
    "go_memstats_buck_hash_sys_bytes",
    "go_memstats_gc_sys_bytes",
    "go_memstats_heap_idle_bytes",
    "go_memstats_heap_objects",
    "go_memstats_heap_released_bytes",
    "go_memstats_last_gc_time_seconds",
    "go_memstats_mcache_inuse_bytes",
    "go_memstats_mcache_sys_bytes",
    "go_memstats_mspan_inuse_bytes",
    "go_memstats_mspan_sys_bytes",
    "go_memstats_next_gc_bytes",
    "go_memstats_other_sys_bytes",
    "go_memstats_stack_inuse_bytes",
    "go_memstats_stack_sys_bytes",
];

/// Counters that have no equivalent in oxetcd.
const ZERO_COUNTERS: &[&str] = &[
    "etcd_debugging_store_expires_total",
    "etcd_debugging_store_watch_requests_total",
    "etcd_grpc_proxy_events_coalescing_total",
    "go_memstats_alloc_bytes_total",
    "go_memstats_frees_total",
    "go_memstats_mallocs_total",
];

/// Gauges of Go's heap, which report the process's resident memory.
const HEAP_GAUGES: &[&str] = &[
    "go_memstats_alloc_bytes",
    "go_memstats_heap_alloc_bytes",
    "go_memstats_heap_inuse_bytes",
    "go_memstats_heap_sys_bytes",
    "go_memstats_sys_bytes",
];

const ZERO_HELP: &str = "Always 0: oxetcd has no equivalent or does not measure it.";
const HEAP_HELP: &str = "Resident memory of the process, in bytes.";

/// Registers the metrics. Must be called in the runtime that serves clients.
pub fn register(registry: &Registry) {
    for name in ZERO_GAUGES {
        registry.gauge_fn(name, ZERO_HELP, || 0.0);
    }
    for name in ZERO_COUNTERS {
        registry.counter_fn(name, ZERO_HELP, || 0.0);
    }
    for name in HEAP_GAUGES {
        registry.gauge_fn(name, HEAP_HELP, || process::resident_bytes().unwrap_or_default());
    }
    registry.collect("go_gc_duration_seconds", ZERO_HELP, Kind::Summary, |samples| {
        for quantile in ["0", "0.25", "0.5", "0.75", "1"] {
            samples.add("", &[("quantile", quantile)], 0.0);
        }
        samples.add("_sum", &[], 0.0);
        samples.add("_count", &[], 0.0);
    });

    register_version_gauge(registry, "go_info", "The toolchain that built this server.", "version");
    register_version_gauge(
        registry,
        "etcd_server_go_version",
        "The toolchain that built this server.",
        "server_go_version",
    );

    registry.gauge_fn("go_threads", "Threads of the process.", || {
        process::threads().unwrap_or_default()
    });
    let runtime = Handle::current().metrics();
    let workers = runtime.clone();
    registry.gauge_fn("go_goroutines", "Tasks of the network runtime.", move || {
        runtime.num_alive_tasks() as f64
    });
    registry.gauge_fn(
        "go_sched_gomaxprocs_threads",
        "Worker threads of the network runtime.",
        move || workers.num_workers() as f64,
    );
}

/// Registers a gauge with the value 1 and the version as its label.
fn register_version_gauge(
    registry: &Registry,
    name: &'static str,
    help: &'static str,
    label: &'static str,
) {
    registry.gauges(name, help, &[label]).with(&[config::GO_VERSION]).set(1.0);
}

//! The `process_*` and `os_fd_*` metrics, read from `/proc` at each scrape.
//!
//! A value that cannot be read is left out.

use std::fs;

use procfs_core::FromRead as _;
use procfs_core::process::Stat;
use rustix::process::{Resource, getrlimit};
use telemetry::{Kind, Registry};

/// Registers the metrics.
pub fn register(registry: &Registry) {
    let counter = |name, help, value: fn() -> Option<f64>| {
        optional(registry, name, help, Kind::Counter, value)
    };
    let gauge =
        |name, help, value: fn() -> Option<f64>| optional(registry, name, help, Kind::Gauge, value);

    counter("process_cpu_seconds_total", "CPU time used, user and system, in seconds.", || {
        stat().map(|stat| seconds(stat.utime + stat.stime))
    });
    gauge(
        "process_start_time_seconds",
        "Process start time, in seconds since the Unix epoch.",
        || Some(boot_time()? + seconds(stat()?.starttime)),
    );

    gauge(
        "process_resident_memory_bytes",
        "Resident memory of the process, in bytes.",
        resident_bytes,
    );
    gauge("process_virtual_memory_bytes", "Virtual memory size, in bytes.", || {
        Some(stat()?.vsize as f64)
    });
    gauge("process_virtual_memory_max_bytes", "Virtual memory limit, in bytes.", || {
        limit(Resource::As)
    });

    gauge("process_max_fds", "Limit on open file descriptors.", || limit(Resource::Nofile));
    gauge("os_fd_limit", "Limit on open file descriptors.", || limit(Resource::Nofile));
    gauge("process_open_fds", "Number of open file descriptors.", open_descriptors);
    gauge("os_fd_used", "Number of open file descriptors.", open_descriptors);

    counter(
        "process_network_receive_bytes_total",
        "IP bytes received in the network namespace of the process.",
        || octets("InOctets"),
    );
    counter(
        "process_network_transmit_bytes_total",
        "IP bytes sent in the network namespace of the process.",
        || octets("OutOctets"),
    );
}

/// How many threads the process has.
pub fn threads() -> Option<f64> {
    Some(stat()?.num_threads as f64)
}

/// The soft limit on the process's file descriptors.
pub fn descriptors_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// The process's resident memory, in bytes.
pub fn resident_bytes() -> Option<f64> {
    Some(stat()?.rss as f64 * rustix::param::page_size() as f64)
}

fn optional(
    registry: &Registry,
    name: &'static str,
    help: &'static str,
    kind: Kind,
    value: fn() -> Option<f64>,
) {
    registry.collect(name, help, kind, move |samples| {
        if let Some(value) = value() {
            samples.add("", &[], value);
        }
    });
}

fn stat() -> Option<Stat> {
    Stat::from_read(env::os::read_kernel_file("/proc/self/stat")?.as_bytes()).ok()
}

fn seconds(ticks: u64) -> f64 {
    ticks as f64 / rustix::param::clock_ticks_per_second() as f64
}

/// The machine's boot time, in seconds since the Unix epoch.
fn boot_time() -> Option<f64> {
    let text = env::os::read_kernel_file("/proc/stat")?;
    text.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()
}

/// A resource's soft limit. As in the Prometheus client library, no limit is reported as
/// `u64::MAX`.
fn limit(resource: Resource) -> Option<f64> {
    Some(getrlimit(resource).current.unwrap_or(u64::MAX) as f64)
}

/// The number of open file descriptors, and its limit.
pub fn open_files() -> Option<(u64, u64)> {
    Some((open_descriptors()? as u64, limit(Resource::Nofile)? as u64))
}

fn open_descriptors() -> Option<f64> {
    // Excludes the descriptor of the directory being read.
    Some(fs::read_dir(env::os::DESCRIPTORS).ok()?.count().saturating_sub(1) as f64)
}

fn octets(name: &str) -> Option<f64> {
    table_value(&env::os::read_kernel_file("/proc/self/net/netstat")?, "IpExt:", name)
}

/// A value from a table that consists of a line of names followed by a line of numbers.
fn table_value(text: &str, table: &str, name: &str) -> Option<f64> {
    let mut lines = text.lines().filter(|line| line.starts_with(table));
    let names = lines.next()?;
    let values = lines.next()?;
    let position = names.split_ascii_whitespace().position(|other| other == name)?;
    values.split_ascii_whitespace().nth(position)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_value_is_found_by_column_name() {
        let text = "TcpExt: A B\nTcpExt: 1 2\nIpExt: InPkts InOctets\nIpExt: 5 700\n";
        assert_eq!(table_value(text, "IpExt:", "InOctets"), Some(700.0));
        assert_eq!(table_value(text, "IpExt:", "OutOctets"), None);
    }

    #[test]
    fn every_process_metric_is_exported() {
        let registry = Registry::new();
        register(&registry);
        let text = registry.render();
        let families = text.lines().filter(|line| line.starts_with("# TYPE")).count();
        let value = |name: &str| -> f64 {
            let line = text.lines().find_map(|line| line.strip_prefix(name)).unwrap();
            line.trim().parse().unwrap()
        };
        assert!(value("process_open_fds ") < value("process_max_fds "));
        if env::os::IS_PORTABLE {
            return assert!(!text.contains("\nprocess_resident_memory_bytes "), "{text}");
        }
        assert_eq!(families, 11, "{text}");
        assert!(value("process_resident_memory_bytes ") > 0.0);
        assert!(value("process_start_time_seconds ") > 1.7e9);
    }
}

//! The settings of log rotation, profiling and tracing, which `config` reads and `exporters`
//! applies.

use std::time::Duration;

/// `--log-rotation-config-json`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Rotation {
    /// The file is rotated before a line would make it larger than this.
    pub bytes_max: u64,
    /// Older backups are removed; `None` keeps them at any age.
    pub age_max: Option<Duration>,
    /// Only this many of the newest backups are kept; `None` keeps all.
    pub backups_max: Option<usize>,
    /// The names of backups have the local time instead of UTC.
    pub local_time: bool,
    /// Backups are compressed with gzip.
    pub compress: bool,
}

/// The profiling and tracing flags.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Diagnostics {
    /// Client listeners serve `/debug/pprof/`.
    pub pprof: bool,
    /// `None` without `--enable-distributed-tracing`.
    pub tracing: Option<Tracing>,
}

/// The `--distributed-tracing-*` flags.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tracing {
    /// The address of the OTLP collector.
    pub address: String,
    /// The resource attribute `service.name`.
    pub service_name: String,
    /// The resource attribute `service.instance.id`, which is left out if this is empty.
    pub instance_id: String,
    /// How many of a million calls without a trace context are traced.
    pub samples_per_million: u32,
}

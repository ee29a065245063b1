//! Metrics and logging for every crate.
//!
//! [`Registry`] holds the metrics of one server and renders them as Prometheus text, with numbers
//! formatted as in Go. [`Logger`] is a `tracing` layer that prints lines as zap does; crates log
//! with `tracing`'s macros and do not depend on the layer.
//!
//! The crate has no clock (the binary supplies a [`TimeSource`]), no files (the binary supplies
//! sinks), no HTTP, and none of etcd's metric names (each crate declares its own).
//!
//! Log fields use etcd's names, quoted if they contain a dash (`tracing::info!("local-member-id" =
//! %id, "published")`). A name that ends in `[]` carries JSON that is printed verbatim (see
//! [`json_strings`]). The field `zap-level` overrides the level's name, because `tracing` has no
//! level above `error`.

mod abandon;
mod log;
mod metric;
mod settings;

pub use abandon::OnAbandon;
pub use log::{
    Format, Level, Logger, LoggerOptions, Record, Sink, TimeSource, Timestamp, UnknownLevel,
    json_strings,
};
pub use metric::{
    CHILDREN_MAX, Counter, Gauge, Histogram, Kind, Labelled, Metric, Registry, Samples,
    exponential_buckets, go_float,
};
pub use settings::{Diagnostics, Rotation, Tracing};

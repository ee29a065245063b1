//! Flags for logging, metrics, profiling and tracing.

use super::{Flag, Kind, Status, flag};

/// Sorted by name.
#[rustfmt::skip]
pub const FLAGS: &[Flag] = &[
    flag("distributed-tracing-address", Kind::Text, "localhost:4317", Status::Supported, "OTLP gRPC collector address"),
    flag("distributed-tracing-instance-id", Kind::Text, "", Status::Supported, "Trace instance id, unique per member"),
    flag("distributed-tracing-sampling-rate", Kind::Int, "0", Status::Supported, "Traced calls per million, of those without a trace context"),
    flag("distributed-tracing-service-name", Kind::Text, "etcd", Status::Supported, "Trace service name"),
    flag("enable-distributed-tracing", Kind::Bool, "false", Status::Supported, "Turn on OpenTelemetry tracing"),
    flag("enable-log-rotation", Kind::Bool, "false", Status::Supported, "Rotate the single log output file"),
    flag("enable-pprof", Kind::Bool, "false", Status::Supported, "Serve CPU profiles at /debug/pprof/profile on client URLs; Go's other profiles do not exist"),
    flag("log-format", Kind::Text, "json", Status::Supported, "Log format: json or console"),
    flag("log-level", Kind::Text, "info", Status::Supported, "Log level: debug, info, warn, error, panic or fatal"),
    flag("log-outputs", Kind::Set, "default", Status::Supported, "Log targets: default, stderr, stdout, systemd/journal, files"),
    flag("log-rotation-config-json", Kind::Text, r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#, Status::Supported, "Rotation settings as JSON: maxsize in MiB, maxage in days, maxbackups, localtime, compress"),
    flag("logger", Kind::Text, "zap", Status::Supported, "Logger type; only zap is supported"),
    flag("metrics", Kind::Text, "basic", Status::Supported, "Metrics detail: basic or extensive (adds gRPC latency histograms)"),
    flag("warning-unary-request-duration", Kind::Duration, "300ms", Status::Supported, "Log unary calls slower than this"),
];

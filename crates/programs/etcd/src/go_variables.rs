//! The variables of Go's runtime that a deployment may still set.

/// Each variable, with the setting that replaces it.
const EQUIVALENTS: [(&str, &str); 2] =
    [("GOMAXPROCS", "TOKIO_WORKER_THREADS"), ("GOMEMLIMIT", "--max-memory-bytes")];

/// Logs the equivalent of each variable that is set.
pub fn log_ignored() {
    for (variable, equivalent) in EQUIVALENTS {
        if std::env::var_os(variable).is_some_and(|value| !value.is_empty()) {
            tracing::info!(variable, equivalent, "ignored a variable of the Go runtime");
        }
    }
}

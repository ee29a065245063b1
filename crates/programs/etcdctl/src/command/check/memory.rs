//! Reads a member's resident memory from its `/metrics`.

use crate::global::Globals;

/// The name of the gauge.
pub const METRIC: &str = "process_resident_memory_bytes";

/// The resident memory of the first endpoint, in bytes.
///
/// # Errors
/// A line that describes the failure.
pub async fn resident_bytes(globals: &Globals) -> Result<f64, String> {
    let endpoint = &globals.endpoints[0];
    let fetched = crate::metrics::fetch(endpoint, globals).await;
    let text = fetched.map_err(|error| format!("fetch error: {endpoint}/metrics: {error}"))?;
    let value = text.lines().find_map(|line| line.strip_prefix(METRIC)?.strip_prefix(' '));
    let value = value.ok_or_else(|| format!("could not find: {METRIC}"))?;
    value.trim().parse().map_err(|error| format!("parse error: {value:?}: {error}"))
}

//! Reads a member's resident memory from its `/metrics`.

use bytes::Bytes;
use client::{Security, Tls};

use crate::global::Globals;

/// The name of the gauge.
pub const METRIC: &str = "process_resident_memory_bytes";

type Error = Box<dyn std::error::Error + Send + Sync>;

/// The resident memory of the first endpoint, in bytes.
///
/// # Errors
/// A line that describes the failure.
pub async fn resident_bytes(globals: &Globals) -> Result<f64, String> {
    let endpoint = &globals.endpoints[0];
    let fetched = tokio::time::timeout(globals.command_timeout, fetch(endpoint, globals)).await;
    let fetched = fetched.unwrap_or_else(|_| Err(client::Error::Deadline.into()));
    let body = fetched.map_err(|error| format!("fetch error: {endpoint}/metrics: {error}"))?;
    let text = String::from_utf8_lossy(&body);
    let value = text.lines().find_map(|line| line.strip_prefix(METRIC)?.strip_prefix(' '));
    let value = value.ok_or_else(|| format!("could not find: {METRIC}"))?;
    value.trim().parse().map_err(|error| format!("parse error: {value:?}: {error}"))
}

async fn fetch(endpoint: &str, globals: &Globals) -> Result<Bytes, Error> {
    let options = match Security::of(endpoint) {
        Security::Required => Some(globals.tls.clone().unwrap_or_default()),
        Security::Optional => globals.tls.clone(),
        Security::Off => None,
    };
    client::fetch_metrics(endpoint, options.map(Tls::load).transpose()?.as_ref()).await
}

//! Fetches a member's `/metrics` with the TLS settings of the global flags.

use client::{Security, Tls};

use crate::global::Globals;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// The metrics of the member at `endpoint`, as Prometheus text.
///
/// # Errors
/// If the request fails or exceeds `--command-timeout`.
pub async fn fetch(endpoint: &str, globals: &Globals) -> Result<String, Error> {
    fetch_path(endpoint, "/metrics", globals).await
}

/// As [`fetch`], for any path.
pub async fn fetch_path(endpoint: &str, path: &str, globals: &Globals) -> Result<String, Error> {
    let tls = tls(endpoint, globals)?;
    let request = client::fetch_path(endpoint, path, tls.as_ref());
    let body = tokio::time::timeout(globals.command_timeout, request).await;
    Ok(String::from_utf8_lossy(&body.map_err(|_| client::Error::Deadline)??).into_owned())
}

/// The TLS settings for `endpoint`; `None` for plain text.
///
/// # Errors
/// If a file cannot be used.
pub fn tls(endpoint: &str, globals: &Globals) -> Result<Option<Tls>, client::TlsError> {
    let options = match Security::of(endpoint) {
        Security::Required => Some(globals.tls.clone().unwrap_or_default()),
        Security::Optional => globals.tls.clone(),
        Security::Off => None,
    };
    options.map(Tls::load).transpose()
}

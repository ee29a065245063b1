//! Fetches a member's `/metrics` with the TLS settings of the global flags.

use std::time::Duration;

use client::{Security, Tls};

use crate::global::Globals;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// The longest time by which [`connection_limit`] delays a failed command.
const LIMIT_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// The metrics of the member at `endpoint`, as Prometheus text.
///
/// # Errors
/// If the request fails or exceeds `--command-timeout`.
pub async fn fetch(endpoint: &str, globals: &Globals) -> Result<String, Error> {
    fetch_path(endpoint, "/metrics", globals).await
}

/// Names the limit if the member at `endpoint` has reached that of its client connections. It then
/// still serves its metrics, while most requests only time out.
pub async fn connection_limit(endpoint: &str, globals: &Globals) -> Option<String> {
    let fetched = tokio::time::timeout(LIMIT_CHECK_TIMEOUT, fetch(endpoint, globals)).await;
    let metrics = doctor::Metrics(fetched.ok()?.ok()?);
    let open = metrics.value("process_open_fds")? as u64;
    let max = metrics.value("process_max_fds")? as u64;

    doctor::is_at_connection_limit(open, max).then(|| {
        format!(
            "the member has no room for new clients under its open-file limit of {max}; close \
             leaked connections, or raise the limit (LimitNOFILE in systemd)"
        )
    })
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

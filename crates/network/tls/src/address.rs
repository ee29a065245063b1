//! Compares a client's address with its certificate, on peer and metrics listeners.

use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::Certificate;

/// The most resolver calls in the process at a time. Each blocks a thread and cannot be cancelled.
const LOOKUPS_MAX: usize = 64;
/// A slower reverse lookup probably waits for a silent name server. The query for the other names
/// then starts at once, because a handshake has no time to wait for that server twice.
const SLOW_LOOKUP: Duration = Duration::from_secs(1);

static LOOKUPS: Semaphore = Semaphore::const_new(LOOKUPS_MAX);

/// Passes if the certificate has no DNS or IP names, lists `address`, lists a name that resolves
/// to it, or lists one of its reverse names.
pub async fn check(certificate: &Certificate, address: IpAddr) -> Result<(), String> {
    let address = address.to_canonical();
    let names = certificate.dns_names();
    match certificate.check_host(&address.to_string()) {
        Ok(()) => return Ok(()),
        Err(_) if names.is_empty() && certificate.ip_addresses().is_empty() => return Ok(()),
        Err(mismatch) if names.is_empty() => return Err(mismatch),
        Err(_) => {}
    }

    // The lookups run concurrently, so that one slow name does not use up the deadline.
    let mut lookups = JoinSet::new();
    for name in names.iter().filter(|name| !name.is_empty() && !name.starts_with("*.")) {
        let name = name.clone();
        lookups.spawn(resolve(move || {
            Ok(dns_lookup::lookup_host(&name)?.any(|found| found.to_canonical() == address))
        }));
    }
    lookups.spawn(has_reverse_name(address, names.to_vec()));

    let mut detail = String::new();
    while let Some(result) = lookups.join_next().await {
        match result.unwrap_or_else(|error| Err(error.into())) {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            Err(error) => detail = format!(" ({error})"),
        }
    }
    Err(format!("tls: \"{address}\" does not match any of DNSNames {names:?}{detail}"))
}

/// Whether any reverse name of `address` matches a pattern. The C library knows every configured
/// name service, but returns only the first name. The others come from `/etc/hosts` or DNS, as in
/// Go.
async fn has_reverse_name(address: IpAddr, patterns: Vec<String>) -> io::Result<bool> {
    let query = move || async move {
        let _permit = LOOKUPS.acquire().await.map_err(io::Error::other)?;
        dns_srv::reverse_names(address).await.map_err(io::Error::other)
    };
    let is_listed = |name: &str| patterns.iter().any(|it| matches_reverse_name(it, name));

    let mut early_query = JoinSet::new();
    let mut first_name = pin!(resolve(move || dns_lookup::lookup_addr(&address)));
    let first_name = match tokio::time::timeout(SLOW_LOOKUP, &mut first_name).await {
        Ok(name) => name?,
        Err(_) => {
            early_query.spawn(query());
            first_name.await?
        }
    };
    if is_listed(&first_name) {
        return Ok(true);
    }

    let names = match early_query.join_next().await {
        Some(names) => names??,
        None => query().await?,
    };
    Ok(names.iter().any(|name| is_listed(name)))
}

/// Runs a blocking lookup. Its thread keeps the permit, even if the caller gives up.
async fn resolve<T: Send + 'static>(
    lookup: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let permit = LOOKUPS.acquire().await.map_err(io::Error::other)?;
    let task = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        lookup()
    });
    task.await?
}

/// Unlike in host name matching, etcd lets a wildcard cover any number of labels here.
fn matches_reverse_name(pattern: &str, name: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name);
    match pattern.strip_prefix('*').filter(|suffix| suffix.starts_with('.')) {
        Some(suffix) => name.ends_with(suffix),
        None => name == pattern,
    }
}

#[cfg(test)]
mod tests {
    use super::matches_reverse_name;

    #[test]
    fn wildcard_is_a_suffix_of_the_reverse_name() {
        assert!(matches_reverse_name("*.svc", "etcd-0.etcd.default.svc."));
        assert!(matches_reverse_name("node1", "node1."));
        assert!(!matches_reverse_name("*.svc", "svc"));
        assert!(!matches_reverse_name("*svc", "a.svc"));
    }
}

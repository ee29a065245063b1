//! `--discovery-srv`: takes the endpoints from DNS SRV records instead of `--endpoints`.

use cli::failure::{ERROR, Failure};
use cli::{Arguments, errln};
use client::Security;
use go_format::quote;

use crate::global::{DISCOVERY_SRV, DISCOVERY_SRV_NAME, Globals, INSECURE_DISCOVERY};

/// Replaces the endpoints with the discovered ones. With `--insecure-discovery=false`, only https
/// endpoints count, and certificates must be valid for the domain, since records can be forged. As
/// in Go, `--endpoints` stays in effect if that leaves no endpoint.
///
/// # Errors
/// If the domain has no client records.
pub async fn apply(globals: &mut Globals, arguments: &Arguments) -> Result<(), Failure> {
    let domain = arguments.get(DISCOVERY_SRV);
    if domain.is_empty() {
        return Ok(());
    }

    let service_name = arguments.get(DISCOVERY_SRV_NAME);
    let found = dns_srv::get_client(&dns_srv::SystemDns, &domain, &service_name).await;
    let found = found.map_err(|error| Failure::new(ERROR, error))?;

    let is_insecure = arguments.get(INSECURE_DISCOVERY);
    let (endpoints, ignored): (Vec<_>, Vec<_>) = found
        .into_iter()
        .map(|endpoint| endpoint.url)
        .partition(|url| is_insecure || Security::of(url) == Security::Required);
    for url in ignored {
        errln!("ignoring discovered insecure endpoint {}", quote(url));
    }

    if !endpoints.is_empty() {
        globals.endpoints = endpoints;
    }
    if !is_insecure {
        globals.tls.get_or_insert_default().server_name = Some(domain);
    }
    Ok(())
}

//! The client endpoints of a cluster, from `_etcd-client` records.

use std::time::Duration;

use crate::Error;
use crate::dns::{Dns, Record, records};

/// The timeout for connecting to one discovered endpoint.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// A discovered client endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// `https://target.:port` for an `-ssl` record, otherwise `http://target.:port`.
    pub url: String,
    /// The record, with its priority and weight.
    pub record: Record,
}

/// The client endpoints that `domain` publishes, the https ones first.
///
/// # Errors
/// There are neither `-ssl` nor plain records.
pub async fn get_client(
    dns: &impl Dns,
    domain: &str,
    service_name: &str,
) -> Result<Vec<Endpoint>, Error> {
    let (https, http) = tokio::join!(
        endpoints(dns, "https", domain, service_name),
        endpoints(dns, "http", domain, service_name)
    );
    match (https, http) {
        (Err(https), Err(http)) => Err(Error::Client { https, http }),
        (https, http) => Ok([https, http].into_iter().flatten().flatten().collect()),
    }
}

async fn endpoints(
    dns: &impl Dns,
    scheme: &str,
    domain: &str,
    service_name: &str,
) -> Result<Vec<Endpoint>, String> {
    let records =
        records(dns, &crate::service("etcd-client", scheme, service_name), domain).await?;
    let endpoint =
        |record: Record| Endpoint { url: format!("{scheme}://{}", record.address()), record };
    Ok(records.into_iter().map(endpoint).collect())
}

/// [`get_client`] for the gateway and the gRPC proxy, with their log lines. Unless `insecure`, only
/// https endpoints that accept a TCP connection are returned, so the list can be empty.
///
/// # Errors
/// There are neither `-ssl` nor plain records.
pub async fn discover_endpoints(
    dns: &impl Dns,
    domain: &str,
    service_name: &str,
    insecure: bool,
) -> Result<Vec<Endpoint>, Error> {
    let found = get_client(dns, domain, service_name).await?;
    let endpoints = urls(&found);
    tracing::info!("srv-server" = domain, ?endpoints, "discovered cluster from SRV");
    if insecure {
        return Ok(found);
    }

    tracing::info!("srv-server" = domain, ?endpoints, "validating discovered SRV endpoints");
    let mut valid = Vec::new();
    let mut errors = Vec::new();
    for endpoint in &found {
        match validate(dns, endpoint).await {
            Ok(()) => valid.push(endpoint.clone()),
            Err(error) => errors.push(format!("{} {error}", go_format::quote(&endpoint.url))),
        }
    }

    let endpoints = urls(&valid);
    if errors.is_empty() {
        tracing::info!(
            "srv-server" = domain,
            ?endpoints,
            "using validated discovered SRV endpoints"
        );
    } else {
        tracing::warn!(
            "srv-server" = domain,
            ?endpoints,
            error = errors.join(","),
            "failed to validate discovered endpoints"
        );
    }
    Ok(valid)
}

fn urls(endpoints: &[Endpoint]) -> Vec<&str> {
    endpoints.iter().map(|endpoint| endpoint.url.as_str()).collect()
}

async fn validate(dns: &impl Dns, endpoint: &Endpoint) -> Result<(), String> {
    if !endpoint.url.starts_with("https://") {
        return Err("is insecure".to_owned());
    }
    let dial = async {
        let addresses = dns.resolve(&endpoint.record.address()).await?;
        dial::race(addresses, None).await.map(drop).map_err(|error| error.to_string())
    };
    let result = tokio::time::timeout(DIAL_TIMEOUT, dial).await;
    let result = result.unwrap_or_else(|_| Err("i/o timeout".to_owned()));
    result.map_err(|cause| format!("failed to dial ({cause})"))
}

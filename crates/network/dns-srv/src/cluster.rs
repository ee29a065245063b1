//! The members of a cluster, from `_etcd-server` records.

use std::collections::BTreeMap;

use crate::Error;
use crate::dns::{Dns, address, records};

/// A discovered peer URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// `scheme://host:port`.
    pub url: String,
    /// The record's target without its trailing dot.
    pub host: String,
    /// The record resolves to the address of one of the local member's peer URLs.
    pub is_local: bool,
}

/// The peer URLs that `domain` publishes for `scheme` (`http` or `https`). `peer_urls` are the
/// local member's. A record that does not resolve is skipped.
///
/// # Errors
/// One of `peer_urls` does not resolve, or there is no usable record.
pub async fn get_cluster(
    dns: &impl Dns,
    scheme: &str,
    domain: &str,
    service_name: &str,
    peer_urls: &[String],
) -> Result<Vec<Peer>, Error> {
    // A record may name the local member by another host name, so the two are compared by address.
    let mut own = BTreeMap::new();
    for url in peer_urls {
        let parts = go_format::UrlParts::of_endpoint(url);
        let own_scheme = parts.scheme.unwrap_or_default();
        own.insert(address(dns, parts.target()).await.map_err(Error::OwnUrl)?, (own_scheme, url));
    }

    let service = crate::service("etcd-server", scheme, service_name);
    let failed = |cause| Error::Cluster { service: service.clone(), cause };
    let mut peers = Vec::new();
    let mut last_error = String::new();
    for record in records(dns, &service, domain).await.map_err(failed)? {
        let host = record.target.trim_end_matches('.').to_owned();
        let url = format!("{scheme}://{host}:{}", record.port);
        match address(dns, &record.address()).await.map(|address| own.get(&address)) {
            Ok(Some((own_scheme, own_url))) if *own_scheme != scheme => {
                last_error = format!(
                    "bootstrap at {url} from DNS for {service} has scheme mismatch with expected \
                     peer {own_url}"
                );
            }
            Ok(own) => peers.push(Peer { url, host, is_local: own.is_some() }),
            Err(error) => {
                tracing::warn!(url, error, "skipped an SRV record whose target does not resolve");
                last_error = error;
            }
        }
    }

    if peers.is_empty() { Err(failed(last_error)) } else { Ok(peers) }
}

//! Access control for the repair routes, which serve log entries and the whole database.
//!
//! A caller is admitted if its verified certificate is valid for, or its address matches, the host
//! of another current member's peer URL. File permissions guard unix sockets, so those pass.

use std::net::IpAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use httpd::Connection;
use membership::Url;
use node::Node;

/// The deadline for resolving the members' host names.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether the connection comes from another current member.
pub async fn is_from_member(node: &Node, connection: &Connection) -> bool {
    let Some(address) = connection.address else { return true };
    let hosts = other_members_hosts(node);
    let is_certified = connection
        .certificate
        .as_ref()
        .is_some_and(|certificate| hosts.iter().any(|host| certificate.is_valid_for(host)));
    is_certified || any_resolves_to(&hosts, address.ip()).await
}

/// The hosts of the other members' TCP peer URLs, without IPv6 zones.
fn other_members_hosts(node: &Node) -> Vec<String> {
    let (view, (_, local)) = (node.view(), node.ids());
    let others = view.cluster.members().filter(|member| member.id != local);
    let urls = others.flat_map(|member| &member.peer_urls).filter_map(|url| url.parse().ok());
    let host = |url: Url| url.hostname().split('%').next().unwrap_or_default().to_owned();
    urls.filter(|url: &Url| !url.is_unix()).map(host).collect()
}

/// Resolves the hosts concurrently, so that one slow name does not delay a match.
async fn any_resolves_to(hosts: &[String], address: IpAddr) -> bool {
    let lookups: FuturesUnordered<_> = hosts.iter().map(|host| peer::resolve(host, 0)).collect();
    let is_match = lookups.any(|found| {
        let found = found.unwrap_or_default();
        std::future::ready(found.iter().any(|found| found.ip().to_canonical() == address))
    });
    tokio::time::timeout(LOOKUP_TIMEOUT, is_match).await.unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_matches_literal_hosts_and_resolved_names() {
        let cases = [
            (vec!["127.0.0.2", "127.0.0.3"], "127.0.0.3", true),
            (vec!["127.0.0.2", "127.0.0.3"], "127.0.0.1", false),
            (vec!["::ffff:127.0.0.2"], "127.0.0.2", true),
            (vec!["localhost"], "127.0.0.1", true),
            (vec!["localhost"], "127.0.0.2", false),
            (vec![], "127.0.0.1", false),
        ];
        for (hosts, address, expected) in cases {
            let hosts: Vec<String> = hosts.into_iter().map(str::to_owned).collect();
            let is_match = any_resolves_to(&hosts, address.parse().unwrap()).await;
            assert_eq!(is_match, expected, "{hosts:?} {address}");
        }
    }
}

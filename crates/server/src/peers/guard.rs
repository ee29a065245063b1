//! Enforces the [`Access`] of the peer routes.
//!
//! A caller is admitted if its verified certificate is valid for, or its address matches, the host
//! of another current member's peer URL. File permissions guard unix sockets, so those pass.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use httpd::Connection;
use membership::Url;
use node::Node;
use node::peer_api::Access;

/// The deadline for resolving the members' host names.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a connection stays admitted under [`Access::Members`]. Polls come too often for a DNS
/// lookup.
const POLL_VALIDITY: Duration = Duration::from_secs(60);

/// The access check of one connection.
#[derive(Clone, Default)]
pub struct Guard {
    /// When a poll was last checked, and whether it was admitted.
    poll: Arc<Mutex<Option<(Instant, bool)>>>,
}

impl Guard {
    /// Whether the connection may use the route at `path`. Logs a refusal, but only one of
    /// consecutive polls.
    pub async fn admits(
        &self,
        node: &Node,
        connection: &Connection,
        access: Access,
        path: &str,
    ) -> bool {
        if access == Access::Anyone {
            return true;
        }
        let is_poll = access == Access::Members;
        let poll = || self.poll.lock().unwrap_or_else(PoisonError::into_inner);
        let last = poll().filter(|_| is_poll);
        if matches!(last, Some((at, true)) if at.elapsed() < POLL_VALIDITY) {
            return true;
        }
        let is_admitted = is_from_member(node, connection).await;
        if is_poll {
            *poll() = Some((Instant::now(), is_admitted));
        }
        // A member that is catching up does not know all its peers yet.
        let is_expected = is_poll && node.outages().current().is_some();
        if !is_admitted && !is_expected && !matches!(last, Some((_, false))) {
            let common_name = connection.certificate.as_ref().map(tls::Certificate::common_name);
            tracing::warn!(
                "remote-addr" = connection.remote_text(),
                "common-name" = common_name,
                path,
                "refused a repair request: neither the caller's certificate nor its address \
                 matches the peer URL of another member"
            );
        }
        is_admitted
    }
}

/// Whether the connection comes from another current member.
async fn is_from_member(node: &Node, connection: &Connection) -> bool {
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
    let lookups: FuturesUnordered<_> = hosts.iter().map(|host| dial::resolve(host, 0)).collect();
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

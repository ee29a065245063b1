//! Enforces the [`Access`] of the peer routes.
//!
//! A caller is admitted if its verified certificate is valid for, or its address matches, the host
//! of another current member's peer URL. File permissions guard unix sockets, so those pass.
//!
//! Invariant: a poll gets its response before the caller's timeout, even if DNS is silent. Polls
//! share the caller's connections with lease renewals, which must outlast a name server's outage.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use httpd::Connection;
use membership::{Member, Url};
use node::Node;
use peer::Transport;
use peer_api::Access;
use types::locked;

/// The deadline for resolving the members' host names.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a poll waits for that lookup. Its caller waits for at least twice as long.
const POLL_LOOKUP_WAIT: Duration = Duration::from_secs(1);
/// How long a connection stays admitted under [`Access::Members`]. Polls come too often for a DNS
/// lookup.
const POLL_VALIDITY: Duration = Duration::from_secs(60);

/// The result of an access check.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Admitted,
    Refused,
    /// The lookup for the connection's first poll is still running.
    Undecided,
}

/// The access check of one connection.
#[derive(Clone)]
pub struct Guard {
    connection: Connection,
    addresses: MemberAddresses,
    /// When a poll was last checked, and the result.
    last_poll: Arc<Mutex<Option<(Instant, Verdict)>>>,
}

impl Guard {
    pub fn new(connection: Connection, addresses: MemberAddresses) -> Self {
        Self { connection, addresses, last_poll: Arc::default() }
    }

    /// Decides whether the connection may use the route at `path`. Logs a refusal, but only one of
    /// consecutive polls.
    pub async fn check(
        &self,
        node: &Node,
        transport: &Transport,
        access: Access,
        path: &str,
    ) -> Verdict {
        match access {
            Access::Anyone => Verdict::Admitted,
            Access::Members => self.check_poll(node, transport, path).await,
            Access::MembersStrictly => {
                let verdict = self.identify(node).await;
                if verdict == Verdict::Refused {
                    self.log_refusal(path);
                }
                verdict
            }
        }
    }

    async fn check_poll(&self, node: &Node, transport: &Transport, path: &str) -> Verdict {
        let last = *locked(&self.last_poll);
        if matches!(last, Some((at, Verdict::Admitted)) if at.elapsed() < POLL_VALIDITY) {
            return Verdict::Admitted;
        }

        let guard = self.clone();
        let node = node.clone();
        if self.has_known_address(&node, transport) {
            *locked(&self.last_poll) = Some((Instant::now(), Verdict::Admitted));
            // Updates the known addresses for the next check.
            tokio::spawn(async move { guard.identify(&node).await });
            return Verdict::Admitted;
        }

        // A slow lookup outlives this poll, and decides a later one.
        let path = path.to_owned();
        let lookup = tokio::spawn(async move {
            let verdict = guard.identify(&node).await;
            guard.record_poll(&node, verdict, &path);
        });
        let _ = tokio::time::timeout(POLL_LOOKUP_WAIT, lookup).await;
        locked(&self.last_poll).map_or(Verdict::Undecided, |(_, verdict)| verdict)
    }

    /// Whether the caller has the last known address of a connected member. That of a member that
    /// is down may have passed to another host.
    fn has_known_address(&self, node: &Node, transport: &Transport) -> bool {
        let Some(address) = self.connection.address else { return false };
        let hosts = other_members_hosts(node, |member| transport.active_since(member.id).is_some());
        self.addresses.any_resolved_to(&hosts, address.ip())
    }

    /// Admits a connection that comes from another current member.
    async fn identify(&self, node: &Node) -> Verdict {
        let Connection { address, certificate, .. } = &self.connection;
        let Some(address) = address else { return Verdict::Admitted };
        let hosts = other_members_hosts(node, |_| true);
        let is_certified = certificate
            .as_ref()
            .is_some_and(|certificate| hosts.iter().any(|host| certificate.is_valid_for(host)));
        if is_certified || self.addresses.any_resolves_to(&hosts, address.ip()).await {
            Verdict::Admitted
        } else {
            Verdict::Refused
        }
    }

    fn record_poll(&self, node: &Node, verdict: Verdict, path: &str) {
        let last = locked(&self.last_poll).replace((Instant::now(), verdict));
        let was_refused = matches!(last, Some((_, Verdict::Refused)));
        // A member that is catching up does not know all its peers yet.
        let is_expected = node.outages().current().is_some();
        if verdict == Verdict::Refused && !was_refused && !is_expected {
            self.log_refusal(path);
        }
    }

    fn log_refusal(&self, path: &str) {
        let common_name = self.connection.certificate.as_ref().map(tls::Certificate::common_name);
        tracing::warn!(
            "remote-addr" = self.connection.remote_text(),
            "common-name" = common_name,
            path,
            "refused a repair request: neither the caller's certificate nor its address matches \
             the peer URL of another member"
        );
    }
}

/// The hosts of the TCP peer URLs of the other members that pass `filter`, without IPv6 zones.
fn other_members_hosts(node: &Node, filter: impl Fn(&Member) -> bool) -> Vec<String> {
    let view = node.view();
    let local = node.member_id();
    let others = view.cluster.members().filter(|member| member.id != local && filter(member));
    let urls = others.flat_map(|member| &member.peer_urls).filter_map(|url| url.parse().ok());
    let host = |url: Url| url.hostname().split('%').next().unwrap_or_default().to_owned();
    urls.filter(|url: &Url| !url.is_unix()).map(host).collect()
}

/// The result of the last successful lookup of each member's host. Clones share it.
#[derive(Clone, Default)]
pub struct MemberAddresses(Arc<Mutex<BTreeMap<String, Vec<IpAddr>>>>);

impl MemberAddresses {
    fn any_resolved_to(&self, hosts: &[String], address: IpAddr) -> bool {
        let known = locked(&self.0);
        hosts.iter().filter_map(|host| known.get(host)).any(|found| found.contains(&address))
    }

    /// Resolves the hosts concurrently, so that one slow name does not delay a match. Forgets all
    /// other hosts.
    async fn any_resolves_to(&self, hosts: &[String], address: IpAddr) -> bool {
        locked(&self.0).retain(|host, _| hosts.contains(host));

        let lookups: FuturesUnordered<_> = hosts.iter().map(|host| self.resolve(host)).collect();
        let is_match = lookups.any(|found| std::future::ready(found.contains(&address)));
        tokio::time::timeout(LOOKUP_TIMEOUT, is_match).await.unwrap_or(false)
    }

    /// The host's current addresses; none if the lookup fails.
    async fn resolve(&self, host: &str) -> Vec<IpAddr> {
        let Ok(found) = dial::resolve(host, 0).await else { return Vec::new() };
        let found: Vec<IpAddr> = found.iter().map(|found| found.ip().to_canonical()).collect();
        locked(&self.0).insert(host.to_owned(), found.clone());
        found
    }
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
            let address = address.parse().unwrap();
            let known = MemberAddresses::default();
            assert!(!known.any_resolved_to(&hosts, address));

            let is_match = known.any_resolves_to(&hosts, address).await;
            assert_eq!(is_match, expected, "{hosts:?} {address}");
            assert_eq!(known.any_resolved_to(&hosts, address), expected, "{hosts:?} {address}");
        }
    }
}

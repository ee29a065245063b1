//! Builds the initial cluster from the `_etcd-server-ssl` and `_etcd-server` records.
//!
//! Records carry no member names. The local member gets its own name, and the others get numbers,
//! which their real names replace once they have started.

use config::{Config, Discovery};
use dns_srv::{Dns, Peer};
use go_format::quote;
use membership::InitialCluster;

use crate::Error;

/// The name that the certificates of discovered peers must have, in place of their host names.
///
/// Forged SRV records could name any host that has a publicly trusted certificate. So without a CA
/// of its own, a cluster's certificates must be valid for the discovery domain.
#[must_use]
pub fn peer_server_name(config: &Config) -> Option<String> {
    let Some(Discovery::Srv { domain, .. }) = &config.discovery else { return None };
    config.peer_tls.options.trusted_ca_file.is_none().then(|| domain.clone())
}

/// The cluster of `domain`. It must contain `member`, if that is given.
pub async fn find(
    dns: &impl Dns,
    domain: &str,
    service_name: &str,
    member: Option<&Config>,
) -> Result<InitialCluster, Error> {
    let name = member.map_or("", |config| &config.name);
    let own_urls = member.iter().flat_map(|config| &config.advertise_peer_urls);
    let own_urls: Vec<String> = own_urls.map(ToString::to_string).collect();

    let mut sets = [Vec::new(), Vec::new()];
    let mut errors = Vec::new();
    for (scheme, set) in ["https", "http"].into_iter().zip(&mut sets) {
        let found = dns_srv::get_cluster(dns, scheme, domain, service_name, &own_urls).await;
        let error = found.as_ref().err().map(ToString::to_string);
        *set = found.unwrap_or_default();
        tracing::info!(
            "service-scheme" = scheme,
            "service-name" = dns_srv::service("etcd-server", scheme, service_name),
            "discovery-srv" = domain,
            error,
            "get cluster for {} SRV",
            dns_srv::service("etcd-server", scheme, "")
        );
        errors.extend(error);
    }
    errors.dedup();

    let entries = name_members(&sets, name);
    let has_member = member.is_none() || sets.iter().flatten().any(|peer| peer.is_local);
    if !errors.is_empty() && (entries.is_empty() || !has_member) {
        tracing::warn!(error = errors.join("\n"), "failed to resolve during SRV discovery");
    }

    if entries.is_empty() {
        return Err(Error::Setup(errors.join("\n")));
    }

    for node in &entries {
        tracing::info!(node, "got bootstrap from DNS for etcd-server");
    }
    if !has_member {
        let name = quote(name);
        return Err(Error::Setup(format!("cannot find local etcd member {name} in SRV records")));
    }
    entries.join(",").parse().map_err(Error::setup)
}

/// `name=URL` for each record of the https and the http set. A host with exactly one record in each
/// set is one member with two URLs; every other remote record is a member of its own.
fn name_members(sets: &[Vec<Peer>; 2], local_name: &str) -> Vec<String> {
    let all: Vec<&Peer> = sets.iter().flatten().collect();
    let is_dual = |host: &str| {
        sets.iter().all(|set| set.iter().filter(|peer| peer.host == host).count() == 1)
    };

    // A remote member is named after the position of its first record.
    let entry = |(position, peer): (usize, &&Peer)| {
        if peer.is_local {
            return format!("{local_name}={}", peer.url);
        }
        let first = all.iter().position(|other| other.host == peer.host && is_dual(&peer.host));
        let number = first.unwrap_or(position);
        // The local member may itself have a number for its name.
        let number = if number.to_string() == local_name { all.len() } else { number };
        format!("{number}={}", peer.url)
    };
    all.iter().enumerate().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The entries for records on `https` and `http` hosts, seen from the host `local`.
    fn entries(https: &[&str], http: &[&str], name: &str) -> String {
        let peer = |scheme: &str, host: &str| Peer {
            url: format!("{scheme}://{host}"),
            host: host.to_owned(),
            is_local: host == "local",
        };
        let set = |scheme, hosts: &[&str]| hosts.iter().map(|host| peer(scheme, host)).collect();
        name_members(&[set("https", https), set("http", http)], name).join(" ")
    }

    #[test]
    fn members_with_different_schemes_stay_apart() {
        assert_eq!(entries(&["a"], &["local", "b"], "m"), "0=https://a m=http://local 2=http://b");
    }

    #[test]
    fn a_host_in_both_sets_is_one_member() {
        assert_eq!(
            entries(&["a", "b"], &["b", "a"], "m"),
            "0=https://a 1=https://b 1=http://b 0=http://a"
        );
    }

    #[test]
    fn a_numeric_local_name_is_not_given_to_another_member() {
        assert_eq!(entries(&[], &["a", "local", "a"], "0"), "3=http://a 0=http://local 2=http://a");
    }
}

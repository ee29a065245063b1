//! A `--join` list that lacks a voter. After a restore on that voter, it is the whole cluster, so
//! the local member would find no member to join.

use std::net::IpAddr;

use config::{Config, Join, RestoreFromBackup};
use membership::Url;
use node::Node;

/// The names of the other voters that `--join` lacks, if the operator chooses the member to restore.
pub fn missing_voters(config: &Config, node: &Node) -> Vec<String> {
    let (Some(join), RestoreFromBackup::Wait) = (&config.join, &config.restore_from_backup) else {
        return Vec::new();
    };
    let view = node.view();
    let own = node.member_id();

    let mut missing = Vec::new();
    let mut advertised = Vec::new();
    for member in view.cluster.members() {
        let urls = Url::parse_all(&member.attributes.client_urls).unwrap_or_default();
        let is_listed = urls.iter().any(|url| contains(&join.urls, url));
        if !is_listed && !urls.is_empty() && !member.is_learner && member.id != own {
            missing.push(member.attributes.name.clone());
        }
        advertised.extend(urls);
    }
    if may_list_balancer(join, &advertised) { Vec::new() } else { missing }
}

/// Whether a URL may lead to any voter, as the Helm chart's Service does. That is assumed if the list
/// has no member's URL, or has a DNS name of no current or initial member.
fn may_list_balancer(join: &Join, advertised: &[Url]) -> bool {
    let initial = join.initial_cluster.iter().flat_map(|it| it.members("").unwrap_or_default());
    let initial: Vec<String> = initial.flat_map(|member| member.peer_urls).collect();
    let initial = Url::parse_all(&initial).unwrap_or_default();
    let is_other_name = |host: &str| {
        host.parse::<IpAddr>().is_err() && initial.iter().all(|url| url.hostname() != host)
    };

    let unknown: Vec<&Url> = join.urls.iter().filter(|url| !contains(advertised, url)).collect();
    unknown.len() == join.urls.len() || unknown.iter().any(|url| is_other_name(url.hostname()))
}

fn contains(urls: &[Url], wanted: &Url) -> bool {
    urls.iter().any(|url| url.is_equivalent(wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_members_are_told_from_load_balancers() {
        let advertised = Url::parse_list("http://a:2379,http://d:2379").unwrap();
        let initial_cluster = Some("a=http://a:2380,c=http://c:2380".parse().unwrap());
        let mut join = Join { initial_cluster, ..Join::default() };
        for (list, expected) in [
            ("http://a:2379", false),
            ("http://a:2379,http://c:2379", false),
            ("http://a:2379,http://192.0.2.3:2379", false),
            ("http://a:2379,http://service:2379", true),
            ("http://192.0.2.10:2379", true),
        ] {
            join.urls = Url::parse_list(list).unwrap();
            assert_eq!(may_list_balancer(&join, &advertised), expected, "{list}");
        }
    }
}

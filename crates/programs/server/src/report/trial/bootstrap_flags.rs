//! Bootstrap flags that the data directory contradicts, as after an earlier start with default
//! settings. They have no effect once the directory exists.
//!
//! Most differences are normal, because members, names and URLs change, and a restore forgets the
//! former members and may have a new token. Tools also set `--initial-cluster-state=existing` on a
//! sole member. So a flag counts only if it calls for members that the cluster has never had.

use config::{Config, Discovery};
use membership::{Cluster, Url};
use node::Node;
use types::MemberId;

use super::moved::{DEFAULT_URL, wait_for_membership};

/// Logs each contradicted flag.
pub async fn warn_if_ignored(config: Config, node: Node) {
    if !wait_for_membership(&node).await {
        return;
    }
    if node.inspection().is_restored() {
        return warn_if_restored_alone(&config, &node);
    }

    let mut flags = Vec::from_iter(ignored_join_flag(&config, &node));
    if calls_for_initial_members(&config, &node.view().cluster)
        && node.inspection().is_initial_cluster_ignored()
    {
        flags.push("--initial-cluster");
    }

    let hint = "To join the configured cluster, stop this member, move its data and WAL directories \
                aside, and start it again. Its present keys are not carried over. If the other \
                members are to join this one, start them instead.";
    for flag in flags {
        tracing::warn!(flag, "data-dir" = %config.data_dir.display(), hint,
            "ignoring a bootstrap flag: the data directory holds a cluster without those members");
    }
}

/// With `--join`, one member is restored on purpose, and the other listed ones join it.
fn warn_if_restored_alone(config: &Config, node: &Node) {
    let is_alone = node.view().cluster.members_ever() == 1;
    if is_alone && config.join.is_none() && node.inspection().is_initial_cluster_ignored() {
        let hint = "Add the other members with `etcdctl member add`, and with empty data \
                    directories. Or restore all members again, each with its --name, \
                    --initial-advertise-peer-urls and this --initial-cluster.";
        tracing::warn!(flag = "--initial-cluster", "data-dir" = %config.data_dir.display(), hint,
            "ignoring a bootstrap flag: the data directory was restored as a cluster of one member");
    }
}

/// Members with `--join` enter a restored cluster one at a time, so the second one sees fewer members
/// than its flag lists, and does not know of the restore yet.
fn calls_for_initial_members(config: &Config, cluster: &Cluster) -> bool {
    let may_be_growing = config.join.is_some() && cluster.members_ever() > 1;
    !config.initial_cluster.is_empty() && !may_be_growing
}

/// `--join` or the discovery flag, if the member has formed a cluster of its own instead.
pub fn ignored_join_flag(config: &Config, node: &Node) -> Option<&'static str> {
    if node.inspection().is_restored() {
        return None;
    }
    let own = node.member_id();
    contradicted_by(config, &node.view().cluster, own)
}

fn contradicted_by(config: &Config, cluster: &Cluster, own: MemberId) -> Option<&'static str> {
    let member = cluster.member(own)?;
    if cluster.members_ever() > 1 {
        return None;
    }

    if let Some(join) = &config.join {
        let own_urls = || config.advertise_client_urls.iter().chain(&config.listen_client_urls);
        let is_own = |url: &Url| own_urls().any(|it| it.is_equivalent(url));
        return if join.urls.iter().all(is_own) { None } else { Some("--join") };
    }

    // Discovery can yield a cluster of one, but registers the advertised URL.
    let advertises_default =
        config.advertise_peer_urls.iter().any(|url| url.to_string() == DEFAULT_URL);
    if advertises_default || member.peer_urls != [DEFAULT_URL] {
        return None;
    }
    Some(match config.discovery.as_ref()? {
        Discovery::Srv { .. } => "--discovery-srv",
        Discovery::V2 { .. } => "--discovery",
        Discovery::V3(_) => "--discovery-token",
    })
}

#[cfg(test)]
mod tests {
    use membership::{Change, Member};

    use super::*;

    const ADVERTISED: &str = "http://a:2380";

    fn add(id: u64, url: &str) -> Change {
        Change::Add(Member {
            id: MemberId(id),
            peer_urls: vec![url.to_owned()],
            ..Member::default()
        })
    }

    fn contradicted(flag: &str, changes: &[Change]) -> Option<&'static str> {
        let advertise = format!("--initial-advertise-peer-urls={ADVERTISED}");
        let config = config::from_flags([flag, &advertise]).unwrap();
        let mut cluster = Cluster::default();
        for change in changes {
            cluster.apply(change);
        }
        contradicted_by(&config, &cluster, MemberId(1))
    }

    #[test]
    fn join_is_contradicted_only_by_a_member_that_was_always_alone() {
        let join = "--join=http://localhost:2379,http://b:2379";
        let changes = [add(1, ADVERTISED), add(2, "http://b:2380"), Change::Remove(MemberId(2))];
        assert_eq!(contradicted(join, &changes[..1]), Some("--join"));
        assert_eq!(contradicted(join, &changes[..2]), None, "grown");
        assert_eq!(contradicted(join, &changes), None, "shrunk");
        assert_eq!(contradicted(join, &changes[1..2]), None, "still joining");
        assert_eq!(contradicted("--join=http://localhost:2379", &changes[..1]), None);
    }

    #[test]
    fn initial_cluster_is_not_checked_once_a_member_with_join_has_a_peer() {
        let advertise = format!("--initial-advertise-peer-urls={ADVERTISED}");
        let initial = format!("--initial-cluster=default={ADVERTISED},b=http://b:1,c=http://c:1");
        let plain = config::from_flags([&*advertise, &initial]).unwrap();
        let joining = config::from_flags([&*advertise, &initial, "--join=http://b:2379"]).unwrap();

        let mut cluster = Cluster::default();
        cluster.apply(&add(1, ADVERTISED));
        assert!(calls_for_initial_members(&joining, &cluster));
        cluster.apply(&add(2, "http://b:1"));
        assert!(!calls_for_initial_members(&joining, &cluster));
        assert!(calls_for_initial_members(&plain, &cluster));
    }

    #[test]
    fn discovery_is_contradicted_only_by_a_default_start() {
        let discovery = "--discovery-srv=example.invalid";
        assert_eq!(contradicted(discovery, &[add(1, DEFAULT_URL)]), Some("--discovery-srv"));
        assert_eq!(contradicted(discovery, &[add(1, "http://former:2380")]), None);
        assert_eq!(contradicted("--initial-cluster-token=other", &[add(1, DEFAULT_URL)]), None);
    }
}

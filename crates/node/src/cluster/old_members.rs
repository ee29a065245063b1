//! Members of etcd 3.4 and before: they end at a request in the log that they do not know, and at each
//! start again.
//!
//! This member makes such requests: its name, the cluster version. So it does not begin beside one of
//! them, and makes none while there may be so many that the cluster would end with them. One cannot be
//! in a cluster whose version is 3.5 or later.

use std::collections::BTreeMap;
use std::time::Duration;

use membership::Cluster;
use proto::version::{V3_5, Version};
use types::MemberId;

use crate::ask::Versions;
use crate::cluster_version;
use crate::founding;
use crate::handle::Node;
use crate::network::Network;
use crate::runtime::first_some;
use crate::start::Error;

/// How soon all are asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Refuses to begin beside one of them. Who does not answer may be any.
///
/// # Errors
/// [`Error::OldMember`].
pub(crate) async fn refuse(
    network: &dyn Network,
    me: MemberId,
    cluster: &Cluster,
    timeout: Duration,
) -> Result<(), Error> {
    if excludes_them(cluster.version()) {
        return Ok(());
    }
    let checks = cluster.members().filter(|member| member.id != me).map(|member| async move {
        check(member.id, &founding::versions_of(network, member, timeout).await?).err()
    });
    first_some(checks).await.map_or(Ok(()), Err)
}

/// Refuses one of them.
///
/// # Errors
/// [`Error::OldMember`].
pub(crate) fn check(member: MemberId, versions: &Versions) -> Result<(), Error> {
    match versions.server.parse() {
        Ok(version) if version < V3_5 => Err(Error::OldMember { member, version }),
        _ => Ok(()),
    }
}

/// Returns when what this member has to say may stand in the log.
pub(crate) async fn none_is_harmed(node: &Node) {
    let mut is_told = false;
    loop {
        node.wait_for_leader().await;
        let cluster = node.view().cluster.clone();
        if excludes_them(cluster.version().or(node.0.joined)) {
            return;
        }
        // Until it is one itself it does not know all members.
        if cluster.member(node.ids().1).is_some() {
            let servers =
                cluster_version::server_versions(node, node.0.settings.peer_timeout()).await;
            if may_be_told(&cluster, &servers) {
                return;
            }
            if !is_told {
                is_told = true;
                tracing::warn!(
                    ?servers,
                    "waiting to publish the local member: etcd 3.4 and before \
                    end at it, and not enough members say that they are of 3.5 or later"
                );
            }
        }
        node.sleep(RETRY_INTERVAL).await;
    }
}

/// Whether requests of this member may stand in the log: none of those who tell their version is old,
/// and the voters who do not are too few to end the cluster.
pub(crate) fn may_be_told(
    cluster: &Cluster,
    servers: &BTreeMap<MemberId, Option<Version>>,
) -> bool {
    let is_old = |version: &Version| *version < V3_5;
    let voters: Vec<_> = cluster.members().filter(|member| !member.is_learner).collect();
    let has_told = |id| servers.get(id).is_some_and(Option::is_some);
    let told = voters.iter().filter(|member| has_told(&member.id)).count();
    excludes_them(cluster.version())
        || (!servers.values().flatten().any(is_old) && 2 * told > voters.len())
}

fn excludes_them(cluster: Option<Version>) -> bool {
    cluster.is_some_and(|cluster| cluster >= V3_5)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use membership::{Contents, Member};

    use crate::network::{Answer, Asking, Identity, Peers, Question, Resolving};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(2);

    /// Members who tell their version; who has none is away.
    struct Script(&'static [(&'static str, &'static str)]);

    impl Network for Script {
        fn ask(&self, question: Question) -> Asking {
            let told = self.0.iter().find(|(url, _)| *url == question.url);
            let answer = told.ok_or_else(|| "connection refused".to_owned()).map(|(_, version)| {
                let body = format!(r#"{{"etcdserver":"{version}","etcdcluster":"3.4.0"}}"#);
                Answer { status: 200, body: body.into(), ..Answer::default() }
            });
            Box::pin(std::future::ready(answer))
        }

        fn resolve(&self, _host: &str) -> Resolving {
            unreachable!("nothing is to be resolved")
        }

        fn enter(&self, _identity: &Identity) -> Arc<dyn Peers> {
            unreachable!("nobody enters")
        }
    }

    fn cluster(version: Version, members: u64) -> Cluster {
        let member = |id| {
            let peer_urls = vec![format!("http://{id}")];
            (MemberId(id), Member { id: MemberId(id), peer_urls, ..Member::default() })
        };
        let members = (1..=members).map(member).collect();
        Contents { members, version: Some(version), ..Contents::default() }.into()
    }

    #[tokio::test]
    async fn nobody_begins_beside_a_member_of_etcd_3_4() {
        let old = Script(&[("http://2", "3.5.16"), ("http://3", "3.4.23")]);
        let (before, now) = (Version::new(3, 4, 0), V3_5);
        let refused = refuse(&old, MemberId(1), &cluster(before, 3), TIMEOUT).await;
        let text = refused.expect_err("one is of 3.4").to_string();
        assert!(text.starts_with("member 3 is of etcd 3.4.23"), "{text}");
        let alone = refuse(&old, MemberId(1), &cluster(before, 1), TIMEOUT).await;
        alone.expect("a directory of 3.4 whose member is alone");
        refuse(&old, MemberId(1), &cluster(now, 3), TIMEOUT)
            .await
            .expect("nobody of 3.4 can be in it");
        let new = Script(&[("http://2", "3.5.16")]);
        refuse(&new, MemberId(1), &cluster(before, 3), TIMEOUT).await.expect("one is away");
    }

    #[test]
    fn nothing_is_told_to_a_cluster_that_may_end_at_it() {
        let told = |version, versions: &[Option<Version>], learners: &[u64]| {
            let mut contents = cluster(version, versions.len() as u64).contents().clone();
            for learner in learners {
                contents.members.get_mut(&MemberId(*learner)).unwrap().is_learner = true;
            }
            let servers = (1..).map(MemberId).zip(versions.iter().copied()).collect();
            may_be_told(&contents.into(), &servers)
        };
        let (old, new) = (Some(Version::new(3, 4, 23)), Some(Version::new(3, 5, 16)));
        let before = Version::new(3, 4, 0);
        assert!(told(before, &[new], &[]));
        assert!(told(before, &[new, new, None], &[]));
        assert!(!told(before, &[new, new, old], &[]));
        assert!(!told(before, &[new, None, None], &[]));
        assert!(!told(before, &[new, None], &[]));
        assert!(told(V3_5, &[new, None, None], &[]));
        // A learner that is away is missed by nobody, and one of 3.4 would end all the same.
        assert!(told(before, &[new, new, None, None], &[4]));
        assert!(!told(before, &[new, new, None, old], &[4]));
    }
}

//! Guards against members of etcd 3.4 and earlier, which crash on an unknown request in the log,
//! and again on every restart.
//!
//! oxetcd proposes such requests: its attributes and the cluster version. So it refuses to start
//! next to an old member, and proposes neither while enough members might be old to take the
//! cluster down. A cluster at version 3.5 or later has no old members.

use std::collections::BTreeMap;
use std::time::Duration;

use member_base::Error;
use member_base::runtime::first_some;
use membership::Cluster;
use peer_api::{Network, PeerClient, PeerVersions};
use proto::version::{V3_5, Version};
use types::MemberId;

/// Fails if a peer reports an old version. Peers that do not respond are ignored.
///
/// # Errors
/// [`Error::OldMember`].
pub(crate) async fn refuse(
    network: &dyn Network,
    me: MemberId,
    cluster: &Cluster,
    timeout: Duration,
) -> Result<(), Error> {
    if excludes_old_members(cluster.version()) {
        return Ok(());
    }

    let checks = cluster.members().filter(|member| member.id != me).map(|member| async move {
        let versions = PeerClient::new(network, timeout).versions(member).await?;
        check(member.id, &versions).err()
    });
    match first_some(checks).await {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

/// Fails if `versions` are those of an old member.
///
/// # Errors
/// [`Error::OldMember`].
pub(crate) fn check(member: MemberId, versions: &PeerVersions) -> Result<(), Error> {
    match versions.server.parse() {
        Ok(version) if version < V3_5 => Err(Error::OldMember { member, version }),
        _ => Ok(()),
    }
}

/// Whether this member's requests can safely be proposed: no member reports an old version, and the
/// voters with an unknown version are a minority.
pub fn may_propose(cluster: &Cluster, servers: &BTreeMap<MemberId, Option<Version>>) -> bool {
    if excludes_old_members(cluster.version()) {
        return true;
    }

    let has_old_member = servers.values().flatten().any(|version| *version < V3_5);
    let voters: Vec<_> = cluster.members().filter(|member| !member.is_learner).collect();
    let has_reported = |id| servers.get(id).is_some_and(Option::is_some);
    let reported = voters.iter().filter(|member| has_reported(&member.id)).count();
    !has_old_member && 2 * reported > voters.len()
}

/// Whether a cluster of this version can have no old member.
pub fn excludes_old_members(cluster: Option<Version>) -> bool {
    cluster.is_some_and(|cluster| cluster >= V3_5)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use membership::{Contents, Member};

    use super::*;
    use peer_api::{Identity, PeerRequest, PeerResponse, Peers, ResolveFuture, ResponseFuture};

    const TIMEOUT: Duration = Duration::from_secs(2);

    /// Maps peer URLs to server versions. Other URLs are unreachable.
    struct Script(&'static [(&'static str, &'static str)]);

    impl Network for Script {
        fn request(&self, request: PeerRequest) -> ResponseFuture {
            let reported = self.0.iter().find(|(url, _)| *url == request.url);
            let response =
                reported.ok_or_else(|| "connection refused".to_owned()).map(|(_, version)| {
                    let body = format!(r#"{{"etcdserver":"{version}","etcdcluster":"3.4.0"}}"#);
                    PeerResponse { status: 200, body: body.into(), ..PeerResponse::default() }
                });
            Box::pin(std::future::ready(response))
        }

        fn resolve(&self, _host: &str) -> ResolveFuture {
            unreachable!("nothing is to be resolved")
        }

        fn enter(&self, _identity: &Identity) -> Arc<dyn Peers> {
            unreachable!("no transport is started")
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
    async fn start_is_refused_next_to_an_etcd_3_4_member() {
        let old = Script(&[("http://2", "3.5.16"), ("http://3", "3.4.23")]);
        let before = Version::new(3, 4, 0);
        let now = V3_5;
        let refused = refuse(&old, MemberId(1), &cluster(before, 3), TIMEOUT).await;
        let text = refused.expect_err("one is of 3.4").to_string();
        assert!(text.starts_with("member 3 runs etcd 3.4.23"), "{text}");
        let alone = refuse(&old, MemberId(1), &cluster(before, 1), TIMEOUT).await;
        alone.expect("a directory of 3.4 whose member is alone");
        refuse(&old, MemberId(1), &cluster(now, 3), TIMEOUT)
            .await
            .expect("a 3.5 cluster has no 3.4 member");
        let new = Script(&[("http://2", "3.5.16")]);
        refuse(&new, MemberId(1), &cluster(before, 3), TIMEOUT).await.expect("one is away");
    }

    #[test]
    fn nothing_is_proposed_while_old_members_could_break_quorum() {
        let allowed = |version, versions: &[Option<Version>], learners: &[u64]| {
            let mut contents = cluster(version, versions.len() as u64).contents().clone();
            for learner in learners {
                contents.members.get_mut(&MemberId(*learner)).unwrap().is_learner = true;
            }
            let servers = (1..).map(MemberId).zip(versions.iter().copied()).collect();
            may_propose(&contents.into(), &servers)
        };
        let old = Some(Version::new(3, 4, 23));
        let new = Some(Version::new(3, 5, 16));
        let before = Version::new(3, 4, 0);
        assert!(allowed(before, &[new], &[]));
        assert!(allowed(before, &[new, new, None], &[]));
        assert!(!allowed(before, &[new, new, old], &[]));
        assert!(!allowed(before, &[new, None, None], &[]));
        assert!(!allowed(before, &[new, None], &[]));
        assert!(allowed(V3_5, &[new, None, None], &[]));
        // An unreachable learner does not affect the quorum, but a 3.4 learner would still crash.
        assert!(allowed(before, &[new, new, None, None], &[4]));
        assert!(!allowed(before, &[new, new, None, old], &[4]));
    }
}

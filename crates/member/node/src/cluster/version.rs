//! The cluster version monitor: the leader derives the version from the members' server versions,
//! and finishes downgrades (etcd's `server/etcdserver/version/monitor.go`).
//!
//! The rules are in `membership::versions`. This module queries the peers and makes the proposals.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use apply::V2;
use jobs::Job;
use membership::versions;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::InternalRaftRequest;
use proto::membershippb::{ClusterVersionSetRequest, DowngradeInfoSetRequest};
use proto::version::{self, Version};
use startup::old_members;
use tokio::sync::oneshot;
use types::{MemberId, Term};

use super::ClusterService;
use crate::pipeline::ProposalOutcome;
use crate::pipeline::apply::ApplyEvent;

/// How often the members' versions are checked.
const VERSION_INTERVAL: Duration = Duration::from_secs(4);
/// The first patch releases that check transaction permissions and handle learner URL updates as
/// oxetcd does.
const FIRST_COMPATIBLE: [Version; 2] = [Version::new(3, 5, 31), Version::new(3, 6, 12)];

/// Which one-time messages have been logged.
#[derive(Default)]
struct Logged {
    held: bool,
    v2_data: bool,
    old_patch: bool,
    /// The peers' versions were fetched at least once, as leader or as follower.
    has_checked: bool,
}

impl ClusterService {
    /// Keeps the cluster version, while this member leads, at the highest that all members support.
    /// Keeps the local storage version at the cluster version.
    pub(crate) async fn monitor_versions(self, job: Job) {
        let mut leadership = self.state.watch_leadership();
        let mut logged = Logged::default();
        loop {
            let status = self.state.raft_status();
            if status.is_leader {
                self.decide(status.term, &mut logged).await;
            } else if !logged.has_checked && self.state.has_leader() {
                let servers = self.server_versions(self.context.settings().request_timeout).await;
                warn_of_old_patches(&servers, &mut logged);
            }

            let cluster = self.state.view().cluster.version();
            if let Some(cluster) = cluster.filter(|cluster| *cluster > version::MIN_CLUSTER) {
                self.queues.apply().push(ApplyEvent::StorageVersion(cluster));
            }
            job.succeeded();

            tokio::select! {
                biased;
                () = self.context.sleep(VERSION_INTERVAL) => {}
                _ = leadership.changed() => {}
            }
        }
    }

    /// Proposes a new cluster version, if the members' server versions call for one.
    async fn decide(&self, term: Term, logged: &mut Logged) {
        let cluster = self.state.view().cluster.clone();
        let settings = self.context.settings();
        let known = self.state.cluster_version();
        let level = self.state.advertised_version().without_patch();
        if level < version::V3_7 && !logged.held {
            logged.held = true;
            if settings.serves_v2(known) {
                tracing::info!("the cluster version is held at 3.5 by --enable-v2");
            } else {
                tracing::info!("held-version" = %level, "the cluster version is held; to go on, \
                    start every member once with a higher --max-cluster-version");
            }
        }

        let servers = self.server_versions(self.context.settings().request_timeout).await;
        warn_of_old_patches(&servers, logged);
        let mut lowest = lowest(&servers);
        // A restored cluster does not start at the minimum while a member is down, or it would count
        // as new after a restart.
        if cluster.version().is_none() && lowest.is_none() {
            let reported = servers.values().flatten().copied().min();
            lowest = self.state.highest_version().min(reported);
        }
        let lowest = self.held_by_v2_data(lowest, logged);
        let decided = match versions::decide(cluster.version(), lowest, &cluster.downgrade()) {
            Ok(decided) => decided,
            Err(error) => {
                tracing::error!(%error, "the cluster version is left unchanged");
                None
            }
        };

        if let Some(decided) = decided
            && old_members::may_propose(&cluster, &servers)
        {
            let set = ClusterVersionSetRequest { ver: decided.to_string() };
            let request = InternalRaftRequest {
                cluster_version_set: Some(set),
                ..InternalRaftRequest::default()
            };
            self.propose(term, request).await;
        }
    }

    /// Limits the members' common version to 3.5 while the v2 store has data, which could not be
    /// read or deleted at a higher cluster version.
    fn held_by_v2_data(&self, lowest: Option<Version>, logged: &mut Logged) -> Option<Version> {
        let would_leave =
            V2::is_supported(self.state.cluster_version()) && !V2::is_supported(lowest);
        if !would_leave || !self.state.v2().lock().has_data() {
            return lowest;
        }
        if !logged.v2_data {
            logged.v2_data = true;
            tracing::warn!(
                "the cluster version is held at 3.5 because the v2 store has data; to go on, start \
                 a member with --enable-v2 and delete the v2 keys, users and roles"
            );
        }
        Some(version::V3_5)
    }

    /// Finishes a downgrade, while this member leads, once all servers run the target version.
    pub(crate) async fn monitor_downgrade(self, interval: Duration, job: Job) {
        loop {
            job.succeeded();
            self.context.sleep(interval).await;
            let target = self.state.view().cluster.downgrade().target_version();
            let Some(target) = target else { continue };
            let status = self.state.raft_status();
            if !status.is_leader {
                continue;
            }

            let servers = self.server_versions(self.context.settings().request_timeout).await;
            if all_are_at(&servers, target) {
                tracing::info!("cluster-version" = %target, "the cluster has been downgraded");
                let set = DowngradeInfoSetRequest { enabled: false, ver: String::new() };
                let request = InternalRaftRequest {
                    downgrade_info_set: Some(set),
                    ..InternalRaftRequest::default()
                };
                self.propose(status.term, request).await;
            }
        }
    }

    /// Proposes a decision only in the term in which it was made. In a later one, it could undo the
    /// new leader's decision.
    async fn propose(&self, term: Term, request: InternalRaftRequest) {
        let mut waiter = self.raft.propose_as_leader(term, request);
        let applied = self.state.while_led_by(self.context.member_id(), waiter.wait());
        let error =
            match self.context.timeout(self.context.settings().request_timeout, applied).await {
                Ok(Some(Some(ProposalOutcome::Applied(Err(error))))) => error,
                Ok(_) => return,
                Err(_) => EtcdError::Timeout,
            };
        tracing::warn!(error = error.text(), "failed to update cluster version");
    }

    /// Fetches each member's server version; `None` for a member that does not report one.
    pub(crate) async fn server_versions(
        &self,
        timeout: Duration,
    ) -> BTreeMap<MemberId, Option<Version>> {
        // A view would hold database pages for as long as a peer is silent.
        let others = self.state.other_members();
        let me = self.context.member_id();
        let mut found = BTreeMap::from([(me, Some(self.state.advertised_version()))]);

        // One task for each peer, so that the timeouts of silent peers do not add up.
        let mut pending = Vec::with_capacity(others.len());
        for member in others {
            let context = Arc::clone(&self.context);
            let (sender, receiver) = oneshot::channel();
            pending.push((member.id, receiver));
            self.context.tasks().spawn(Box::pin(async move {
                let reported = context.peer_client(timeout).versions(&member).await;
                if reported.is_none() {
                    tracing::warn!("remote-member-id" = %member.id, "failed to get version");
                }
                let version = reported.and_then(|versions| versions.server.parse().ok());
                // The receiver is gone if the member is stopping.
                let _ = sender.send(version);
            }));
        }

        for (id, receiver) in pending {
            // A member whose query has panicked must count as unknown. If it were left out, the
            // others would decide the version alone.
            found.insert(id, receiver.await.ok().flatten());
        }
        found
    }
}

/// The lowest server version; `None` if any member's is unknown.
fn lowest(servers: &BTreeMap<MemberId, Option<Version>>) -> Option<Version> {
    let known: Option<Vec<Version>> = servers.values().copied().collect();
    known?.into_iter().min()
}

fn all_are_at(servers: &BTreeMap<MemberId, Option<Version>>, target: Version) -> bool {
    servers.values().all(|version| version.map(Version::without_patch) == Some(target))
}

/// All members must apply a request the same way, and older patch releases differ in some corner
/// cases.
fn warn_of_old_patches(servers: &BTreeMap<MemberId, Option<Version>>, logged: &mut Logged) {
    logged.has_checked = true;
    let old = servers.iter().find_map(|(id, version)| Some((id, version.filter(is_old_patch)?)));
    if let Some((id, version)) = old
        && !logged.old_patch
    {
        logged.old_patch = true;
        tracing::warn!("remote-member-id" = %id, "remote-member-version" = %version,
            "a member checks transaction permissions and updates learner URLs differently from \
             this one, so their data may diverge: update it to the newest patch release");
    }
}

fn is_old_patch(version: &Version) -> bool {
    FIRST_COMPATIBLE
        .iter()
        .any(|first| version.without_patch() == first.without_patch() && version < first)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn servers(versions: &[Option<Version>]) -> BTreeMap<MemberId, Option<Version>> {
        (1..).map(MemberId).zip(versions.iter().copied()).collect()
    }

    #[test]
    fn lowest_version_is_unknown_if_a_member_reports_none() {
        let old = Version::new(3, 5, 16);
        let new = Version::new(3, 7, 1);
        assert_eq!(lowest(&servers(&[Some(new), Some(old)])), Some(old));
        assert_eq!(lowest(&servers(&[Some(new), None])), None);
    }

    #[test]
    fn only_patches_before_the_compatible_ones_are_old() {
        for (minor, last_old) in [(5, 30), (6, 11)] {
            assert!(is_old_patch(&Version::new(3, minor, last_old)));
            assert!(!is_old_patch(&Version::new(3, minor, last_old + 1)));
        }
        assert!(!is_old_patch(&version::V3_7));
    }

    #[test]
    fn downgrade_finishes_when_all_members_run_the_target() {
        let at = |patch| Some(Version::new(3, 6, patch));
        assert!(all_are_at(&servers(&[at(14), at(2)]), version::V3_6));
        assert!(!all_are_at(&servers(&[at(14), Some(version::SERVER)]), version::V3_6));
        assert!(!all_are_at(&servers(&[at(14), None]), version::V3_6));
    }
}

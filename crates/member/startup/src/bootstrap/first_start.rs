//! The start of a member without a WAL, Go's `startNode`: creates the WAL, once
//! [`confirm`] has confirmed the member's IDs.

use std::sync::Arc;

use apply::V2;
use backend::{Backend, Committer};
use data_dir::Paths;
use member_base::{Candidate, ClusterState, Error};
use membership::{Member, Store as Members};
use proto::raftpb::ConfState;
use proto::version::Version;
use raft::{MemoryStorage, Peer};
use types::{ClusterId, Index, MemberId, Term};
use wal::Wal;

use super::{BootContext, Booted, encode_metadata};
use crate::empty_start::{confirm, fetch_cluster_version};
use crate::store_loader::StoreLoader;

/// Refuses a database with entries, whose WAL must be somewhere else.
pub(crate) fn check_database_is_unused(backend: &Backend, paths: &Paths) -> Result<(), Error> {
    let index = backend.last_committed().position().index;
    if index != Index(0) {
        return Err(Error::LogMissing { index, dir: paths.wal.clone() });
    }
    Ok(())
}

/// The identity and peers of a member that starts for the first time.
#[derive(Default)]
struct BootstrapPlan {
    cluster_id: ClusterId,
    member_id: MemberId,
    /// The members that the log is bootstrapped with. Empty when joining.
    initial_members: Vec<Peer>,
    /// The other members of the joined cluster.
    remotes: Vec<Member>,
    /// The version of the joined cluster.
    joined: Option<Version>,
}

impl BootContext<'_> {
    /// Starts a member that has no WAL, like Go's `startNode`: bootstraps or joins a cluster, then
    /// creates the WAL. `assemble.rs` later adds the initial members to the raft log.
    pub(super) async fn first_start(
        &self,
        backend: Backend,
        committer: Committer,
    ) -> Result<Booted, Error> {
        let options = self.options;
        check_database_is_unused(&backend, &options.paths)?;
        let plan = self.plan(false).await?;

        // Any snapshot in the directory belongs to an earlier log.
        self.discard_snapshots_after(Index(0))?;
        let wal = Wal::create(
            Arc::clone(&self.env.disk),
            &self.wal_dir(),
            &encode_metadata((plan.cluster_id, plan.member_id)),
            self.wal_options(),
        )?;

        let members = Members::open(&backend)?;
        Ok(Booted {
            cluster_id: plan.cluster_id,
            member_id: plan.member_id,
            wal,
            storage: MemoryStorage::bounded(options.limits.raft_log_bytes),
            applied: Index(0),
            applied_term: Term(0),
            last_snapshot: Index(0),
            is_snapshot_due: false,
            backend,
            committer,
            store_loader: StoreLoader::default(),
            members,
            v2: V2::default(),
            conf_state: ConfState::default(),
            initial_members: plan.initial_members,
            remotes: plan.remotes,
            joined: plan.joined,
        })
    }

    /// Repeats the first start for a member whose WAL is blank. A blank WAL is treated like none:
    /// the first start of a new member, or of one that lost its data, was interrupted.
    pub(super) async fn repeat_first_start(&self, booted: Booted) -> Result<Booted, Error> {
        if self.options.force_new_cluster {
            return Ok(booted);
        }

        let plan = match self.plan(true).await {
            Ok(plan) => plan,
            Err(error @ (Error::AlreadyBootstrapped { .. } | Error::LostData { .. })) => {
                return Err(error);
            }
            // The cluster's members may be down now and contact this member later.
            Err(error) if self.options.cluster_state == ClusterState::Existing => {
                tracing::warn!(%error, "the WAL is empty, and no peer provided the cluster's members");
                return Ok(booted);
            }
            Err(error) => return Err(error),
        };

        // The WAL's metadata already has the IDs, and the flags may have changed since.
        if (plan.cluster_id, plan.member_id) != (booted.cluster_id, booted.member_id) {
            let member = booted.member_id;
            let cluster = booted.cluster_id;
            return Err(Error::OtherBeginning { dir: self.wal_dir(), member, cluster });
        }

        tracing::info!("local-member-id" = %booted.member_id,
            "the WAL is empty; repeating the first start");
        let BootstrapPlan { initial_members, remotes, joined, .. } = plan;
        Ok(Booted { initial_members, remotes, joined, ..booted })
    }

    async fn plan(&self, has_blank_wal: bool) -> Result<BootstrapPlan, Error> {
        let Self { env, options, .. } = self;
        let mut confirmed = options.confirmed.clone().filter(|_| !has_blank_wal);
        if confirmed.is_none() {
            confirmed = Box::pin(confirm(env, options, None, None, has_blank_wal)).await?;
        }
        let Candidate { cluster, member, members } = confirmed.expect("only a joiner is restored");
        let mut plan =
            BootstrapPlan { cluster_id: cluster, member_id: member, ..Default::default() };

        if options.cluster_state == ClusterState::New {
            let as_peer = |it: &Member| Peer { id: it.id, context: it.to_json().into() };
            plan.initial_members = members.iter().map(as_peer).collect();
            return Ok(plan);
        }

        let learners = members.iter().filter(|it| it.is_learner).count();
        plan.remotes = members.into_iter().filter(|it| it.id != member).collect();
        let version =
            fetch_cluster_version(&*env.network, &plan.remotes, &options.settings).await?;
        plan.joined = Some(version);
        if learners > options.settings.learners_max {
            return Err(Error::TooManyLearners);
        }
        Ok(plan)
    }
}

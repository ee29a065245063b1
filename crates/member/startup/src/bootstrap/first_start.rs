//! The start of a member without a WAL, Go's `startNode`: obtains the IDs and the peers, and then
//! creates the WAL.
//!
//! `--initial-cluster-state` selects their source, `new_cluster` or `existing_cluster`. Both wait
//! until the peers rule out an earlier run (`data_loss`, `witnesses`), and compare URLs with
//! `resolve`. `join_version` checks the version of an existing cluster.

mod data_loss;
mod existing_cluster;
mod join_version;
mod new_cluster;
mod resolve;
mod witnesses;

pub use self::join_version::check_join_version;

use std::sync::Arc;

use apply::V2;
use backend::{Backend, Committer};
use data_dir::Paths;
use env::Disk;
use membership::{InitialCluster, InitialError, Member, Store as Members, Url};
use proto::raftpb::ConfState;
use proto::version::Version;
use raft::{MemoryStorage, Peer};
use types::{ClusterId, Index, MemberId, Term};
use wal::Wal;

use self::existing_cluster::join_existing_cluster;
use self::new_cluster::bootstrap_new_cluster;
use super::{BootContext, Booted, encode_metadata};
use crate::error::Error;
use crate::options::{ClusterState, Settings};
use crate::store_loader::StoreLoader;

/// Whether the member has no WAL yet, and will query its peers before it starts.
#[must_use]
pub fn is_first_start(disk: &dyn Disk, paths: &Paths) -> bool {
    matches!(wal::exists(disk, &paths.wal), Ok(false))
}

/// Refuses a database with entries, whose WAL must be somewhere else.
pub(crate) fn check_database_is_unused(backend: &Backend, paths: &Paths) -> Result<(), Error> {
    let index = backend.last_committed().position().index;
    if index != Index(0) {
        return Err(Error::LogMissing { index, dir: paths.wal.clone() });
    }
    Ok(())
}

/// The `--initial-*` flags of a first start.
struct InitialFlags<'a> {
    name: &'a str,
    initial: &'a InitialCluster,
    advertised: &'a [Url],
    token: &'a str,
    settings: &'a Settings,
    /// An earlier start has passed the wait for the peers, and has created a blank WAL.
    has_blank_wal: bool,
}

/// The identity and peers of a member that starts for the first time.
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
        let options = self.options;
        let initial = options.initial_cluster.parse().map_err(Error::InitialClusterText)?;
        let flags = InitialFlags {
            name: options.name.trim(),
            initial: &initial,
            advertised: &options.peer_urls,
            token: &options.initial_cluster_token,
            settings: &options.settings,
            has_blank_wal,
        };
        match options.cluster_state {
            ClusterState::New => bootstrap_new_cluster(self, &flags).await,
            ClusterState::Existing => join_existing_cluster(self, &flags).await,
        }
    }
}

/// The ID of the member called `name`.
fn local_member_id(members: &[Member], name: &str) -> Result<MemberId, Error> {
    match members.iter().find(|member| member.attributes.name == name) {
        Some(me) => Ok(me.id),
        None => Err(InitialError::NotNamed(name.to_owned()).into()),
    }
}

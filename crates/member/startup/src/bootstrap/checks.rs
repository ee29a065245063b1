//! Checks that a recovered member may run in its cluster.

use data_dir::state_file::StateFile;
use member_base::{Env, Error, Options};
use raft::Storage as _;
use types::Index;

use super::Booted;
use crate::old_members;

/// Rejects a cluster that this member is incompatible with.
pub(crate) async fn check_cluster(
    env: &Env,
    options: &Options,
    booted: &Booted,
) -> Result<(), Error> {
    check_cluster_version(options, booted)?;
    check_learners(options, booted)?;
    warn_of_unserved_v2(options, booted);

    // A forced start removes the other members, so their versions do not matter.
    if options.force_new_cluster {
        return Ok(());
    }
    let cluster = booted.members.cluster();
    let timeout = options.settings.peer_timeout();
    old_members::refuse(&*env.network, booted.member_id, cluster, timeout).await
}

fn check_cluster_version(options: &Options, booted: &Booted) -> Result<(), Error> {
    let Some(cluster) = booted.members.cluster().version() else { return Ok(()) };
    let level = options.settings.ceiling(Some(cluster));
    if membership::versions::is_below_cluster(level, Some(cluster)) {
        return Err(Error::BelowCluster { level, cluster });
    }
    Ok(())
}

/// Explains why `--enable-v2` has no effect, or why existing v2 data is not served.
fn warn_of_unserved_v2(options: &Options, booted: &Booted) {
    let cluster = booted.members.cluster().version().or(booted.joined);
    if options.settings.serves_v2(cluster) {
        return;
    }

    if options.settings.enable_v2
        && let Some(cluster) = cluster
    {
        tracing::warn!("cluster-version" = %cluster, "--enable-v2 has no effect: the v2 API needs \
            cluster version 3.5, because etcd 3.6 and later cannot apply v2 requests");
    }
    if booted.v2.lock().has_data() {
        tracing::warn!(
            "the v2 store has data, which is kept but not served: serving it needs --enable-v2 \
             and cluster version 3.5"
        );
    }
}

/// Rejects a cluster with more learners than `--max-learners`: members would disagree on whether
/// the next learner is added.
fn check_learners(options: &Options, booted: &Booted) -> Result<(), Error> {
    if booted.conf_state.learners.len() > options.settings.learners_max {
        return Err(Error::TooManyLearners);
    }
    Ok(())
}

/// Refuses a member that is known to have lost its data, and returns whether to record a later
/// loss.
///
/// A loss is not recorded if the log begins at a snapshot. That member may have been restored, and
/// then its peers are the stale ones.
pub fn check_not_lost(env: &Env, options: &Options, booted: &Booted) -> Result<bool, Error> {
    if options.paths.state_files(&*env.disk).has(StateFile::Lost)? && !options.force_new_cluster {
        return Err(Error::LostData { member: booted.member_id });
    }
    Ok(booted.storage.first_index() == Index(1))
}

//! First start with `--initial-cluster-state=new`: bootstraps a cluster
//! (`docs/dev/formats/peer.md`).
//!
//! A member that a peer knows to have run before is rejected (see `data_loss.rs`).

use membership::{Member, Resolve};
use raft::Peer;

use super::{BootstrapPlan, InitialFlags, data_loss, local_member_id, resolve};
use crate::environment::Env;
use crate::error::Error;

/// Derives the IDs and initial members of a new cluster from the flags.
pub(super) async fn bootstrap_new_cluster(
    env: &Env,
    flags: &InitialFlags<'_>,
) -> Result<BootstrapPlan, Error> {
    let network = &*env.network;
    let verify = |resolve: Resolve<'_>| {
        flags.initial.verify_bootstrap(flags.name, flags.advertised, resolve)
    };
    resolve::with_names(env, verify).await?;

    let members = flags.initial.members(flags.token)?;
    let me = local_member_id(&members, flags.name)?;
    if data_loss::is_known_to_peers(network, me, &members, flags.settings.peer_timeout()).await {
        return Err(Error::AlreadyBootstrapped { member: me });
    }

    Ok(BootstrapPlan {
        cluster_id: membership::ids::cluster_id(&members),
        member_id: me,
        initial_members: members.iter().map(initial_member).collect(),
        remotes: Vec::new(),
        joined: None,
    })
}

fn initial_member(member: &Member) -> Peer {
    Peer { id: member.id, context: member.to_json().into() }
}

//! First start with `--initial-cluster-state=new`: bootstraps a cluster
//! (`docs/dev/formats/peer.md`).
//!
//! A member that a peer knows to have run before is rejected (see `data_loss.rs`).

use membership::{Member, Resolve};
use raft::Peer;

use super::data_loss::Candidate;
use super::{BootContext, BootstrapPlan, InitialFlags, local_member_id, resolve};
use crate::error::Error;

/// Derives the IDs and initial members of a new cluster from the flags.
pub(super) async fn bootstrap_new_cluster(
    boot: &BootContext<'_>,
    flags: &InitialFlags<'_>,
) -> Result<BootstrapPlan, Error> {
    let verify = |resolve: Resolve<'_>| {
        flags.initial.verify_bootstrap(flags.name, flags.advertised, resolve)
    };
    resolve::with_names(boot.env, verify).await?;

    let members = flags.initial.members(flags.token)?;
    let me = local_member_id(&members, flags.name)?;
    let cluster = membership::ids::cluster_id(&members);
    let initial_members = members.iter().map(initial_member).collect();
    // A peer that is wiped after the agreement lists no members, and needs this one for a quorum.
    let is_known_to_be_new = flags.has_blank_wal || boot.options.is_bootstrap_agreed;
    boot.rule_out_data_loss(Candidate { cluster, me, members, is_known_to_be_new }).await?;

    Ok(BootstrapPlan {
        cluster_id: cluster,
        member_id: me,
        initial_members,
        remotes: Vec::new(),
        joined: None,
    })
}

fn initial_member(member: &Member) -> Peer {
    Peer { id: member.id, context: member.to_json().into() }
}

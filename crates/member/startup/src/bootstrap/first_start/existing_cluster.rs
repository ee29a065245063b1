//! First start with `--initial-cluster-state=existing`: joins a running cluster
//! (`docs/dev/formats/peer.md`).
//!
//! A member that a peer knows to have run before is rejected (see `data_loss.rs`).

use std::time::Duration;

use membership::{Member, Resolve, assign_ids};
use peer_api::{Network, NoBody, PeerClient, routes};
use types::{ClusterId, MemberId};

use super::data_loss::Candidate;
use super::join_version::fetch_cluster_version;
use super::{BootContext, BootstrapPlan, InitialFlags, data_loss, local_member_id, resolve};
use crate::environment::Env;
use crate::error::Error;
use crate::options::AddedMember;

/// How long a joining member waits for each URL, at the default election timeout.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Fetches the IDs and members of the cluster to join. All peers are queried for whether this
/// member has run before, since any single one may have been down at the time.
pub(super) async fn join_existing_cluster(
    boot: &BootContext<'_>,
    flags: &InitialFlags<'_>,
) -> Result<BootstrapPlan, Error> {
    let network = &*boot.env.network;
    // With `--join`, the response to this member's own `MemberAdd` has the IDs.
    let (cluster_id, member_id, members) = match boot.options.added.clone() {
        Some(AddedMember { cluster, member, members }) => (cluster, member, members),
        None => find_self(boot.env, flags).await?,
    };

    let is_known_to_be_new = flags.has_blank_wal || boot.options.added.is_some();
    let candidate = Candidate { cluster: cluster_id, me: member_id, members, is_known_to_be_new };
    let existing = boot.rule_out_data_loss(candidate).await?;

    let learners = existing.iter().filter(|member| member.is_learner).count();
    let remotes: Vec<Member> =
        existing.into_iter().filter(|member| member.id != member_id).collect();
    let joined = fetch_cluster_version(network, &remotes, flags.settings).await?;
    if learners > flags.settings.learners_max {
        return Err(Error::TooManyLearners);
    }

    Ok(BootstrapPlan {
        cluster_id,
        member_id,
        initial_members: Vec::new(),
        remotes,
        joined: Some(joined),
    })
}

/// Returns the cluster ID, this member's ID and all members. Fails if this member has run before.
async fn find_self(
    env: &Env,
    flags: &InitialFlags<'_>,
) -> Result<(ClusterId, MemberId, Vec<Member>), Error> {
    flags.initial.verify_join(flags.name)?;
    let named = flags.initial.members(flags.token)?;
    let (cluster_id, existing) = fetch_members(&*env.network, &named, flags).await?;

    // The flags have names and URLs, but only the cluster knows the IDs of added members.
    let assign = |resolve: Resolve<'_>| assign_ids(named.clone(), &existing, resolve);
    let assigned = resolve::with_names(env, assign).await;
    let named = assigned.map_err(|reason| Error::OtherCluster {
        existing: format_members(&existing),
        listed: format_members(&named),
        reason,
    })?;

    let member_id = local_member_id(&named, flags.name)?;
    if data_loss::has_run(&existing, member_id) {
        return Err(Error::LostData { member: member_id });
    }
    Ok((cluster_id, member_id, existing))
}

/// Formats members like `--initial-cluster`. One that has not started has no name yet.
fn format_members(members: &[Member]) -> String {
    let mut pairs = Vec::new();
    for Member { attributes, peer_urls, .. } in members {
        let name = if attributes.name.is_empty() { "<unstarted>" } else { &attributes.name };
        pairs.extend(peer_urls.iter().map(|url| format!("{}={url}", name.escape_debug())));
    }
    pairs.sort();
    pairs.join(",")
}

/// Fetches the member list from the first peer that responds.
async fn fetch_members(
    network: &dyn Network,
    named: &[Member],
    flags: &InitialFlags<'_>,
) -> Result<(ClusterId, Vec<Member>), Error> {
    let others = named.iter().filter(|member| member.attributes.name != flags.name);
    let mut urls: Vec<&String> = others.flat_map(|member| &member.peer_urls).collect();
    urls.sort();

    let client = PeerClient::new(network, flags.settings.scaled(JOIN_TIMEOUT));
    let mut failures = String::new();
    for url in urls {
        match client.query_url(routes::MEMBERS, url, &NoBody).await {
            Ok(list) if list.members.is_empty() => {
                return Err(Error::Join(
                    "failed to get raft cluster member(s) from the given URLs".to_owned(),
                ));
            }
            Ok(list) => return Ok((list.cluster, list.members)),
            Err(error) => {
                tracing::warn!(address = %format!("{url}{}", routes::MEMBERS.rule.path), %error,
                    "failed to get cluster response");
                failures += &format!("; {url}: {error}");
            }
        }
    }
    Err(Error::Join(format!(
        "could not retrieve cluster information from the given URLs{failures}"
    )))
}

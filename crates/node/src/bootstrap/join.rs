//! The first start of a member: founding a cluster with others, or joining one (spec/peer.md 5.9).
//!
//! Both refuse a member that a peer knows to have run before ([`crate::data_loss`]).

use std::time::Duration;

use membership::{InitialCluster, InitialError, Member, Resolve, Url, assign_ids};
use proto::version::{self, Version};
use raft::Peer;
use types::{ClusterId, MemberId};

use crate::ask;
use crate::data_loss;
use crate::network::Network;
use crate::old_members;
use crate::resolving;
use crate::shared::Settings;
use crate::start::Error;
use crate::world::World;

/// How long a member that joins waits for each URL, at the default election timeout.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

/// What the first start of a member was told.
pub(crate) struct Flags<'a> {
    pub(crate) name: &'a str,
    pub(crate) initial: &'a InitialCluster,
    pub(crate) advertised: &'a [Url],
    pub(crate) token: &'a str,
    pub(crate) settings: &'a Settings,
}

/// A member that was never started.
pub(crate) struct Beginning {
    pub(crate) cluster_id: ClusterId,
    pub(crate) member_id: MemberId,
    /// Whom the log begins with; nobody when a cluster is joined.
    pub(crate) founders: Vec<Peer>,
    /// The others of a cluster that is joined.
    pub(crate) remotes: Vec<Member>,
    /// The version of a cluster that is joined.
    pub(crate) joined: Option<Version>,
}

/// Founds a cluster.
pub(crate) async fn found(world: &World, flags: &Flags<'_>) -> Result<Beginning, Error> {
    let network = &*world.network;
    let verify =
        |resolve: Resolve<'_>| flags.initial.verify_founding(flags.name, flags.advertised, resolve);
    resolving::with_names(world, verify).await?;
    let members = flags.initial.members(flags.token)?;
    let me = local(&members, flags.name)?;
    if data_loss::is_known_to_peers(network, me, &members, flags.settings.peer_timeout()).await {
        return Err(Error::AlreadyBootstrapped { member: me });
    }
    Ok(Beginning {
        cluster_id: membership::ids::cluster_id(&members),
        member_id: me,
        founders: members.iter().map(founder).collect(),
        remotes: Vec::new(),
        joined: None,
    })
}

fn founder(member: &Member) -> Peer {
    Peer { id: member.id, context: member.to_json().into() }
}

fn local(members: &[Member], name: &str) -> Result<MemberId, Error> {
    let me = members.iter().find(|member| member.attributes.name == name);
    Ok(me.map(|me| me.id).ok_or_else(|| InitialError::NotNamed(name.to_owned()))?)
}

/// Joins a cluster. All of it are asked whether this member was started before: one alone may have
/// been away then.
pub(crate) async fn join(world: &World, flags: &Flags<'_>) -> Result<Beginning, Error> {
    let network = &*world.network;
    flags.initial.verify_join(flags.name)?;
    let (cluster_id, member_id, existing) = unstarted(world, flags).await?;
    let timeout = flags.settings.peer_timeout();
    if data_loss::is_known_to_peers(network, member_id, &existing, timeout).await {
        return Err(Error::LostData { member: member_id });
    }
    let learners = existing.iter().filter(|member| member.is_learner).count();
    let remotes: Vec<Member> =
        existing.into_iter().filter(|member| member.id != member_id).collect();
    let joined = version_of(network, &remotes, flags).await?;
    if learners > flags.settings.learners_max {
        return Err(Error::TooManyLearners);
    }
    Ok(Beginning { cluster_id, member_id, founders: Vec::new(), remotes, joined: Some(joined) })
}

/// The cluster, this member of it, which was never started, and all members.
async fn unstarted(
    world: &World,
    flags: &Flags<'_>,
) -> Result<(ClusterId, MemberId, Vec<Member>), Error> {
    let named = flags.initial.members(flags.token)?;
    let (cluster_id, existing) = existing(&*world.network, &named, flags).await?;
    let assign = |resolve: Resolve<'_>| assign_ids(named.clone(), &existing, resolve);
    let assigned = resolving::with_names(world, assign).await;
    let named = assigned
        .map_err(|reason| Error::OtherCluster { existing: shown(cluster_id, &existing), reason })?;
    let member_id = local(&named, flags.name)?;
    if data_loss::has_run(&existing, member_id) {
        return Err(Error::LostData { member: member_id });
    }
    Ok((cluster_id, member_id, existing))
}

/// A cluster as Go prints it.
fn shown(cluster: ClusterId, members: &[Member]) -> String {
    let shown = |member: &Member| {
        format!(
            "&{{ID:{} RaftAttributes:{{PeerURLs:[{}] IsLearner:{}}} \
             Attributes:{{Name:{} ClientURLs:[{}]}}}}",
            member.id,
            member.peer_urls.join(" "),
            member.is_learner,
            member.attributes.name,
            member.attributes.client_urls.join(" ")
        )
    };
    let members: Vec<String> = members.iter().map(shown).collect();
    format!("{{ClusterID:{cluster} Members:[{}] RemovedMemberIDs:[]}}", members.join(" "))
}

/// The members as the first who answers sees them.
async fn existing(
    network: &dyn Network,
    named: &[Member],
    flags: &Flags<'_>,
) -> Result<(ClusterId, Vec<Member>), Error> {
    let others = named.iter().filter(|member| member.attributes.name != flags.name);
    let mut urls: Vec<&String> = others.flat_map(|member| &member.peer_urls).collect();
    urls.sort();
    for url in urls {
        match ask::members(network, url, flags.settings.scaled(JOIN_TIMEOUT)).await {
            Ok((_, members)) if members.is_empty() => {
                return Err(Error::Join(
                    "failed to get raft cluster member(s) from the given URLs".to_owned(),
                ));
            }
            Ok(found) => return Ok(found),
            Err(error) => {
                tracing::warn!(address = %format!("{url}{}", ask::MEMBERS), %error,
                    "failed to get cluster response");
            }
        }
    }
    Err(Error::Join("could not retrieve cluster information from the given URLs".to_owned()))
}

/// The version of the cluster that is joined: at least one member has to tell it, and all that do
/// have to tell one that this member can work at.
async fn version_of(
    network: &dyn Network,
    others: &[Member],
    flags: &Flags<'_>,
) -> Result<Version, Error> {
    let mut found = Vec::new();
    for member in others {
        match versions_of(network, member, flags.settings.request_timeout).await {
            Some(versions) => {
                old_members::check(member.id, &versions)?;
                match versions.cluster.parse::<Version>() {
                    Ok(cluster) => found.push((member.id, cluster)),
                    Err(_) => tracing::warn!("remote-member-id" = %member.id,
                        "remote-member-cluster-version" = %versions.cluster,
                        "failed to parse cluster version of remote member"),
                }
            }
            None => tracing::warn!("remote-member-id" = %member.id, "failed to get version"),
        }
    }
    let joined = found.iter().map(|(_, cluster)| *cluster).max();
    let joined = joined.ok_or(Error::Incompatible)?;
    let level = flags.settings.max_cluster_version.level(Some(joined));
    let (low, high) = match downgrade_enabled(network, others, flags.settings.request_timeout).await
    {
        false => (version::MIN_CLUSTER, level),
        true => {
            let above = Version::new(level.major, level.minor + 1, 0);
            (above, above)
        }
    };
    for (id, cluster) in found {
        if cluster < low || cluster > high {
            tracing::warn!("remote-member-id" = %id, "remote-member-cluster-version" = %cluster,
                "minimum-cluster-version-supported" = %low,
                "maximum-cluster-version-supported" = %high,
                "cluster version of remote member is not compatible");
            return Err(Error::Incompatible);
        }
    }
    Ok(joined)
}

/// The versions that a member tells, by the first of its URLs that answers.
pub(crate) async fn versions_of(
    network: &dyn Network,
    member: &Member,
    timeout: Duration,
) -> Option<ask::Versions> {
    for url in &member.peer_urls {
        match ask::versions(network, url, timeout).await {
            Ok(versions) => return Some(versions),
            Err(error) => {
                tracing::warn!(address = %format!("{url}{}", ask::VERSION),
                    "remote-member-id" = %member.id, %error, "failed to reach the peer URL");
            }
        }
    }
    None
}

/// Whether the first member that answers says that a downgrade is going on; its answer is
/// linearizable.
async fn downgrade_enabled(network: &dyn Network, others: &[Member], timeout: Duration) -> bool {
    for url in others.iter().flat_map(|member| &member.peer_urls) {
        match ask::downgrade_enabled(network, url, timeout).await {
            Ok(enabled) => return enabled,
            Err(error) => tracing::warn!(address = %url, %error,
                "failed to get downgrade enabled status"),
        }
    }
    false
}

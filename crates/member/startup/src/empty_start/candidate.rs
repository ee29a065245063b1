//! The IDs under which a member without data would start (`docs/dev/formats/peer.md`).

use std::time::Duration;

use member_base::{Candidate, ClusterState, Env, Error, Options};
use membership::{InitialCluster, InitialError, Member, Resolve, assign_ids};
use peer_api::{Network, NoBody, PeerClient, routes};
use types::{ClusterId, MemberId};

use super::resolve;

/// How long a joining member waits for each URL, at the default election timeout.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Derives the IDs of a new cluster from the flags, or fetches those of an existing one.
pub async fn of(env: &Env, options: &Options) -> Result<Candidate, Error> {
    let name = options.name.trim();
    let initial: InitialCluster =
        options.initial_cluster.parse().map_err(Error::InitialClusterText)?;

    if options.cluster_state == ClusterState::New {
        let verify =
            |resolve: Resolve<'_>| initial.verify_bootstrap(name, &options.peer_urls, resolve);
        resolve::with_names(env, verify).await?;

        let members = initial.members(&options.initial_cluster_token)?;
        let cluster = membership::ids::cluster_id(&members);
        return Ok(Candidate { cluster, member: local_member_id(&members, name)?, members });
    }

    if let Some(added) = &options.added {
        return Ok(added.clone());
    }
    initial.verify_join(name)?;
    let named = initial.members(&options.initial_cluster_token)?;
    let (cluster, existing) = fetch_members(&*env.network, &named, options).await?;

    // The flags have names and URLs, but only the cluster knows the IDs of added members.
    let assign = |resolve: Resolve<'_>| assign_ids(named.clone(), &existing, resolve);
    let assigned = resolve::with_names(env, assign).await;
    let named = assigned.map_err(|reason| Error::OtherCluster {
        existing: format_members(&existing),
        listed: format_members(&named),
        reason,
    })?;

    Ok(Candidate { cluster, member: local_member_id(&named, name)?, members: existing })
}

fn local_member_id(members: &[Member], name: &str) -> Result<MemberId, Error> {
    match members.iter().find(|member| member.attributes.name == name) {
        Some(me) => Ok(me.id),
        None => Err(InitialError::NotNamed(name.to_owned()).into()),
    }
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
    options: &Options,
) -> Result<(ClusterId, Vec<Member>), Error> {
    let others = named.iter().filter(|member| member.attributes.name != options.name.trim());
    let mut urls: Vec<&String> = others.flat_map(|member| &member.peer_urls).collect();
    urls.sort();

    let client = PeerClient::new(network, options.settings.scaled(JOIN_TIMEOUT));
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
            }
        }
    }
    Err(Error::Join("could not retrieve cluster information from the given URLs".to_owned()))
}

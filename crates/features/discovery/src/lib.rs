//! Finds the initial cluster of a member that has no WAL: in DNS SRV records, or through a discovery
//! service, which is another etcd's v2 or v3 store.
//!
//! [`join`] is for a new member, and registers it with the service. [`get_cluster`] only reads, for
//! a v2 proxy. Both wait until the cluster is complete, and retry an unreachable service without a
//! limit; dropping the future stops the wait. `registry` has the protocol that both services share.
//!
//! Invariant: the members of a token are its first `size` registrations, so all members compute the
//! same cluster, however many register at once.
//!
//! # Minor differences from Go etcd
//!
//! - A v2 size of 0 and duplicate names in v3 are refused, and a registration that is deleted
//!   during the wait stops counting.
//! - `--discovery-user=name:password` is split at the colon, as Go's help describes. A timeout of 0
//!   is disabled.
//! - An https and an http record are one member only if they have the same target. Go pairs them by
//!   their position.
//! - A member that crashed between creating its WAL and writing to it repeats discovery, without
//!   registering again.

mod dns;
mod error;
mod http_client;
mod registry;
mod v2;
mod v3;

use config::{ClusterState, Config, Discovery};
use membership::InitialCluster;

pub use dns::peer_server_name;
pub use error::{Error, ServiceError, log_failure};
use registry::Registration;

/// The token that seeds the cluster ID and the member IDs.
#[must_use]
pub fn token(config: &Config) -> &str {
    match &config.discovery {
        Some(Discovery::V2 { url, .. }) => url,
        Some(Discovery::V3(settings)) => &settings.token,
        Some(Discovery::Srv { .. }) | None => &config.initial_cluster_token,
    }
}

/// A cluster of only the local member.
#[must_use]
pub fn local_member(config: &Config) -> InitialCluster {
    let mut urls = config.advertise_peer_urls.clone();
    urls.sort_by_key(ToString::to_string);
    InitialCluster { urls: [(config.name.clone(), urls)].into() }
}

/// The initial cluster of a new member. With a discovery service, registers the member first.
///
/// # Errors
/// If the cluster cannot be found or has no place for the member.
pub async fn join(config: &Config) -> Result<InitialCluster, Error> {
    if let None | Some(Discovery::Srv { .. }) = config.discovery {
        return find(config, Role::Member).await;
    }
    if config.cluster_state == ClusterState::Existing {
        return Err(Error::ExistingCluster);
    }
    let own = Registration::of(&local_member(config), token(config))?;
    find(config, Role::NewMember(&own)).await
}

/// The initial cluster of a member that has registered before, but has not stored the cluster.
///
/// # Errors
/// If the cluster cannot be found.
pub async fn rejoin(config: &Config) -> Result<InitialCluster, Error> {
    find(config, Role::Member).await
}

/// The cluster that the flags name, for a program that is not a member of it. Without a discovery
/// flag, that is `--initial-cluster`.
///
/// # Errors
/// If the cluster cannot be found.
pub async fn get_cluster(config: &Config) -> Result<InitialCluster, Error> {
    find(config, Role::Proxy).await
}

#[derive(Clone, Copy)]
enum Role<'a> {
    NewMember(&'a Registration),
    Member,
    Proxy,
}

async fn find(config: &Config, role: Role<'_>) -> Result<InitialCluster, Error> {
    let own = if let Role::NewMember(own) = role { Some(own) } else { None };
    match &config.discovery {
        None => config.initial_cluster.parse().map_err(Error::setup),
        Some(Discovery::Srv { domain, service_name }) => {
            let member = matches!(role, Role::Member).then_some(config);
            dns::find(&dns_srv::SystemDns, domain, service_name, member).await
        }
        Some(Discovery::V2 { url, proxy, .. }) => Ok(v2::find(url, proxy, own).await?),
        Some(Discovery::V3(settings)) => Ok(Box::pin(v3::find(settings, own)).await?),
    }
}

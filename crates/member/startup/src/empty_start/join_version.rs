//! Whether a new member supports the version of a running cluster.
//!
//! A first start applies the rule after the member was added. `--join` also applies it before.

use std::ops::RangeInclusive;
use std::time::Duration;

use member_base::{Error, Settings};
use membership::Member;
use peer_api::{Network, NoBody, PeerClient, routes};
use proto::version::{self, Version};
use types::MemberId;

use crate::old_members;

/// What the peers report, and what this member supports.
struct Versions {
    /// The highest cluster version that a peer reports.
    cluster: Version,
    supported: RangeInclusive<Version>,
    /// A peer that reports a cluster version outside `supported`.
    unsupported: Option<(MemberId, Version)>,
    is_downgrading: bool,
}

/// Checks that a first start with `settings` would accept the cluster of `others`.
///
/// # Errors
/// The reason, with what the operator can do.
pub async fn check_join_version(
    network: &dyn Network,
    others: &[Member],
    settings: &Settings,
) -> Result<(), String> {
    let versions = fetch(network, others, settings).await.map_err(|error| match error {
        Error::Incompatible => "no member reports the cluster's version yet".to_owned(),
        other => other.to_string(),
    })?;
    let Some((_, cluster)) = versions.unsupported else { return Ok(()) };

    let cause = if versions.is_downgrading {
        "a downgrade is in progress; run `etcdctl downgrade cancel`, and downgrade after this member \
         has joined"
            .to_owned()
    } else {
        let remedy = if cluster > version::V3_7 {
            "use a newer release"
        } else {
            "raise --max-cluster-version"
        };
        format!(
            "its version is {cluster}, and this member supports at most {}; {remedy}, or downgrade \
             the cluster",
            versions.supported.end()
        )
    };
    Err(format!("{}: {cause}", Error::Incompatible))
}

/// Fetches the cluster version. This member must support every version that is reported.
pub async fn fetch_cluster_version(
    network: &dyn Network,
    others: &[Member],
    settings: &Settings,
) -> Result<Version, Error> {
    let versions = fetch(network, others, settings).await?;
    if let Some((id, cluster)) = versions.unsupported {
        tracing::warn!("remote-member-id" = %id, "remote-member-cluster-version" = %cluster,
            "minimum-cluster-version-supported" = %versions.supported.start(),
            "maximum-cluster-version-supported" = %versions.supported.end(),
            "cluster version of remote member is not compatible");
        return Err(Error::Incompatible);
    }
    Ok(versions.cluster)
}

/// Queries all of `others`. At least one must report a cluster version.
async fn fetch(
    network: &dyn Network,
    others: &[Member],
    settings: &Settings,
) -> Result<Versions, Error> {
    let mut found = Vec::new();
    for member in others {
        let client = PeerClient::new(network, settings.request_timeout);
        let Some(versions) = client.versions(member).await else {
            tracing::warn!("remote-member-id" = %member.id,
                "peer-urls" = member.peer_urls.join(","), "failed to get version");
            continue;
        };
        old_members::check(member.id, &versions)?;
        match versions.cluster.parse::<Version>() {
            Ok(cluster) => found.push((member.id, cluster)),
            Err(_) => tracing::warn!("remote-member-id" = %member.id,
                "remote-member-cluster-version" = %versions.cluster,
                "failed to parse cluster version of remote member"),
        }
    }
    let cluster = found.iter().map(|(_, cluster)| *cluster).max();
    let cluster = cluster.ok_or(Error::Incompatible)?;

    let level = settings.ceiling(Some(cluster));
    let is_downgrading = downgrade_enabled(network, others, settings.request_timeout).await;
    // As in Go's `allowedVersionRange`, a downgrade permits only the version above this member's.
    let supported = if is_downgrading {
        let above = Version::new(level.major, level.minor + 1, 0);
        above..=above
    } else {
        version::MIN_CLUSTER..=level
    };
    let unsupported = found.into_iter().find(|(_, cluster)| !supported.contains(cluster));
    Ok(Versions { cluster, supported, unsupported, is_downgrading })
}

/// Whether a downgrade is in progress, according to the first peer that responds. That read is
/// linearizable.
async fn downgrade_enabled(network: &dyn Network, others: &[Member], timeout: Duration) -> bool {
    let client = PeerClient::new(network, timeout);
    for url in others.iter().flat_map(|member| &member.peer_urls) {
        match client.query_url(routes::DOWNGRADE_ENABLED, url, &NoBody).await {
            Ok(downgrade) => return downgrade.is_enabled,
            Err(error) => tracing::warn!(address = %url, %error,
                "failed to get downgrade enabled status"),
        }
    }
    false
}

//! The rules for the cluster version and downgrades (etcd's `server/etcdserver/version`,
//! `docs/dev/formats/apply.md`).
//!
//! These are pure functions. `node` decides which version an oxetcd member advertises, and when it
//! holds the cluster at a lower one.

use proto::error::Error as EtcdError;
use proto::version::{MIN_CLUSTER, Version};

use crate::Downgrade;

/// The only version that a cluster may be downgraded to: one minor version lower.
#[must_use]
pub fn downgrade_target(from: Version) -> Option<Version> {
    let minor = from.minor.checked_sub(1)?;
    Some(Version::new(from.major, minor, 0))
}

/// Whether a cluster may be downgraded from one version to another.
#[must_use]
pub fn is_valid_downgrade(from: Version, to: Version) -> bool {
    downgrade_target(from) == Some(to)
}

/// Parses a requested downgrade target: `3.5.0` or `3.5`.
///
/// # Errors
/// [`EtcdError::WrongDowngradeVersionFormat`].
pub fn parse_target(text: &str) -> Result<Version, EtcdError> {
    let parsed = text.parse().or_else(|_| format!("{text}.0").parse());
    let version: Version = parsed.map_err(|_| EtcdError::WrongDowngradeVersionFormat)?;
    Ok(version.without_patch())
}

/// Checks whether a downgrade may be enabled.
///
/// # Errors
/// [`EtcdError::ClusterVersionUnavailable`], [`EtcdError::InvalidDowngradeTargetVersion`],
/// [`EtcdError::DowngradeInProcess`].
pub fn validate_downgrade(
    cluster_version: Option<Version>,
    target: Version,
    current: &Downgrade,
) -> Result<(), EtcdError> {
    let from = cluster_version.ok_or(EtcdError::ClusterVersionUnavailable)?;
    if !is_valid_downgrade(from, target) {
        return Err(EtcdError::InvalidDowngradeTargetVersion);
    }
    if current.is_enabled {
        return Err(EtcdError::DowngradeInProcess);
    }
    Ok(())
}

/// Whether a server's version is too old for the cluster version.
#[must_use]
pub fn is_below_cluster(server: Version, cluster_version: Option<Version>) -> bool {
    cluster_version.is_some_and(|cluster| server.without_patch() < cluster)
}

/// The cluster version that a leader should propose, or `None` to leave it unchanged.
///
/// `lowest_server` is the lowest version among all members, or `None` while any is unknown.
///
/// # Errors
/// If a downgrade is in progress whose target is not one minor version below both the cluster
/// version and the lowest server version.
pub fn decide(
    current: Option<Version>,
    lowest_server: Option<Version>,
    downgrade: &Downgrade,
) -> Result<Option<Version>, InvalidTarget> {
    // A new cluster gets a version at once, the minimum if some member's is unknown.
    let Some(current) = current else {
        return Ok(Some(lowest_server.unwrap_or(MIN_CLUSTER).without_patch()));
    };
    let Some(lowest) = lowest_server.map(Version::without_patch) else { return Ok(None) };

    if let Some(target) = downgrade.target_version() {
        if target == current {
            return Ok(None);
        }
        if !is_valid_downgrade(current, target) || !is_valid_downgrade(lowest, target) {
            return Err(InvalidTarget { target, current, lowest });
        }
        return Ok(Some(target));
    }

    // Without a downgrade, the cluster version only rises.
    let rises = current.major == lowest.major && current < lowest;
    Ok(rises.then_some(lowest))
}

/// A downgrade that cannot proceed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid downgrade target {target}: cluster version {current}, lowest server {lowest}")]
pub struct InvalidTarget {
    /// The downgrade target.
    pub target: Version,
    /// The current cluster version.
    pub current: Version,
    /// The lowest server version, without its patch.
    pub lowest: Version,
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn v(minor: u64) -> Version {
        Version::new(3, minor, 0)
    }

    fn downgrade(target: &str) -> Downgrade {
        Downgrade { target: target.to_owned(), is_enabled: true }
    }

    #[test]
    fn downgrade_is_limited_to_one_minor_version() {
        assert!(is_valid_downgrade(v(6), v(5)));
        assert!(is_valid_downgrade(Version::new(3, 6, 4), v(5)), "patches don't count");
        assert!(!is_valid_downgrade(v(7), v(5)));
        assert!(!is_valid_downgrade(v(5), v(5)));
        assert_eq!(downgrade_target(Version::new(4, 0, 0)), None);
        assert!(is_below_cluster(Version::new(3, 5, 16), Some(v(6))));
        assert!(!is_below_cluster(Version::new(3, 6, 0), Some(v(6))));
        assert!(!is_below_cluster(v(5), None));
    }

    #[test]
    fn downgrade_requests_are_validated() {
        assert_eq!(parse_target("3.5"), Ok(v(5)));
        assert_eq!(parse_target("3.5.9"), Ok(v(5)));
        for text in ["", "3", "x.y", "3.5.0.0"] {
            assert_eq!(parse_target(text), Err(EtcdError::WrongDowngradeVersionFormat), "{text}");
        }
        let none = Downgrade::default();
        assert_eq!(validate_downgrade(Some(v(6)), v(5), &none), Ok(()));
        assert_eq!(
            validate_downgrade(None, v(5), &none),
            Err(EtcdError::ClusterVersionUnavailable)
        );
        let error = validate_downgrade(Some(v(7)), v(5), &none);
        assert_eq!(error, Err(EtcdError::InvalidDowngradeTargetVersion));
        let error = validate_downgrade(Some(v(6)), v(5), &downgrade("3.5.0"));
        assert_eq!(error, Err(EtcdError::DowngradeInProcess));
    }

    #[test]
    fn cluster_version_follows_the_lowest_server_or_the_downgrade() {
        let none = Downgrade::default();
        let patched = Version::new(3, 6, 14);
        assert_eq!(decide(None, None, &none), Ok(Some(MIN_CLUSTER)));
        assert_eq!(decide(None, Some(patched), &none), Ok(Some(v(6))));
        assert_eq!(decide(Some(MIN_CLUSTER), Some(patched), &none), Ok(Some(v(6))));
        assert_eq!(decide(Some(v(6)), Some(patched), &none), Ok(None));
        assert_eq!(decide(Some(v(6)), None, &none), Ok(None));
        assert_eq!(decide(Some(v(7)), Some(patched), &none), Ok(None), "never down by itself");
        assert_eq!(decide(Some(v(6)), Some(patched), &downgrade("3.5.0")), Ok(Some(v(5))));
        assert_eq!(decide(Some(v(5)), Some(patched), &downgrade("3.5.0")), Ok(None));
        // A server that advertises 3.7 can be downgraded to 3.6 and no further.
        let seven = Some(Version::new(3, 7, 1));
        assert!(decide(Some(v(6)), seven, &downgrade("3.5.0")).is_err());
        assert!(decide(Some(v(7)), seven, &downgrade("3.5.0")).is_err());
    }
}

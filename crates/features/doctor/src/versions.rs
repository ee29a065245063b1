//! Which product and version the members run, and whether the cluster is being downgraded.

use proto::version::{SERVER, Version};

use crate::collect::RefusalKind;
use crate::{Facts, Observation};

/// The etcd versions that oxetcd's releases show to clients. Releases up to 0.8.0 show the first.
const OXETCD_VERSIONS: [Version; 2] = [Version::new(3, 7, 1), SERVER];

/// The etcd version that a member shows to clients.
pub(crate) fn version(observation: &Observation) -> Option<Version> {
    observation.status.version.parse().ok()
}

pub(crate) fn is_go(observation: &Observation) -> bool {
    // If the report failed for another reason, only the version can identify Go etcd.
    let differs = version(observation).is_none_or(|it| !OXETCD_VERSIONS.contains(&it));
    !observation.has_report && (observation.refused == Some(RefusalKind::Unimplemented) || differs)
}

/// The target of the downgrade that is enabled. Go 3.5 reports none.
pub(crate) fn downgrade_target(facts: &Facts) -> Option<Version> {
    let statuses = facts.observed().map(|(_, it)| &it.status);
    let reporting = statuses.filter(|status| status.downgrade_info.is_some());
    let newest = reporting.max_by_key(|status| status.raft_applied_index)?;
    newest.downgrade_info.as_ref().filter(|it| it.enabled)?.target_version.parse().ok()
}

//! The rules, by subject. Each returns a finding, which counts only if it has evidence.

mod agreement;
mod audit;
mod availability;
mod backup;
mod before_stop;
mod client_urls;
mod compaction;
mod config_file;
mod consistency;
mod coverage;
mod decisions;
mod downgrade;
mod flags;
mod history;
mod host;
mod latency;
mod leases;
mod links;
mod member_lists;
mod purge;
mod quotas;
mod restart;
mod revocation;
mod rollback;
mod rotation;
mod security;
mod serving;
mod space;
mod tolerance;
mod waiting;
mod watches;

pub use backup::{backup_facts, backups_are_split};
pub use before_stop::{Downtime, StopSafety, StopVerdict, before_stop};
pub use compaction::{RETENTION_PERIOD_MAX, RETENTION_REVISIONS_MAX};
pub use consistency::split_evidence;
pub use host::is_at_connection_limit;
pub use quotas::{QUOTA_COLUMNS, quota_cells, quota_notes};
pub use rotation::{RotationStep, is_safe_to_rotate};
pub use space::{QUOTA_CRITICAL_PERCENT, QUOTA_WARNING_PERCENT, lacks_quorum, percent};

use std::cmp::Reverse;

use crate::{Cause, Facts, Finding, Report, State, Unchecked};

/// Among findings of one severity, causes come before their effects.
const RULES: &[fn(&Facts) -> Finding] = &[
    consistency::separate_clusters,
    history::history_mismatch,
    rollback::quorum_rolled_back,
    agreement::data_mismatch,
    member_lists::membership_mismatch,
    security::certificate_expiring,
    security::certificate_rejected,
    security::tls_file_unusable,
    revocation::revocation_list_outdated,
    rotation::ca_rotation_incomplete,
    host::disk_failing,
    purge::purge_failing,
    host::disk_nearly_full,
    host::limit_lowered,
    host::open_files_nearly_used,
    links::member_moved,
    links::peer_link_broken,
    restart::restart_fails,
    history::restore_incomplete,
    waiting::directory_missing,
    waiting::member_waiting,
    availability::member_down,
    availability::no_leader,
    flags::force_new_cluster_set,
    flags::initial_cluster_ignored,
    flags::join_ignored,
    backup::backup_not_restored,
    backup::history_replaced,
    consistency::alarm_corrupt,
    consistency::hash_mismatch,
    space::alarm_nospace,
    leases::lease_leak,
    space::quota_nearly_used,
    compaction::no_compaction,
    audit::audit_lines_lost,
    audit::audit_log_missing,
    quotas::quota_file_invalid,
    quotas::quotas_differ,
    quotas::quota_without_compaction,
    quotas::quota_on_leases,
    quotas::prefix_quota_nearly_used,
    availability::member_out_of_service,
    serving::member_stalled,
    serving::read_failing,
    availability::no_failure_tolerated,
    decisions::action_waiting,
    decisions::job_restarted,
    availability::member_error,
    client_urls::client_url_wrong,
    availability::member_unreachable,
    availability::endpoint_unusable,
    backup::backup_failing,
    backup::backup_stale,
    backup::backup_not_shared,
    backup::backup_forked,
    backup::auto_restore_blocked,
    backup::join_outdated,
    flags::setting_ignored,
    flags::empty_start_allowed,
    restart::settings_differ,
    restart::restart_changes_settings,
    restart::clock_skew,
    latency::slow_fsync,
    latency::slow_peer,
    latency::distant_leader,
    latency::member_lagging,
    watches::watch_lagging,
    latency::frequent_elections,
    consistency::version_skew,
    consistency::build_skew,
    flags::fsync_off,
    security::root_password_ignored,
    security::auth_off,
    security::tls_off,
];

/// Applies every rule.
#[must_use]
pub fn examine(facts: &Facts) -> Report {
    let mut findings: Vec<Finding> = RULES.iter().map(|rule| rule(facts)).collect();
    findings.retain(|finding| !finding.evidence.is_empty());
    // The sort is stable, so it keeps the order of `RULES` within a severity.
    findings.sort_by_key(|finding| Reverse(finding.severity));

    let mut unchecked = unchecked_members(facts);
    unchecked.extend(agreement::unchecked_digests(facts));
    unchecked.extend(coverage::unchecked_data(facts));
    unchecked.extend(consistency::unchecked_hashes(facts));
    unchecked.extend(security::unchecked_auth(facts));
    unchecked.extend(security::unchecked_v2_auth(facts));
    let is_incomplete = coverage::is_incomplete(facts);
    let last_restore = facts.last_restore();

    let mut notes = Vec::from_iter(client_urls::learner_discoverable(facts));
    notes.extend(client_urls::client_url_silent(facts));
    notes.extend(flags::unoptimized_build(facts));
    notes.extend(downgrade::downgrade_in_progress(facts));
    notes.extend(security::auth_not_enabled(facts));
    notes.extend(config_file::config_file_in_use(facts, &findings, &notes));
    notes.extend(latency::cpu_starved(facts));
    Report { findings, notes, unchecked, is_incomplete, last_restore }
}

fn unchecked_members(facts: &Facts) -> Vec<Unchecked> {
    let mut unchecked = Vec::new();
    let mut not_queried = Vec::new();
    let subjects = |members: &str| format!("disk, space and TLS of {members}");
    for member in &facts.members {
        let label = member.label();
        match &member.state {
            State::NotQueried => not_queried.push(label),
            State::Unreachable(Cause::LocalUrls, _) => {
                let reason = "its client URLs are local; run doctor on its machine too".to_owned();
                unchecked.push(Unchecked { what: subjects(&label), reason });
            }
            State::Unreachable(Cause::Hidden, _) => {
                let what = format!("hash, {}", subjects(&label));
                let reason = "it advertises a voter's client URL; give etcdctl doctor its own in --endpoints";
                unchecked.push(Unchecked { what, reason: reason.to_owned() });
            }
            State::Unreachable(..) => {
                let reason = "the member did not respond".to_owned();
                unchecked.push(Unchecked { what: subjects(&label), reason });
            }
            State::Observed(observation) => {
                unchecked.extend(observation.unchecked.iter().map(|it| Unchecked {
                    what: format!("{} of {label}", it.what),
                    reason: it.reason.clone(),
                }));

                let check = &observation.check;
                let was_requested = check.header.is_some() || observation.refused.is_some();
                if was_requested && check.trial.is_none() {
                    let reason = observation.unchecked.first().map(|it| &*it.reason);
                    unchecked.push(Unchecked {
                        what: format!("next start, shared settings and new connections of {label}"),
                        reason: reason.unwrap_or("its release does not report this").to_owned(),
                    });
                }
            }
        }
    }

    if !not_queried.is_empty() {
        let reason = "etcdctl doctor queries every member".to_owned();
        unchecked.push(Unchecked { what: subjects(&not_queried.join(", ")), reason });
    }
    unchecked
}

#[cfg(test)]
#[path = "networks_test.rs"]
mod networks;
#[cfg(test)]
#[path = "rules_test.rs"]
mod tests;

//! The quota and its alarm.

use display::{human_size, size};
use proto::etcdserverpb::{AlarmType, StatusResponse};
use proto::self_check::Subject;

use super::consistency::alarm_evidence;
use crate::{Commands, Facts, Finding, Observation, Severity, disk_shortage};

/// The share of the quota from which a database is nearly full.
pub const QUOTA_WARNING_PERCENT: u64 = 80;
/// The share of the quota from which a database counts as full.
pub const QUOTA_CRITICAL_PERCENT: u64 = 95;

const RECLAIM: &str = "space reclaim";
const RAISE_QUOTA: &str = "The members' quotas differ, and the data fits the highest. Restart the \
                           other members with that --quota-backend-bytes, and check again.";

/// `part` as a percentage of `whole`, rounded down.
#[must_use]
pub fn percent(part: i64, whole: u64) -> u64 {
    u64::try_from(part).unwrap_or(0).saturating_mul(100) / whole.max(1)
}

/// Whether the voters that are not `short` of disk space are too few for a quorum. The members then
/// raise NOSPACE.
#[must_use]
pub const fn lacks_quorum(voters: usize, short: usize) -> bool {
    short > 0 && voters.saturating_sub(short) <= voters / 2
}

/// Whether `bytes` is known to be well below the quota on every member that responded.
fn all_fit(facts: &Facts, bytes: fn(&StatusResponse) -> i64) -> bool {
    facts.observed().all(|(_, Observation { status, quota, .. })| match quota {
        Some(quota) => percent(bytes(status), *quota) < QUOTA_WARNING_PERCENT,
        None => status.db_size_quota < 0,
    })
}

/// The command that only releases free pages, if that is enough.
fn reclaim_keeping_history(facts: &Facts) -> Option<Commands> {
    let revision = facts.observed().filter_map(|(_, it)| Some(it.status.header?.revision)).max()?;
    // Twice the revision covers the writes until the command runs.
    let command =
        facts.etcdctl_for_all(&format!("{RECLAIM} --keep={}", revision.saturating_mul(2)));
    all_fit(facts, |status| status.db_size_in_use).then_some(command)
}

/// Whether every member that responded has a known quota, and a database well below the highest of
/// those quotas.
fn all_fit_highest_quota(facts: &Facts) -> bool {
    let highest = facts.observed().filter_map(|(_, it)| it.quota).max().unwrap_or(0);
    facts.observed().all(|(_, it)| {
        it.quota.is_some() && percent(it.status.db_size, highest) < QUOTA_WARNING_PERCENT
    })
}

pub fn alarm_nospace(facts: &Facts) -> Finding {
    // `alarm disarm` would clear CORRUPT too.
    let is_stale = all_fit(facts, |status| status.db_size)
        && alarm_evidence(facts, AlarmType::Corrupt).is_empty();

    let voters = facts.members.iter().filter(|member| !member.info.is_learner).count();
    let short = facts.observed().filter(|(member, observation)| {
        !member.info.is_learner && disk_shortage(&observation.status).is_some()
    });
    let mut evidence = alarm_evidence(facts, AlarmType::Nospace);
    let reasons = super::decisions::reasons(facts, Subject::Alarm);
    // Older releases give no reasons, and neither does a member to a user without the root role.
    let is_disk = !reasons.is_empty() || lacks_quorum(voters, short.count());
    if !evidence.is_empty() {
        evidence.extend(reasons);
    }

    // Unless the disks are full, the history is discarded only if nothing else makes room.
    let (advice, command) = match reclaim_keeping_history(facts) {
        _ if is_disk => (
            "The disks are nearly full. Delete keys unless etcdctl space shows mostly history, or \
             enlarge the volumes. Then discard the history, release its space and disarm the alarm.",
            facts.etcdctl_for_all(RECLAIM),
        ),
        _ if is_stale => (
            "The databases that were examined have room, so only disarm the alarm. A member that \
             is still full raises it again.",
            facts.etcdctl_for_all("alarm disarm"),
        ),
        Some(command) => {
            ("Defragment the members and disarm the alarm. The history fits.", command)
        }
        None if all_fit_highest_quota(facts) => (RAISE_QUOTA, facts.etcdctl_for_all("doctor")),
        None => (
            "Discard the history, defragment the members and disarm the alarm.",
            facts.etcdctl_for_all(RECLAIM),
        ),
    };

    Finding {
        name: "alarm-nospace",
        severity: Severity::Critical,
        summary: "The NOSPACE alarm is active, so the cluster rejects puts.".to_owned(),
        evidence,
        advice,
        command,
        last_resort: None,
    }
}

pub fn quota_nearly_used(facts: &Facts) -> Finding {
    let mut highest = 0;
    let evidence = facts.evidence(|Observation { status, quota, .. }| {
        let quota = (*quota)?;
        let used = percent(status.db_size, quota);
        highest = highest.max(used);
        if used < QUOTA_WARNING_PERCENT {
            return None;
        }
        let file = human_size(status.db_size);
        let quota = size(quota);
        let free = human_size(status.db_size.saturating_sub(status.db_size_in_use).max(0));
        Some(format!("{file} of {quota} ({used}%), including {free} of free pages"))
    });

    let (advice, command) = match reclaim_keeping_history(facts) {
        Some(command) => ("Release the free pages. The history fits.", command),
        None if all_fit_highest_quota(facts) => (RAISE_QUOTA, facts.etcdctl_for_all("doctor")),
        None => (
            "Discard the history and release the free pages. If etcdctl space shows mostly live \
             data, delete keys or raise --quota-backend-bytes.",
            facts.etcdctl_for_all(RECLAIM),
        ),
    };

    Finding {
        name: "quota-nearly-used",
        severity: Severity::critical_if(highest >= QUOTA_CRITICAL_PERCENT),
        summary: format!("The database has used {highest}% of its quota."),
        evidence,
        advice,
        command,
        last_resort: None,
    }
}

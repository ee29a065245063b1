//! The quota, its alarm, and history that is never compacted.

use display::{count, duration, human_size, size};
use proto::etcdserverpb::{AlarmType, StatusResponse};
use proto::self_check::Subject;
use std::time::Duration;

use super::consistency::alarm_evidence;
use crate::{Facts, Finding, Observation, Severity, disk_shortage};

/// The share of the quota from which a database is nearly full.
pub const QUOTA_WARNING_PERCENT: u64 = 80;
/// The share of the quota from which a database counts as full.
pub const QUOTA_CRITICAL_PERCENT: u64 = 95;

/// The number of old revisions from which a history is long. `FEW` applies if they are the majority
/// of the records and the records fill a quarter of the quota.
const OLD_REVISIONS_MANY: i64 = 10_000;
const OLD_REVISIONS_FEW: i64 = 100;

/// Periodic auto-compaction runs at least hourly, and Kubernetes compacts every five minutes.
pub const COMPACTION_IDLE_MAX: Duration = Duration::from_secs(2 * 3600);

const RECLAIM: &str = "space reclaim";

/// `part` as a percentage of `whole`, rounded down.
#[must_use]
pub fn percent(part: i64, whole: u64) -> u64 {
    u64::try_from(part).unwrap_or(0).saturating_mul(100) / whole.max(1)
}

/// Whether so many voters are short of disk space that they raise NOSPACE: the others are no quorum.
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
fn reclaim_keeping_history(facts: &Facts) -> Option<String> {
    let revision = facts.observed().filter_map(|(_, it)| Some(it.status.header?.revision)).max()?;
    // Twice the revision covers the writes until the command runs.
    let command =
        facts.etcdctl_for_all(&format!("{RECLAIM} --keep={}", revision.saturating_mul(2)));
    all_fit(facts, |status| status.db_size_in_use).then_some(command)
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
        let (file, quota) = (human_size(status.db_size), size(quota));
        let free = human_size(status.db_size.saturating_sub(status.db_size_in_use).max(0));
        (used >= QUOTA_WARNING_PERCENT)
            .then(|| format!("{file} of {quota} ({used}%), including {free} of free pages"))
    });
    let (advice, command) = match reclaim_keeping_history(facts) {
        Some(command) => ("Release the free pages. The history fits.", command),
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

pub fn no_compaction(facts: &Facts) -> Finding {
    // A compaction by any member applies to all.
    let mut histories = facts.observed().filter_map(|(_, observation)| observation.history);
    let is_automatic = histories.any(|history| history.is_automatic);
    let evidence = facts.evidence(|observation| {
        let history = observation.history.filter(|_| !is_automatic)?;
        let revision = observation.status.header?.revision;
        // A lower bound: each live key accounts for at most one revision.
        let kept = revision.saturating_sub(history.compact_revision.max(1));
        let old = kept.saturating_sub(history.keys);
        let in_use = observation.status.db_size_in_use;
        let is_large = observation.quota.is_some_and(|quota| percent(in_use, quota) >= 25);
        let is_long =
            old >= OLD_REVISIONS_MANY || is_large && old >= OLD_REVISIONS_FEW.max(history.keys);
        let last = match history.compact_revision {
            ..=0 => "never compacted".to_owned(),
            _ if history.idle < COMPACTION_IDLE_MAX => return None,
            _ => format!("not compacted for {}", duration(history.idle)),
        };
        is_long.then(|| format!("at least {} old revisions, {last}", count(old.unsigned_abs())))
    });
    Finding {
        name: "no-compaction",
        severity: Severity::Warning,
        summary: "The history is not compacted, so the database keeps growing.".to_owned(),
        evidence,
        advice: "Restart the members with auto-compaction. etcdctl space reclaim compacts once.",
        command: "etcd --auto-compaction-retention=1h ...".to_owned(),
        last_resort: None,
    }
}

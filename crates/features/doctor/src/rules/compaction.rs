//! History that nothing compacts, or that auto-compaction keeps for longer than it can fit.

use std::time::Duration;

use display::{count, duration};

use super::space::percent;
use crate::observation::{History, Retention};
use crate::shell::Flag;
use crate::{Facts, Finding, Observation, Severity, shell};

/// The number of old revisions from which a history is long. `FEW` applies if they are the majority
/// of the records and the records fill a quarter of the quota.
const OLD_REVISIONS_MANY: i64 = 10_000;
const OLD_REVISIONS_FEW: i64 = 100;

/// Periodic auto-compaction runs at least hourly, and Kubernetes compacts every five minutes.
const IDLE_MAX: Duration = Duration::from_hours(2);

/// The longest retention that can be expected to come due. Each restart begins the period anew.
pub const RETENTION_PERIOD_MAX: Duration = Duration::from_hours(30 * 24);
/// The same in revision mode. A duration of one second is read as this many revisions.
pub const RETENTION_REVISIONS_MAX: i64 = 1_000_000_000;

/// A database with this share of its quota has no room for as much history again.
const HALF_FULL_PERCENT: u64 = 50;

/// Whether a client or auto-compaction has compacted recently, or auto-compaction will in time.
pub(super) fn is_compacted(facts: &Facts) -> bool {
    let mut histories = facts.observed().filter_map(|(_, observation)| observation.history);
    histories.any(|history| was_compacted_recently(&history)) || is_auto_compacted(facts)
}

fn was_compacted_recently(history: &History) -> bool {
    history.compact_revision > 0 && history.idle < IDLE_MAX
}

fn is_auto_compacted(facts: &Facts) -> bool {
    // Only the leader compacts. If its setting is unknown, the other members' stand in for it.
    let leader = facts.observed().find(|(member, observation)| {
        observation.has_report && observation.status.leader == member.info.id
    });
    match leader {
        Some((_, observation)) => compacts_in_time(observation),
        None => facts.observed().any(|(_, observation)| compacts_in_time(observation)),
    }
}

/// Whether a member's auto-compaction is expected to come due before its quota is used up.
fn compacts_in_time(observation: &Observation) -> bool {
    let Some(history) = observation.history else { return false };
    let in_use = observation.status.db_size_in_use;

    match history.retention {
        None => false,
        Some(Retention::Period(period)) => {
            let is_due_soon = period.saturating_sub(history.idle) <= IDLE_MAX;
            let has_room =
                observation.quota.is_none_or(|quota| percent(in_use, quota) < HALF_FULL_PERCENT);
            period <= RETENTION_PERIOD_MAX && (is_due_soon || has_room)
        }
        Some(Retention::Revisions(kept)) => {
            // A short history says little about the size of a revision.
            let old = old_revisions(observation, &history);
            let record_bytes = match old {
                ..OLD_REVISIONS_FEW => 0,
                _ => in_use / old.saturating_add(history.keys).max(1),
            };
            let needed = record_bytes.saturating_mul(kept);
            let fits = observation.quota.is_none_or(|quota| percent(needed, quota) < 100);
            (1..RETENTION_REVISIONS_MAX).contains(&kept) && fits
        }
    }
}

/// A lower bound on the superseded revisions. Each live key accounts for at most one revision.
fn old_revisions(observation: &Observation, history: &History) -> i64 {
    let revision = observation.status.header.unwrap_or_default().revision;
    let kept = revision.saturating_sub(history.compact_revision.max(1));
    kept.saturating_sub(history.keys)
}

/// Describes a member's history if it is long, and was not compacted recently.
fn long_history(observation: &Observation) -> Option<String> {
    let history = observation.history.filter(|history| !was_compacted_recently(history))?;
    let old = old_revisions(observation, &history);
    let in_use = observation.status.db_size_in_use;
    let is_large = observation.quota.is_some_and(|quota| percent(in_use, quota) >= 25);
    let is_long =
        old >= OLD_REVISIONS_MANY || (is_large && old >= OLD_REVISIONS_FEW.max(history.keys));
    if !is_long {
        return None;
    }

    let last = match history.compact_revision {
        ..=0 => "never compacted".to_owned(),
        _ => format!("not compacted for {}", duration(history.idle)),
    };
    let setting = match history.retention {
        None => String::new(),
        Some(Retention::Period(period)) => format!("; auto-compaction keeps {}", duration(period)),
        Some(Retention::Revisions(kept)) => format!("; auto-compaction keeps {kept} revisions"),
    };
    Some(format!("at least {} old revisions, {last}{setting}", count(old.unsigned_abs())))
}

pub fn no_compaction(facts: &Facts) -> Finding {
    let evidence = if is_auto_compacted(facts) { Vec::new() } else { facts.evidence(long_history) };
    let is_configured = facts.observed().any(|(member, observation)| {
        let retention = observation.history.and_then(|history| history.retention);
        retention.is_some() && observation.status.leader == member.info.id
    });
    let retention = Flag::new("auto-compaction-retention", "1h");
    let (advice, command) = if is_configured {
        (
            "Restart the members with a retention whose history fits into the quota. etcdctl space \
             reclaim compacts once.",
            shell::etcd(&[Flag::new("auto-compaction-mode", "periodic"), retention]),
        )
    } else {
        (
            "Restart the members with auto-compaction. etcdctl space reclaim compacts once.",
            shell::etcd(&[retention]),
        )
    };

    Finding {
        name: "no-compaction",
        severity: Severity::Warning,
        summary: "The history is not compacted, so the database keeps growing.".to_owned(),
        evidence,
        advice,
        command,
        last_resort: None,
    }
}

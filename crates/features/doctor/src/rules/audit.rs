//! Gaps in the audit log.

use std::time::Duration;

use crate::collect::RefusalKind;
use crate::{Facts, Finding, Severity};

/// How long a loss stays a finding.
const LOSS_AGE_MAX: Duration = Duration::from_hours(1);

pub fn audit_lines_lost(facts: &Facts) -> Finding {
    Finding {
        name: "audit-lines-lost",
        severity: Severity::Warning,
        summary: "A member has served calls that are not in its audit log.".to_owned(),
        evidence: facts.evidence(|observation| {
            let log = observation.check.audit_log.as_ref()?;
            let age = Duration::from_millis(log.loss_age_ms);
            if log.lost_lines == 0 || age >= LOSS_AGE_MAX {
                return None;
            }
            Some(format!(
                "{} has lost {} lines, the last {} ago: {}",
                display::name(&log.destination),
                display::count(log.lost_lines),
                display::duration(age),
                display::name(&log.loss_cause)
            ))
        }),
        advice: "Give the destination more space or speed, or narrow --audit-reads. The finding \
                 clears an hour after the last loss.",
        command: facts.etcdctl_for_all("doctor"),
        last_resort: None,
    }
}

pub fn audit_log_missing(facts: &Facts) -> Finding {
    let is_audited = facts.observed().any(|(_, it)| it.check.audit_log.is_some());
    Finding {
        name: "audit-log-missing",
        severity: Severity::Warning,
        summary: "Only some members have an audit log, so calls to the others leave no record."
            .to_owned(),
        evidence: facts.evidence(|observation| {
            let check = &observation.check;
            let lacks_log = (check.header.is_some() && check.audit_log.is_none())
                || observation.refused == Some(RefusalKind::Unimplemented);
            (is_audited && lacks_log).then(|| "runs without --audit-log".to_owned())
        }),
        advice: "Run every member with --audit-log. Go etcd and older releases have none.",
        command: facts.etcdctl_for_all("doctor"),
        last_resort: None,
    }
}

//! The reasons that the members give for their automatic decisions.

use proto::self_check::Subject;

use crate::{Facts, Finding, Severity};

/// The length at which a reason is cut, in characters.
const TEXT_CHARS_MAX: usize = 400;

/// A line for each reason with this `subject`.
pub fn reasons(facts: &Facts, subject: Subject) -> Vec<String> {
    let lines = facts.observed().flat_map(|(member, observation)| {
        let reasons = observation
            .check
            .reasons
            .iter()
            .filter(|it| Subject::parse(&it.subject) == Some(subject));
        reasons.map(move |it| {
            format!("{} {}", member.label(), display::line(&it.text, TEXT_CHARS_MAX))
        })
    });
    lines.collect()
}

pub fn action_waiting(facts: &Facts) -> Finding {
    Finding {
        name: "action-waiting",
        severity: Severity::Warning,
        summary: "A member holds back an automatic action.".to_owned(),
        evidence: reasons(facts, Subject::Waiting),
        advice: "Follow the other findings. The member proceeds by itself once the obstacle is gone.",
        command: facts.etcdctl("endpoint status --cluster -w table"),
        last_resort: None,
    }
}

pub fn job_restarted(facts: &Facts) -> Finding {
    Finding {
        name: "job-restarted",
        severity: Severity::Warning,
        summary: "A background job has panicked, so a member may have skipped some of its work."
            .to_owned(),
        evidence: reasons(facts, Subject::Job),
        advice: "This is a bug: report it with the panic from the member's standard error. The \
                 member restarts the job by itself. The finding clears an hour after the last \
                 panic, once the job works again.",
        command: facts.etcdctl_for_all("doctor"),
        last_resort: None,
    }
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::{Member, ResponseHeader};
    use proto::oxetcd::v1::{Reason, ReportResponse, SelfCheckResponse};

    use super::*;

    #[test]
    fn restarted_job_is_a_finding_with_printable_evidence() {
        let report = ReportResponse {
            header: Some(ResponseHeader { member_id: 1, ..ResponseHeader::default() }),
            members: vec![Member { id: 1, name: "m1".to_owned(), ..Member::default() }],
            ..ReportResponse::default()
        };
        let evidence = |subject: Subject| {
            let text = "had a panic in its job purge: \x1b[2J".to_owned();
            let mut check = SelfCheckResponse::default();
            check.reasons.push(Reason { subject: subject.name().to_owned(), text });
            let findings = crate::examine(&Facts::of_member(&report, Ok(check))).findings;
            Some(findings.into_iter().find(|it| it.name == "job-restarted")?.evidence.concat())
        };

        let line = evidence(Subject::Job).unwrap();
        assert!(line.contains("had a panic in its job purge") && !line.contains('\x1b'), "{line}");
        assert_eq!(evidence(Subject::Waiting), None);
    }
}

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

//! Obsolete WAL segments and snapshot files that a member cannot remove.

use crate::{Facts, Finding, Severity};

/// The length at which a member's errors are cut, in characters.
const ERRORS_CHARS_MAX: usize = 1000;

pub fn purge_failing(facts: &Facts) -> Finding {
    let evidence = facts.evidence(|observation| {
        let errors = &observation.check.purge_errors;
        if errors.is_empty() {
            return None;
        }
        Some(display::line(errors.join("; "), ERRORS_CHARS_MAX))
    });
    Finding {
        name: "purge-failing",
        severity: Severity::Warning,
        summary: "A member cannot remove an obsolete file, so later ones fill its disk.".to_owned(),
        evidence,
        advice: "Let the member's user write to the file and its directory. The member tries again \
                 every 30 seconds.",
        command: facts.etcdctl_for_all("doctor"),
        last_resort: None,
    }
}

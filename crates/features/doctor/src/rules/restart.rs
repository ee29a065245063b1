//! What would go wrong if a member restarted, or another one took over.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::{Facts, Finding, Severity};

const TEXT_CHARS_MAX: usize = 1000;
/// In seconds. Far above the time between two reports, and a fifth of a JWT's default lifetime.
const CLOCK_SKEW_MAX: u64 = 60;

fn line(text: &str) -> String {
    display::line(text, TEXT_CHARS_MAX)
}

pub fn restart_fails(facts: &Facts) -> Finding {
    let evidence = facts.trials().flat_map(|(member, trial)| {
        trial.start_errors.iter().map(|error| format!("{}: {}", member.label(), line(error)))
    });
    Finding {
        name: "restart-fails",
        severity: Severity::Warning,
        summary: "A member runs, but lacks something that its next start needs.".to_owned(),
        evidence: evidence.collect(),
        advice: "Do not restart the member. Put back the file, permission, address or setting, and \
                 check again. If its database or WAL is gone, save a snapshot now, with \
                 --consistency=s, and then replace the member.",
        command: facts.etcdctl_for_all("doctor"),
        last_resort: None,
    }
}

pub fn restart_changes_settings(facts: &Facts) -> Finding {
    let mut evidence = facts.evidence(|observation| {
        let changes = &observation.check.trial.as_ref()?.pending_changes;
        (!changes.is_empty()).then(|| format!("a restart changes {}", line(&changes.join(", "))))
    });
    for (member, trial) in facts.trials() {
        evidence.extend(trial.hazards.iter().map(|it| format!("{}: {}", member.label(), line(it))));
    }

    Finding {
        name: "restart-changes-settings",
        severity: Severity::Warning,
        summary: "A member's configuration file or token key has changed since its start."
            .to_owned(),
        evidence,
        advice: "Most other checks cover only the settings in use. Undo the change, or restart one \
                 member at a time and check again after each.",
        command: facts.etcdctl_for_all("doctor"),
        last_resort: None,
    }
}

pub fn settings_differ(facts: &Facts) -> Finding {
    // The members' labels, by setting and value.
    let mut settings: BTreeMap<&str, BTreeMap<&str, Vec<String>>> = BTreeMap::new();
    for (member, trial) in facts.trials() {
        for (name, value) in &trial.settings {
            settings.entry(name).or_default().entry(value).or_default().push(member.label());
        }
    }

    let may_differ =
        [crate::LEADER_PRIORITY, crate::MISSING_FROM_JOIN, crate::ROOT_PASSWORD_VARIABLE];
    settings.retain(|name, values| values.len() > 1 && !may_differ.contains(name));
    // The rotation's own finding covers the keys, and needs no restart.
    if super::rotation::is_rotating_token_key(facts) {
        settings.remove("auth-token");
    }

    let evidence = settings.iter().map(|(name, values)| {
        let sides = values.iter().map(|(value, members)| {
            let value = if value.is_empty() { "unset" } else { value };
            format!("{} on {}", line(value), members.join(", "))
        });
        format!("--{}: {}", line(name), Vec::from_iter(sides).join("; "))
    });

    Finding {
        name: "settings-differ",
        severity: Severity::Warning,
        summary: "The cluster's behaviour depends on which member serves or leads.".to_owned(),
        evidence: evidence.collect(),
        advice: "Give all members the same values and token keys. Restart those that differ, one \
                 at a time, and check again.",
        command: facts.etcdctl_for_all("doctor"),
        last_resort: None,
    }
}

pub fn clock_skew(facts: &Facts) -> Finding {
    // Without a report, `now_unix` is the caller's clock.
    let clocks = facts.observed().filter(|(_, it)| it.has_report);
    let mut clocks = Vec::from_iter(clocks.map(|(_, observation)| observation.now_unix));
    clocks.sort_unstable();

    let (evidence, command) = facts.cases(|member, observation| {
        if !observation.has_report {
            return Vec::new();
        }
        let median = clocks[clocks.len() / 2];
        let skew = median.abs_diff(observation.now_unix);
        if skew <= CLOCK_SKEW_MAX {
            return Vec::new();
        }
        let skew = display::duration(Duration::from_secs(skew));
        vec![(format!("differs from the others by {skew}"), member.on_host("date -u"))]
    });

    Finding {
        name: "clock-skew",
        severity: Severity::Warning,
        summary:
            "The members' clocks differ, so they disagree on when tokens and certificates expire."
                .to_owned(),
        evidence,
        advice: "Synchronize the machines' clocks.",
        command,
        last_resort: None,
    }
}

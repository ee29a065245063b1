//! What is known to keep a stopped member from returning to its cluster, or to make that harmful.

use crate::migration::{Pages, command_line};
use crate::rules::host::volumes;
use crate::rules::tolerance::can_dial;
use crate::rules::waiting::waits_for_directory;
use crate::{Member, Observation, Unchecked};

const TEXT_CHARS_MAX: usize = 1000;

/// After a change of one of these settings, a member may start without its data or its peers.
const UNSAFE_CHANGES: [&str; 4] = ["data-dir", "wal-dir", "work-dir", "force-new-cluster"];

/// The first reason for which `member` would not rejoin the `voters`, or would do harm.
pub fn obstacle(member: &Member, voters: &[&Member], pages: Option<&Pages>) -> Option<String> {
    if waits_for_directory(member) {
        let reason = "its directory is missing or incomplete, so a restart can serve an empty store. \
                      Stop it only to replace or restore it, as directory-missing advises";
        return Some(reason.to_owned());
    }

    let observation = member.observation()?;
    if let Some(error) = start_errors(observation).first() {
        return Some(format!("it would not return: {}", display::line(error, TEXT_CHARS_MAX)));
    }
    if let Some(hazard) = member.trial().and_then(|trial| trial.hazards.first()) {
        return Some(format!(
            "its restart would do harm: {}",
            display::line(hazard, TEXT_CHARS_MAX)
        ));
    }

    // Only a trial can show that the next start ignores the flag. Go etcd makes none.
    let keeps_members = member.trial().is_some_and(|trial| trial.keeps_members);
    let is_forced = observation.check.force_new_cluster || pages.is_some_and(forces_new_cluster);
    if is_forced && !keeps_members {
        let reason = "it runs with --force-new-cluster; remove that, and restart it unchecked";
        return Some(reason.to_owned());
    }

    let mut changes = member.trial().into_iter().flat_map(|trial| &trial.pending_changes);
    if let Some(name) = changes.find(|name| UNSAFE_CHANGES.contains(&name.as_str())) {
        return Some(format!("a restart changes {name}, so it may not return to this cluster"));
    }

    // Any of the voters may be the leader when the member returns.
    let cut_off = voters.iter().find(|it| !can_dial(member, it) || !can_dial(it, member))?;
    Some(format!("new connections between it and {} fail", cut_off.label()))
}

fn start_errors(observation: &Observation) -> Vec<String> {
    let check = &observation.check;
    let failed_volumes = volumes(observation).filter(|it| !it.error.is_empty());

    let mut errors = Vec::from_iter(check.trial.iter().flat_map(|it| it.start_errors.clone()));
    errors.extend(check.tls_defects.iter().map(|it| format!("{}: {}", it.file, it.reason)));
    errors.extend(check.quotas.iter().map(|it| it.error.clone()).filter(|it| !it.is_empty()));
    errors.extend(failed_volumes.map(|it| format!("{}: {}", it.directory, it.error)));
    errors
}

/// Reads a Go member's command line, in which the last value of a flag counts.
fn forces_new_cluster(pages: &Pages) -> bool {
    let words = command_line(pages.variables.as_deref().unwrap_or_default()).unwrap_or_default();
    let mut values = words.iter().filter_map(|word| {
        let (name, value) = word.split_once('=').unwrap_or((word, "true"));
        matches!(name, "-force-new-cluster" | "--force-new-cluster").then_some(value)
    });
    values.next_back().is_some_and(|value| value.starts_with(['t', 'T', '1']))
}

/// The part of the next start that the member could not try.
pub fn unchecked(member: &Member) -> Option<Unchecked> {
    let label = member.label();
    if let Some(trial) = member.trial() {
        let changes = display::line(trial.pending_changes.join(", "), TEXT_CHARS_MAX);
        if changes.is_empty() {
            return None;
        }
        return Some(Unchecked {
            what: format!("the effect of the new {changes} of {label}"),
            reason: "only a start shows it".to_owned(),
        });
    }

    let reason = match member.observation() {
        None => "it does not respond",
        Some(it) if it.has_report => "its release does not report them",
        Some(_) => "Go etcd does not report them",
    };
    let what = format!("the files, settings and new connections of {label}");
    Some(Unchecked { what, reason: reason.to_owned() })
}

/// The warning for a member without an [`obstacle`] that has `--force-new-cluster`. Its release
/// ignores the flag, but the stop may be for a change of the program.
pub fn ignored_force_flag(member: &Member) -> Option<Unchecked> {
    if !member.observation()?.check.force_new_cluster {
        return None;
    }
    Some(Unchecked {
        what: format!("that --force-new-cluster is removed from {}", member.label()),
        reason: "its release would not force again, but an older one or Go etcd can".to_owned(),
    })
}

//! The continuous backup: its findings, and its description for `etcdctl` and the console.

use std::time::Duration;

use proto::oxetcd::v1::Backup;

use crate::{Facts, Finding, Severity};

/// The length at which a URL or an error is cut, in characters.
const TEXT_CHARS_MAX: usize = 1000;

/// One word: `failing`, `stale`, `starting` or `ok`.
#[must_use]
pub fn backup_state(backup: &Backup) -> &'static str {
    match backup {
        Backup { error, .. } if !error.is_empty() => "failing",
        Backup { stale: true, .. } => "stale",
        Backup { revision: 0, .. } => "starting",
        _ => "ok",
    }
}

/// Names and printable values.
#[must_use]
pub fn backup_facts(backup: &Backup) -> Vec<(&'static str, String)> {
    let mut facts = vec![
        ("Location", line(&backup.url)),
        ("Encrypted", if backup.encrypted { "yes" } else { "no" }.to_owned()),
    ];
    if !backup.timeline.is_empty() {
        facts.push(("Timeline", line(&backup.timeline)));
        facts.push(("Uploader", format!("{:x}", backup.uploader)));
    }
    if backup.revision == 0 {
        facts.push(("Newest point", "none known".to_owned()));
    } else {
        let point = format!("revision {}, {} ago", backup.revision, age(backup.age_ms));
        facts.push(("Newest point", point));
        facts.push(("Full snapshot", format!("{} ago", age(backup.full_age_ms))));
    }
    facts.extend((!backup.error.is_empty()).then(|| ("Error", line(&backup.error))));
    facts
}

pub fn backup_failing(facts: &Facts) -> Finding {
    let evidence = facts.evidence(|observation| {
        let backup = observation.check.backup.as_ref().filter(|it| !it.error.is_empty())?;
        Some(format!("{}: {}", line(&backup.url), line(&backup.error)))
    });
    Finding {
        name: "backup-failing",
        severity: Severity::Warning,
        summary: "A member's last attempt to back up failed.".to_owned(),
        evidence,
        advice: "Check that the member reaches the store, that its credentials are valid, that the \
                 store has room, and that all members have the same --backup-recipient. \
                 The member retries by itself.",
        command: facts.etcdctl("backup status --cluster"),
        last_resort: None,
    }
}

pub fn backup_not_restored(facts: &Facts) -> Finding {
    let (evidence, command) = facts.cases(|_, observation| {
        let timelines = line(&observation.check.unrestored_timelines.join(", "));
        let backup = observation.check.backup.as_ref().filter(|_| !timelines.is_empty());
        Vec::from_iter(backup.map(|Backup { url, .. }| {
            let command = format!("etcdutl snapshot list {} -w table", crate::quote(url));
            (format!("{} has the older timelines {timelines}", line(url)), command)
        }))
    });
    Finding {
        name: "backup-not-restored",
        severity: Severity::Critical,
        summary: "The cluster started empty, although its store holds a backup.".to_owned(),
        evidence,
        advice: "To get the old data back, stop all members, move their data directories aside, and \
                 start them with --restore-from-backup=wait, and with --join if there are several: \
                 they log the command that restores a timeline. To keep the new cluster, restart \
                 each member once with --restore-from-backup=never.",
        command,
        last_resort: None,
    }
}

pub fn backup_stale(facts: &Facts) -> Finding {
    let evidence = facts.evidence(|observation| {
        let backup = observation.check.backup.as_ref().filter(|it| it.stale)?;
        let (point, full) = (age(backup.age_ms), age(backup.full_age_ms));
        Some(match backup.revision {
            0 => format!("has seen no restorable point since its start {point} ago"),
            _ => format!("the newest point is {point} old, and the newest full snapshot {full}"),
        })
    });
    Finding {
        name: "backup-stale",
        severity: Severity::Warning,
        summary: "The backup is much older than its intervals allow.".to_owned(),
        evidence,
        advice: "Uploads need a working store and a member with --backup-url that reaches a \
                 quorum. Until they resume, save a snapshot by hand.",
        command: facts.etcdctl("backup status --cluster"),
        last_resort: None,
    }
}

/// Whether two members of one cluster find different timelines at the same URL.
#[must_use]
pub fn backups_are_split(backups: &[&Backup]) -> bool {
    // Members that start at once have separate timelines, until the first full snapshot.
    let working = || backups.iter().filter(|it| backup_state(it) == "ok");
    working().any(|one| working().any(|it| it.url == one.url && it.timeline != one.timeline))
}

pub fn backup_not_shared(facts: &Facts) -> Finding {
    let all: Vec<_> = facts.observed().filter_map(|(_, it)| it.check.backup.as_ref()).collect();
    let evidence = facts.evidence(|observation| {
        let backup = observation.check.backup.as_ref().filter(|_| backups_are_split(&all))?;
        Some(format!("finds timeline {} at {}", line(&backup.timeline), line(&backup.url)))
    });
    Finding {
        name: "backup-not-shared",
        severity: Severity::Warning,
        summary: "Members with the same --backup-url do not see each other's uploads.".to_owned(),
        evidence,
        advice: "Each member keeps a backup of its own, which may be lost with its machine. Mount \
                 one shared file system at that path, or give all members the same S3 endpoint.",
        command: facts.etcdctl("backup status --cluster"),
        last_resort: None,
    }
}

fn line(text: &str) -> String {
    display::line(text, TEXT_CHARS_MAX)
}

fn age(millis: u64) -> String {
    display::duration(Duration::from_millis(millis.max(1)))
}

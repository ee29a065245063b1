//! The continuous backup: its findings, and its description for `etcdctl` and the console.

use std::path::Path;

use std::time::Duration;

use data_dir::MemberDir;
use display::shell_word;
use proto::backup_state::BackupState;
use proto::oxetcd::v1::Backup;

use crate::shell::Flag;
use crate::{Commands, Facts, Finding, Member, Remedy, Severity, shell};

/// The length at which a URL or an error is cut, in characters.
const TEXT_CHARS_MAX: usize = 1000;

/// The backup's properties, each as a name and a printable value.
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

    facts.extend(backup.gaps.iter().map(|gap| ("Gap", line(gap))));

    let Backup { restored, replaced, forked, error, .. } = backup;
    let texts =
        [("Restored", restored), ("Replaced", replaced), ("Forked", forked), ("Error", error)];
    facts.extend(texts.iter().filter(|it| !it.1.is_empty()).map(|(name, it)| (*name, line(it))));
    facts
}

impl Facts {
    /// When and from which point the cluster was last restored, if a member knows.
    pub(crate) fn last_restore(&self) -> Option<String> {
        let checks = || self.members.iter().filter_map(Member::self_check);
        let in_store = checks().filter_map(|check| Some(&check.backup.as_ref()?.restored));
        // Each text starts with its time.
        let last = checks().map(|check| &check.restored).chain(in_store).max();
        last.filter(|text| !text.is_empty()).map(|text| line(text))
    }
}

pub fn history_replaced(facts: &Facts) -> Finding {
    Finding {
        name: "history-replaced",
        severity: Severity::Critical,
        summary: "The cluster has two histories, and this one lacks the other's writes.".to_owned(),
        ..fork(facts, |backup| &backup.replaced)
    }
}

pub fn backup_forked(facts: &Facts) -> Finding {
    fork(facts, |backup| &backup.forked)
}

/// The members that report another history, and the commands that keep either one.
fn fork(facts: &Facts, evidence: fn(&Backup) -> &String) -> Finding {
    let backups = || facts.observed().filter_map(|(_, it)| it.check.backup.as_ref());
    let keep = |timeline: fn(&Backup) -> &String| {
        let found = backups().find(|it| !evidence(it).is_empty() && !timeline(it).is_empty())?;
        Some(keep_command(found, timeline(found)))
    };
    let moves = facts.observed().map(|(member, observation)| {
        let known = Some(&*observation.check.data_dir).filter(|dir| !dir.is_empty());
        let member_dir = MemberDir::inside(Path::new(known.unwrap_or("DATA_DIR")));
        let dir = shell_word(member_dir.0.as_os_str().as_encoded_bytes());
        member.on_host(&format!("mv {dir} {dir}.replaced-$(date +%s)"))
    });

    Finding {
        name: "backup-forked",
        severity: Severity::Warning,
        summary: "The backup holds another history, with writes that this cluster lacks.".to_owned(),
        evidence: facts.evidence(|observation| {
            line_unless_empty(evidence(observation.check.backup.as_ref()?))
        }),
        advice: "Histories cannot be merged, but `etcdutl get URL --timeline=ID` reads the keys of \
                 either. To keep this one, stop the other cluster or give it its own --backup-url, \
                 and run this command. Restart the clients that have used the other.",
        command: keep(|backup| &backup.timeline).unwrap_or_default(),
        last_resort: keep(|backup| &backup.other_timeline).map(|keep| Remedy {
            advice: "To keep the other history instead, stop all members of this cluster, run these \
                     commands, and move the files of any --wal-dir too. Then start the members: with \
                     --join they join the other cluster if it runs, and otherwise \
                     --restore-from-backup=auto restores it.",
            command: shell::lines([keep].into_iter().chain(moves)),
        }),
    }
}

pub fn auto_restore_blocked(facts: &Facts) -> Finding {
    let voters = || facts.members.iter().map(|it| &it.info).filter(|it| !it.is_learner);
    let pairs =
        voters().flat_map(|it| it.peer_urls.iter().map(move |url| format!("{}={url}", it.name)));
    let initial = shell_word(pairs.collect::<Vec<_>>().join(","));
    let mut flags =
        vec![Flag::new("initial-cluster", initial), Flag::new("initial-cluster-state", "new")];
    // A sole voter with `--join` would not restore.
    if voters().count() > 1 {
        let urls: Vec<_> = voters().flat_map(|it| it.client_urls.clone()).collect();
        flags.push(Flag::new("join", shell_word(urls.join(","))));
    }
    flags.push(Flag::new("restore-from-backup", "auto"));

    let restarts = facts.members.iter().filter(|it| !it.info.is_learner).map(|it| it.etcd(&flags));
    let backup = facts.observed().find_map(|(_, it)| it.check.backup.as_ref());
    Finding {
        name: "auto-restore-blocked",
        severity: Severity::Warning,
        summary: "If all volumes were lost, --restore-from-backup=auto would not restore the cluster."
            .to_owned(),
        evidence: facts.evidence(|it| line_unless_empty(&it.check.restore_obstacle)),
        advice: "Restart the voters one at a time with these flags and one --initial-cluster-token, \
                 and with --backup-identity-file if the backup is encrypted. A sole voter must not \
                 have --join. To leave a restore to the operator, set --restore-from-backup=wait.",
        command: shell::lines(restarts),
        last_resort: backup.filter(|it| !it.timeline.is_empty()).map(|backup| Remedy {
            advice: "If the cause is another timeline, first check that this cluster has the data to \
                     keep, and is not a copy. Then record that its timeline is the one to restore.",
            command: keep_command(backup, &backup.timeline),
        }),
    }
}

pub fn join_outdated(facts: &Facts) -> Finding {
    let voters = facts.members.iter().filter(|member| !member.info.is_learner);
    let urls: Vec<_> = voters.flat_map(|voter| voter.info.client_urls.clone()).collect();
    let flags = [Flag::new("join", shell_word(urls.join(",")))];
    let (evidence, command) = facts.cases(|member, observation| {
        let Some(trial) = &observation.check.trial else { return Vec::new() };
        let Some(names) = trial.settings.get(crate::MISSING_FROM_JOIN) else { return Vec::new() };
        vec![(format!("--join lacks {}", line(names)), member.etcd(&flags))]
    });

    Finding {
        name: "join-outdated",
        severity: Severity::Warning,
        summary: "After a restore on a voter that its --join lacks, a member would keep waiting."
            .to_owned(),
        evidence,
        advice: "List every voter in --join, or in the key join of the configuration file. Restart \
                 one member at a time.",
        command,
        last_resort: None,
    }
}

fn keep_command(backup: &Backup, timeline: &str) -> Commands {
    let url = shell_word(&backup.url);
    Commands::plain(format!("etcdutl snapshot keep {url} --timeline={}", shell_word(timeline)))
}

pub fn backup_failing(facts: &Facts) -> Finding {
    let evidence = facts.evidence(|observation| {
        let backup = observation.check.backup.as_ref().filter(|it| !it.error.is_empty())?;
        Some(format!("{}: {}", line(&backup.url), line(&backup.error)))
    });
    Finding {
        name: "backup-failing",
        severity: Severity::Warning,
        summary: "A member's backup fails, or may not be restorable.".to_owned(),
        evidence,
        advice: "Check that the member reaches the store, that its credentials are valid, that the \
                 store has room, and that all members have the same --backup-recipient. A \
                 directory must be mounted, and belong to the member's user. The member retries by itself.",
        command: facts.etcdctl_for_all("backup status --cluster"),
        last_resort: None,
    }
}

pub fn backup_not_restored(facts: &Facts) -> Finding {
    let (evidence, command) = facts.cases(|_, observation| {
        let timelines = line(&observation.check.unrestored_timelines.join(", "));
        let Some(Backup { url, .. }) = &observation.check.backup else { return Vec::new() };
        if timelines.is_empty() {
            return Vec::new();
        }
        let command =
            Commands::plain(format!("etcdutl snapshot list {} -w table", shell_word(url)));
        vec![(format!("{} has the older timelines {timelines}", line(url)), command)]
    });

    Finding {
        name: "backup-not-restored",
        severity: Severity::Critical,
        summary: "The cluster started empty, although its store holds a backup.".to_owned(),
        evidence,
        advice: "To get the old data back, stop all members, move their data directories aside, and \
                 start them with --restore-from-backup=wait, and with --join if there are several: \
                 they log the command that restores a timeline. That leaves out the writes since \
                 the empty start. Under kubeadm, restore each node instead. To keep the new \
                 cluster, restart each member once with \
                 --restore-from-backup=never.",
        command,
        last_resort: None,
    }
}

pub fn backup_stale(facts: &Facts) -> Finding {
    let evidence = facts.evidence(|observation| {
        let backup = observation.check.backup.as_ref().filter(|it| it.stale)?;
        let point = age(backup.age_ms);
        let full = age(backup.full_age_ms);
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
                 quorum. Until they resume, save a snapshot by hand. Without a quorum, that needs \
                 --consistency=s.",
        command: facts.etcdctl_for_all("backup status --cluster"),
        last_resort: None,
    }
}

/// Whether two members of one cluster find different timelines.
#[must_use]
pub fn backups_are_split(backups: &[&Backup]) -> bool {
    // Members that start at once have separate timelines, until the first full snapshot.
    let working = backups.iter().copied().filter(|it| BackupState::of(it) == BackupState::Ok);
    BackupState::of_all(&working.collect::<Vec<_>>()) == BackupState::NotShared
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
        summary: "The members do not see each other's uploads.".to_owned(),
        evidence,
        advice: "Each member keeps a backup of its own, which may be lost with its machine. Give \
                 all members the same --backup-url. Mount one shared file system at that path, or \
                 give them the same S3 endpoint.",
        command: facts.etcdctl_for_all("backup status --cluster"),
        last_resort: None,
    }
}

fn line(text: &str) -> String {
    display::line(text, TEXT_CHARS_MAX)
}

fn line_unless_empty(text: &str) -> Option<String> {
    let printable = line(text);
    if printable.is_empty() { None } else { Some(printable) }
}

fn age(millis: u64) -> String {
    display::duration(Duration::from_millis(millis.max(1)))
}

//! `--restore-from-backup`.
//!
//! A member with a [`Policy`] agrees to a bootstrap only after it has seen a store without a backup,
//! and the others agree after it. So one such member protects the cluster. The first by name restores.
//! A download can take long, so a further round must confirm the restore before it is installed.

use super::{Identity, Probe, Round, Step, View};
use crate::backup::{Holding, Policy};
use crate::record::{Record, Report};

impl Identity {
    /// The step that replaces `bootstrap`, if any.
    pub(super) fn restore_step(
        &self,
        own: &Record,
        round: &Round,
        bootstrap: Option<&Step>,
    ) -> Option<Step> {
        let initial = self.initial.as_ref()?;
        let reports = initial.others.iter().map(|other| round.report_of(initial, other).ok());
        let reports: Vec<Report> = reports.collect::<Option<_>>()?;
        let would_agree = matches!(bootstrap, Some(Step::Store(Record::Agreed { .. })));
        let is_undecided = |it: &&Report| matches!(it.record, Record::Empty { .. });
        let guard = reports.iter().filter(is_undecided).find(|it| it.restore.is_some());
        let Some(policy) = self.restore else {
            let reason = format!("{:?} has --restore-from-backup; see its log", guard?.name);
            return would_agree.then_some(Step::Wait(reason));
        };
        // This member may have agreed with a wrong URL or an empty mount point. It can still withdraw,
        // since no member bootstraps before the guard agrees.
        if let (Record::Agreed { .. }, Some(Step::Wait(_)), Some(_)) = (own, bootstrap, guard) {
            return match round.holding {
                None => Some(Step::Examine),
                Some(Holding::Restorable { .. }) => Some(Step::Store(Record::Joining)),
                Some(Holding::Nothing | Holding::Blocked(_)) => None,
            };
        }
        // Volumes are rarely lost at one instant, so a member may have seen the old cluster.
        let is_free = |record: &Record| matches!(record, Record::Empty { .. } | Record::Joining);
        let are_all_empty = matches!(round.view, View::Silent(_))
            && is_free(own)
            && reports.iter().all(|it| it.is_waiting && is_free(&it.record));
        if !would_agree && !are_all_empty {
            return None;
        }
        let (point, choices) = match &round.holding {
            None => return Some(Step::Examine),
            Some(Holding::Nothing) => return None,
            Some(Holding::Blocked(reason)) => return Some(Step::Wait(reason.clone())),
            Some(Holding::Restorable { point, choices }) => (point, choices),
        };
        let having = |policy| reports.iter().filter(move |it| it.restore == Some(policy));
        let obstacle = if policy == Policy::Wait {
            "--restore-from-backup is wait".to_owned()
        } else if let Some(peer) = having(Policy::Wait).next() {
            format!("{:?} has --restore-from-backup=wait", peer.name)
        } else if !are_all_empty {
            "another initial member sees none, so compare their --backup-url".to_owned()
        } else if let Some(first) =
            having(Policy::Auto).map(|it| &it.name).min().filter(|it| **it < self.name)
        {
            return Some(Step::Wait(format!("{first:?} restores the backup; see its log")));
        } else {
            return Some(build_or_install(point, round));
        };
        Some(Step::Wait(format!(
            "the store has a backup, up to {point}, but {obstacle}. {choices}"
        )))
    }
}

fn build_or_install(point: &str, round: &Round) -> Step {
    // A member that was added later need not be behind any `--join` URL.
    let has_data = |url: &&String| match round.probe(url) {
        Probe::Silent(_) => false,
        Probe::Other => true,
        Probe::Report(report) => !report.is_waiting,
    };
    match round.earlier.backup_peers.iter().find(has_data) {
        Some(url) => Step::Wait(format!(
            "a member of the backup's cluster responds at {url}, and its data may be newer: run \
             `etcdutl recover plan` on that data, or stop that member to have the backup restored"
        )),
        None if round.earlier.built.as_deref() == Some(point) => Step::Install,
        None => Step::Build(point.to_owned()),
    }
}

//! `--restore-from-backup`.
//!
//! A member with a [`Policy`] is a *guard*. It agrees to a bootstrap only after it has seen a store
//! without a backup, and the others agree after it. So one guard protects the cluster. A member
//! without the flag also withholds its agreement beside a backup, but leaves any restore to the
//! guards or the operator.
//!
//! Of the members that may restore, the first by name does. A download can take long, so a further
//! round must confirm the restore before it is installed.

use membership::Member;

use super::{Flags, Probe, Round, Step, View};
use crate::empty_start::backup::{Holding, Policy};
use crate::empty_start::record::{Record, Report};

impl Flags {
    /// The step that replaces `bootstrap`, if any.
    pub(super) fn restore_step(
        &self,
        own: &Record,
        round: &Round,
        bootstrap: Option<&Step>,
    ) -> Option<Step> {
        // An initial member without a report may have data, so nothing is restored.
        let initial = self.initial.as_ref()?;
        let mut reports = Vec::new();
        for other in &initial.others {
            reports.push(round.report_of(initial, other).ok()?);
        }

        let would_agree = matches!(bootstrap, Some(Step::Store(Record::Agreed { .. })));
        let guard = reports.iter().find(|report| is_undecided_guard(report));
        if self.restore.is_none() {
            if !would_agree {
                return None;
            }
            if let Some(Report { name, .. }) = guard {
                return Some(Step::Wait(format!(
                    "{name:?} has --restore-from-backup; see its log"
                )));
            }
            return match &round.holding {
                None if self.has_store => Some(Step::Examine),
                None => None,
                Some(holding) => obstacle_to_bootstrap(holding).map(Step::Wait),
            };
        }

        let awaits_agreement =
            matches!(own, Record::Agreed { .. }) && matches!(bootstrap, Some(Step::Wait(_)));
        if awaits_agreement && guard.is_some() {
            return withdraw_beside_backup(round);
        }

        // The store matters only before an agreement, or once all data is known to be lost.
        let are_all_empty = are_all_empty(own, &reports, &round.view);
        if !would_agree && !are_all_empty {
            return None;
        }
        let (point, choices) = match &round.holding {
            None => return Some(Step::Examine),
            Some(Holding::Nothing) => return None,
            Some(Holding::Blocked(reason)) => return Some(Step::Wait(reason.clone())),
            Some(Holding::Restorable { point, choices }) => (point, choices),
        };

        if let Some(obstacle) = self.find_obstacle(&reports, are_all_empty) {
            return Some(Step::Wait(format!(
                "the store has a backup, up to {point}, but {obstacle}. {choices}"
            )));
        }
        Some(self.restore_or_defer(&reports, point, choices, round))
    }

    /// Why no initial member may restore the backup by itself. `reports` are those of the others.
    fn find_obstacle(&self, reports: &[Report], are_all_empty: bool) -> Option<String> {
        if self.restore == Some(Policy::Wait) {
            return Some("--restore-from-backup is wait".to_owned());
        }
        if let Some(peer) = reports.iter().find(|report| report.restore == Some(Policy::Wait)) {
            return Some(format!("{:?} has --restore-from-backup=wait", peer.name));
        }
        if !are_all_empty {
            return Some(
                "another initial member sees none, so compare their --backup-url".to_owned(),
            );
        }
        None
    }

    /// Leaves the restore to the first initial member by name that may perform it.
    fn restore_or_defer(
        &self,
        reports: &[Report],
        point: &str,
        choices: &str,
        round: &Round,
    ) -> Step {
        let restorers = reports.iter().filter(|report| report.restore == Some(Policy::Auto));
        match restorers.map(|report| &report.name).min() {
            Some(first) if *first < self.name => Step::Defer(first.clone()),
            _ => self.build_or_install(point, choices, round),
        }
    }

    /// Adds the backup to the `reason` for which a member waits, while no cluster responds.
    pub(super) fn offer_backup(&self, reason: String, round: &Round) -> Step {
        let cause = match self.initial {
            None => ", which a member without --initial-cluster does not restore by itself",
            Some(_) => "",
        };
        Step::Wait(match &round.holding {
            None if self.has_store => return Step::Examine,
            None | Some(Holding::Nothing) => reason,
            Some(Holding::Blocked(state)) => format!("{reason}. As for the backup: {state}"),
            Some(Holding::Restorable { point, choices }) => format!(
                "{reason}. The store has a backup, up to {point}{cause}. Use it only if all members \
                 have lost their data, and none is restoring it. {choices}"
            ),
        })
    }

    /// Stages the backup, and installs it in a later round unless newer data may still exist.
    fn build_or_install(&self, point: &str, choices: &str, round: &Round) -> Step {
        let members = &round.earlier.backup_members;
        // A member that was added later need not be behind any `--join` URL.
        for url in members.iter().flat_map(|member| &member.peer_urls) {
            match round.probe(url) {
                Probe::Silent(_) => {}
                // With another `--initial-cluster`, it would restore a second cluster.
                Probe::Report(peer)
                    if peer.is_waiting && peer.restores() && peer.name < self.name =>
                {
                    return Step::Defer(peer.name);
                }
                Probe::Report(peer) if peer.is_waiting => {}
                Probe::Report(_) | Probe::Other => {
                    return Step::Wait(format!(
                        "a member of the backup's cluster responds at {url}, and its data may be \
                         newer: if it has a quorum, give this member --join; otherwise run `etcdutl \
                         recover plan` on that data, or stop that member to have the backup restored"
                    ));
                }
            }
        }

        // The backup's members are known only after its point has been built.
        if round.earlier.built.as_deref() != Some(point) {
            return Step::Build(point.to_owned());
        }
        if let Some(urls) = self.silent_quorum(members, round) {
            return Step::Withhold(format!(
                "the voters at {urls} do not respond, and could form a quorum with newer data than \
                 the backup, which ends at {point}. Start them, with --join if they have lost their \
                 data. {choices}"
            ));
        }
        if round.earlier.is_staged { Step::Install } else { Step::Build(point.to_owned()) }
    }

    /// The peer URLs of the silent voters, if they are a quorum and the local member has a voter's
    /// URL. On a new host, the old members are expected to be gone. A silent learner counts as a
    /// voter, since its promotion may follow the backup's end.
    fn silent_quorum(&self, members: &[Member], round: &Round) -> Option<String> {
        let mut voters = 0;
        let mut silent_urls = Vec::new();
        let mut is_local_voter = false;
        for member in members {
            let is_local = self.shares_url(member);
            if !is_local && round.reaches_any(member.peer_urls.iter()).is_err() {
                voters += 1;
                silent_urls.push(member.peer_urls.join(","));
            } else if !member.is_learner {
                voters += 1;
                is_local_voter |= is_local;
            }
        }

        if is_local_voter && silent_urls.len() > voters / 2 {
            Some(silent_urls.join(" and "))
        } else {
            None
        }
    }
}

/// Why a member without `--restore-from-backup` must not bootstrap.
pub(super) fn obstacle_to_bootstrap(holding: &Holding) -> Option<String> {
    match holding {
        Holding::Nothing => None,
        Holding::Blocked(reason) => Some(reason.clone()),
        Holding::Restorable { point, choices } => Some(format!(
            "this member has no data, but the store has a backup, up to {point}. If its volume is \
             missing, mount it and restart the member. Use the backup only if all members have lost \
             their data. {choices}"
        )),
    }
}

/// Whether the member has a [`Policy`], and has not agreed to a bootstrap yet.
fn is_undecided_guard(report: &Report) -> bool {
    report.restore.is_some() && matches!(report.record, Record::Empty { .. })
}

/// Withdraws this member's agreement to a bootstrap if the store turns out to have a backup.
///
/// The member may have agreed with a wrong URL or an empty mount point. It can still withdraw,
/// since no member bootstraps before the guard agrees.
fn withdraw_beside_backup(round: &Round) -> Option<Step> {
    match round.holding {
        None => Some(Step::Examine),
        Some(Holding::Restorable { .. }) => Some(Step::Store(Record::Joining)),
        Some(Holding::Nothing | Holding::Blocked(_)) => None,
    }
}

/// Whether no cluster responds, and every initial member waits without data or an agreement.
fn are_all_empty(own: &Record, reports: &[Report], view: &View) -> bool {
    // Volumes are rarely lost at one instant, so a member may have seen the old cluster.
    let is_free = |record: &Record| matches!(record, Record::Empty { .. } | Record::Joining);
    matches!(view, View::Silent(_))
        && is_free(own)
        && reports.iter().all(|report| report.is_waiting && is_free(&report.record))
}

//! `--restore-from-backup`.
//!
//! A member with a [`Policy`] agrees to a bootstrap only after it has seen a store without a backup,
//! and the others agree after it. So one such member protects the cluster. The first by name restores.
//! A download can take long, so a further round must confirm the restore before it is installed.

use membership::Member;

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
            return Some(Step::Defer(first.clone()));
        } else {
            return Some(self.build_or_install(point, choices, round));
        };
        Some(Step::Wait(format!(
            "the store has a backup, up to {point}, but {obstacle}. {choices}"
        )))
    }

    /// Adds the backup to the `reason` for which a member waits, while no cluster responds.
    pub(super) fn offer_backup(&self, reason: String, round: &Round) -> Step {
        let cause = match self.initial {
            None => ", which a member without --initial-cluster does not restore by itself",
            Some(_) => "",
        };
        Step::Wait(match &round.holding {
            None if self.restore.is_some() => return Step::Examine,
            None | Some(Holding::Nothing) => reason,
            Some(Holding::Blocked(state)) => format!("{reason}. As for the backup: {state}"),
            Some(Holding::Restorable { point, choices }) => format!(
                "{reason}. The store has a backup, up to {point}{cause}. Use it only if all members \
                 have lost their data, and none is restoring it. {choices}"
            ),
        })
    }

    fn build_or_install(&self, point: &str, choices: &str, round: &Round) -> Step {
        let members = &round.earlier.backup_members;
        // A member that was added later need not be behind any `--join` URL.
        for url in members.iter().flat_map(|member| &member.peer_urls) {
            match round.probe(url) {
                Probe::Silent(_) => {}
                // With another `--initial-cluster`, it would restore a second cluster.
                Probe::Report(it) if it.is_waiting && it.restores() && it.name < self.name => {
                    return Step::Defer(it.name);
                }
                Probe::Report(it) if it.is_waiting => {}
                Probe::Report(_) | Probe::Other => {
                    return Step::Wait(format!(
                        "a member of the backup's cluster responds at {url}, and its data may be \
                         newer: if it has a quorum, give this member --join; otherwise run `etcdutl \
                         recover plan` on that data, or stop that member to have the backup restored"
                    ));
                }
            }
        }
        let is_built = round.earlier.built.as_deref() == Some(point);
        match self.silent_quorum(members, round) {
            Some(urls) if is_built => Step::Withhold(format!(
                "the voters at {urls} do not respond, and could form a quorum with newer data than \
                 the backup, which ends at {point}. Start them, with --join if they have lost their \
                 data. {choices}"
            )),
            _ if is_built && round.earlier.is_staged => Step::Install,
            _ => Step::Build(point.to_owned()),
        }
    }

    /// The peer URLs of the silent voters, if they are a quorum and the local member takes another
    /// voter's place. On a new host, the old ones are expected to be gone. A silent learner counts as a
    /// voter, since its promotion may follow the backup's end.
    fn silent_quorum(&self, members: &[Member], round: &Round) -> Option<String> {
        let is_silent =
            |it: &&Member| !self.shares_url(it) && round.reaches_any(it.peer_urls.iter()).is_err();
        let voters = || members.iter().filter(|member| !member.is_learner || is_silent(member));
        let silent: Vec<_> = voters().filter(is_silent).map(|it| it.peer_urls.join(",")).collect();
        let is_voter = voters().any(|voter| self.shares_url(voter));
        (is_voter && silent.len() > voters().count() / 2).then(|| silent.join(" and "))
    }
}

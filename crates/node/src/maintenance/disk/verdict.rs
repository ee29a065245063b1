//! What a member does once its disk is nearly full. It asks the other voters about theirs.
//!
//! If no quorum has room, it raises NOSPACE. Otherwise it gives up the leadership, and follows
//! until its reserve is used. If all members fill together, the first that finds too few others
//! with room raises the alarm, while all still have most of their reserves.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt;
use membership::Member;
use types::MemberId;

use super::peers::Report;
use crate::maintenance::MaintenanceService;
use crate::state::Standing;

/// The time between two rounds of requests while entries arrive or puts wait, and otherwise.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Whether the voters that remain without `nearly_full` ones are a quorum.
const fn has_quorum(voters: usize, nearly_full: usize) -> bool {
    voters - nearly_full > voters / 2
}

impl MaintenanceService {
    /// Acts on a nearly full disk for as long as there is one.
    pub(crate) async fn respond_to_full_disk(self) {
        let mut released_at = None;
        loop {
            self.space().wait_for(|standing| *standing != Standing::Room).await;
            let compacted = Some(*self.state.watch_compacted().borrow());
            if std::mem::replace(&mut released_at, compacted) != compacted {
                self.release_compacted_pages().await;
            }
            let (start, appended) = (self.context.now(), self.space().appended());
            if !matches!(self.space().standing(), Standing::Room | Standing::Paused) {
                self.decide().await;
            }
            loop {
                self.context.sleep(BUSY_INTERVAL).await;
                if self.space().appended() != appended
                    || self.space().standing() == Standing::Deciding
                    || self.disk.has_demand.load(Ordering::Relaxed)
                    || self.context.now().since(start) >= IDLE_INTERVAL
                {
                    break;
                }
            }
        }
    }

    /// Whether so many other voters report a nearly full disk that no quorum has room.
    pub(super) async fn are_others_full(&self) -> bool {
        let voters: Vec<Member> = self.state.view().cluster.voters().cloned().collect();
        self.reports_unless_full(&voters, false).await.is_none()
    }

    async fn decide(&self) {
        let has_demand = self.disk.has_demand.swap(false, Ordering::Relaxed);
        // Reports from before a disarm must not raise the alarm again.
        let was_active = self.is_alarm_active();
        let voters: Vec<Member> = self.state.view().cluster.voters().cloned().collect();
        if voters.is_empty() {
            return;
        }
        let is_voter = voters.iter().any(|voter| voter.id == self.context.member_id());
        let reports = self.reports_unless_full(&voters, is_voter).await;
        let verdict = if reports.is_some() { Standing::Minority } else { Standing::Majority };
        self.report(self.space().change_standing(|now| match now {
            Standing::Room | Standing::Paused => now,
            _ => verdict,
        }));
        if self.space().standing() != verdict {
            return;
        }
        self.space().measure_soon();
        match reports {
            Some(reports) => self.hand_over(reports),
            // Without other members, nothing grows until a client tries to write.
            None if is_voter && !was_active && (has_demand || voters.len() > 1) => {
                self.raise_alarm().await;
            }
            None => {}
        }
    }

    /// The other voters' reports; `None` as soon as they show that no quorum has room.
    async fn reports_unless_full(
        &self,
        voters: &[Member],
        is_voter: bool,
    ) -> Option<Vec<(MemberId, Report)>> {
        let mut pending = self.reports(voters);
        let (mut reports, mut nearly_full) = (Vec::new(), usize::from(is_voter));
        while has_quorum(voters.len(), nearly_full) {
            let Some(report) = pending.next().await else { return Some(reports) };
            nearly_full += usize::from(matches!(report.1, Report::Known(it) if !it.has_room));
            reports.push(report);
        }
        None
    }

    /// A leader must store every entry, so it leaves that to a member that has room.
    fn hand_over(&self, reports: Vec<(MemberId, Report)>) {
        let able = reports.into_iter().filter_map(|(id, report)| match report {
            Report::Known(report) => report.has_room.then_some(id),
            Report::Unknown => Some(id),
            Report::Unreachable => None,
        });
        self.state.resign("this member's disk is nearly full", able.collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarm_needs_so_many_full_voters_that_the_others_are_no_quorum() {
        let needed = |voters| (1..=voters).find(|full| !has_quorum(voters, *full));
        assert_eq!([1, 2, 3, 4, 5].map(needed), [1, 1, 2, 2, 3].map(Some));
    }
}

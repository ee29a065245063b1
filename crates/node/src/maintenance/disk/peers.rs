//! The other voters' free space, and the bound that it puts on this member's puts in flight.
//!
//! The alarm is an entry like any other. Followers with less room than their leader must be able
//! to store all entries before it, or neither the alarm nor a delete could be committed.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use membership::Member;
use types::{MemberId, locked};

use crate::maintenance::MaintenanceService;
use crate::peer_api::{NoBody, SpaceReport, routes};
use crate::state::{DiskSpace, Standing};

/// How long a peer may take to report, at the default election timeout.
const REPORT_TIMEOUT: Duration = Duration::from_millis(500);
/// The least bytes of entries between two rounds of requests.
const ROUND_BYTES_MIN: u64 = 256 << 10;
/// After this time, that many bytes suffice for another round.
const REPORT_AGE_MAX: Duration = Duration::from_secs(10);

/// What is known of a peer's disks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Report {
    Known(SpaceReport),
    /// The peer runs Go etcd or an older oxetcd.
    Unknown,
    Unreachable,
}

/// The bytes of entries that a quorum of `voters` can store, given those of the known ones.
fn quorum_bytes(voters: usize, mut known: Vec<u64>) -> u64 {
    known.sort_unstable();
    let may_lag = voters.saturating_sub(voters / 2 + 1);
    known.get(may_lag).copied().unwrap_or(u64::MAX)
}

impl MaintenanceService {
    /// This member's report to its peers.
    pub(crate) fn space_report(&self) -> SpaceReport {
        let entry_bytes = super::allowance_of(locked(&self.disk.volumes).iter().copied()).peers;
        let is_serving = self.context.outages().current().is_none();
        let has_room = self.space().standing() == Standing::Room;
        SpaceReport { has_room, entry_bytes, is_serving, claims_alarm: self.has_claim() }
    }

    /// Whether the other voters that respond, serve and report no lack of room are a quorum.
    pub(super) async fn do_others_serve(&self) -> bool {
        self.does_quorum_serve(false).await
    }

    /// The same, together with this member if it `counts_itself`.
    pub(super) async fn does_quorum_serve(&self, counts_itself: bool) -> bool {
        let voters: Vec<Member> = self.state.view().cluster.voters().cloned().collect();
        let (mut pending, mut serving) = (self.reports(&voters), usize::from(counts_itself));
        while serving <= voters.len() / 2 {
            serving += match pending.next().await {
                None => return false,
                Some((_, Report::Known(it))) => usize::from(it.has_room && it.is_serving),
                Some((_, report)) => usize::from(report == Report::Unknown),
            };
        }
        true
    }

    /// Keeps the puts in flight within what a quorum can store. Sends no request while the cluster
    /// is idle, and few while its disks have room.
    pub(crate) async fn watch_peer_disks(self) {
        let (mut last, mut window) = ((self.context.now(), 0), DiskSpace::FIRST_WINDOW_BYTES);
        loop {
            self.disk.measured.notified().await;
            let (now, appended) = (self.context.now(), self.space().appended());
            let is_due = appended - last.1 >= window / 4 || now.since(last.0) >= REPORT_AGE_MAX;
            if !is_due || appended - last.1 < ROUND_BYTES_MIN {
                continue;
            }
            last = (now, appended);
            let voters: Vec<Member> = self.state.view().cluster.voters().cloned().collect();
            let (mut pending, mut known) = (self.reports(&voters), Vec::new());
            while let Some((_, report)) = pending.next().await {
                if let Report::Known(report) = report {
                    known.push(report.entry_bytes);
                }
            }
            window = quorum_bytes(voters.len(), known) / voters.len().max(1) as u64;
            self.space().set_window(window);
        }
    }

    /// Requests the reports of the other voters concurrently.
    pub(super) fn reports<'a>(
        &'a self,
        voters: &'a [Member],
    ) -> FuturesUnordered<impl Future<Output = (MemberId, Report)> + Send + 'a> {
        let pending = FuturesUnordered::new();
        for voter in voters.iter().filter(|voter| voter.id != self.context.member_id()) {
            pending.push(async move { (voter.id, self.report_of(voter).await) });
        }
        pending
    }

    pub(super) async fn report_of(&self, member: &Member) -> Report {
        let timeout = self.context.settings().scaled(REPORT_TIMEOUT);
        if self.peers.transport().active_since(member.id).is_some() {
            for url in &member.peer_urls {
                match self.context.peer_client(timeout).query_url(routes::SPACE, url, &NoBody).await
                {
                    Ok(report) => return Report::Known(report),
                    Err(error) if error.is_not_found() => return Report::Unknown,
                    Err(_) => {}
                }
            }
        }
        Report::Unreachable
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_quorum_with_little_room_bounds_the_puts_in_flight() {
        assert_eq!([quorum_bytes(1, vec![]), quorum_bytes(3, vec![5])], [u64::MAX; 2]);
        assert_eq!([quorum_bytes(2, vec![5]), quorum_bytes(3, vec![9, 5])], [5, 9]);
        assert_eq!(quorum_bytes(5, vec![8, 1, 7, 2]), 7);
    }
}

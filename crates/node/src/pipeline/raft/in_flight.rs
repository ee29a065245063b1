//! Tracks snapshots being sent to peers, for which old entries must be retained.
//!
//! Invariant: entries are retained from when a snapshot is requested until [`RETENTION`] after it
//! arrives, so that the receiver can continue from the log.

use std::collections::BTreeSet;
use std::time::Duration;

use env::Monotonic;
use raft::SnapshotStatus;
use types::MemberId;

/// How long old entries are retained after a peer has received a snapshot.
const RETENTION: Duration = Duration::from_secs(30);

/// The peers that are being sent a snapshot.
#[derive(Debug, Default)]
pub(crate) struct InFlight {
    receivers: BTreeSet<MemberId>,
    until: Option<Monotonic>,
}

impl InFlight {
    /// Records the start of a transfer.
    pub(crate) fn started(&mut self, to: MemberId) {
        self.receivers.insert(to);
    }

    /// Records that a transfer has finished or failed.
    pub(crate) fn finished(&mut self, now: Monotonic, to: MemberId, status: SnapshotStatus) {
        if self.receivers.remove(&to) && status == SnapshotStatus::Finish {
            self.until = Some(now + RETENTION);
        }
    }

    /// Forgets transfers to peers that are no longer members.
    pub(crate) fn retain(&mut self, is_member: impl Fn(MemberId) -> bool) {
        self.receivers.retain(|id| is_member(*id));
    }

    /// Whether old entries must be retained.
    pub(crate) fn holds(&self, now: Monotonic) -> bool {
        !self.receivers.is_empty() || self.until.is_some_and(|until| now < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_retained_during_and_after_a_snapshot_transfer() {
        let mut in_flight = InFlight::default();
        let at = |seconds| Monotonic(0) + Duration::from_secs(seconds);
        assert!(!in_flight.holds(at(0)));
        in_flight.started(MemberId(2));
        in_flight.started(MemberId(3));
        in_flight.finished(at(5), MemberId(3), SnapshotStatus::Failure);
        assert!(in_flight.holds(at(1000)));
        in_flight.finished(at(10), MemberId(2), SnapshotStatus::Finish);
        assert!(in_flight.holds(at(39)));
        assert!(!in_flight.holds(at(40)));
    }
}

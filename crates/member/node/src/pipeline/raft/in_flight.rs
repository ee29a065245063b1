//! Tracks snapshots being sent to peers, for which old entries must be retained.
//!
//! Invariant: entries are retained from when a snapshot is requested until [`RETENTION`] after it
//! arrives, so that the receiver can continue from the log. While the receiver still lacks them,
//! they are retained for longer, in proportion to the transfer.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use raft::SnapshotStatus;
use types::MemberId;

/// How long old entries are retained after a peer has received a snapshot.
const RETENTION: Duration = Duration::from_secs(30);
/// How many times the duration of its transfer a receiver may lag beyond that. Installing the
/// database, and the entries that accumulate meanwhile, both grow with that duration. The limit
/// keeps a receiver that never catches up from filling this member's disk.
const CATCH_UP_FACTOR: u32 = 10;

/// The peers that are being sent a snapshot, or catch up after one.
#[derive(Debug, Default)]
pub(crate) struct InFlight {
    /// When each transfer started.
    receivers: BTreeMap<MemberId, Monotonic>,
    until: Option<Monotonic>,
    /// Until when each former receiver may lag.
    catching_up: BTreeMap<MemberId, Monotonic>,
}

impl InFlight {
    /// Records the start of a transfer.
    pub(crate) fn started(&mut self, now: Monotonic, to: MemberId) {
        self.receivers.insert(to, now);
    }

    /// Records that a transfer has finished or failed.
    pub(crate) fn finished(&mut self, now: Monotonic, to: MemberId, status: SnapshotStatus) {
        if let (Some(start), SnapshotStatus::Finish) = (self.receivers.remove(&to), status) {
            self.until = Some(now + RETENTION);
            self.catching_up.insert(to, now + RETENTION + now.since(start) * CATCH_UP_FACTOR);
        }
    }

    /// Forgets transfers to peers that are no longer members.
    pub(crate) fn retain(&mut self, is_member: impl Fn(MemberId) -> bool) {
        self.receivers.retain(|id, _| is_member(*id));
        self.catching_up.retain(|id, _| is_member(*id));
    }

    /// Whether old entries must be retained. `lacks` says whether a peer does not have them all.
    pub(crate) fn holds(&self, now: Monotonic, lacks: impl Fn(MemberId) -> bool) -> bool {
        !self.receivers.is_empty()
            || self.until.is_some_and(|until| now < until)
            || self.catching_up.iter().any(|(id, until)| now < *until && lacks(*id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Monotonic {
        Monotonic(0) + Duration::from_secs(seconds)
    }

    #[test]
    fn entries_are_retained_during_and_after_a_snapshot_transfer() {
        let mut in_flight = InFlight::default();
        assert!(!in_flight.holds(at(0), |_| true));
        in_flight.started(at(0), MemberId(2));
        in_flight.started(at(0), MemberId(3));
        in_flight.finished(at(5), MemberId(3), SnapshotStatus::Failure);
        assert!(in_flight.holds(at(1000), |_| false));
        in_flight.finished(at(10), MemberId(2), SnapshotStatus::Finish);
        assert!(in_flight.holds(at(39), |_| false));
        assert!(!in_flight.holds(at(40), |_| false));
    }

    #[test]
    fn entries_that_a_receiver_lacks_are_retained_in_proportion_to_its_transfer() {
        let mut in_flight = InFlight::default();
        in_flight.started(at(0), MemberId(2));
        in_flight.finished(at(100), MemberId(2), SnapshotStatus::Finish);
        assert!(in_flight.holds(at(1129), |id| id == MemberId(2)));
        assert!(!in_flight.holds(at(1129), |id| id == MemberId(3)), "it had no transfer");
        assert!(!in_flight.holds(at(1130), |_| true));
    }
}

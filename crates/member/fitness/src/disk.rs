//! Takes a member with a full disk out of service, and bounds the puts in flight by the peers' room.

use std::time::Duration;

use env::Monotonic;

use crate::action::{Action, Job, Standing};
use crate::input::Disk;
use crate::reason::Reason;
use crate::status::Status;
use crate::step::{FAST_POLL, Since, Step};

/// The member leaves when less than this part of the reserve is left, and returns with twice that.
const LAST_PART: u64 = 32;
/// How long the other voters must lack a serving quorum before the member returns without room.
const NEEDED_AFTER: Duration = Duration::from_secs(1);

/// The bound on the puts in flight until the other members have reported.
pub const FIRST_WINDOW_BYTES: u64 = 8 << 20;
/// The least bytes of entries between two polls for the window.
const POLL_BYTES_MIN: u64 = 256 << 10;
/// After this time, that many bytes suffice for another poll.
const WINDOW_AGE_MAX: Duration = Duration::from_secs(10);

/// A member leaves with room for its last few entries, in which the writes in flight finish. It stays
/// out only while a quorum of other voters takes writes, so disks that fill together take none out.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskOutage {
    is_out: bool,
    /// Since when the disk has lacked room to follow, or the member has been out of service.
    full: Since,
    /// Since when the other voters have lacked a quorum that takes writes.
    needed: Since,
    has_caught_up: bool,
    next_catch_up: Monotonic,
}

impl DiskOutage {
    /// Returns whether the member is out of service.
    pub(crate) fn step(&mut self, step: &mut Step<'_>) -> bool {
        let now = step.now;
        let disk = &step.own.disk;
        let has_caught_up = std::mem::take(&mut self.has_caught_up);
        let is_full = self.is_out || !can_follow(disk, LAST_PART);
        let Some(since) = self.full.update(now, is_full) else { return false };

        // An unknown status neither starts nor ends the outage: leaving needs voters that surely
        // take writes, and staying out needs only voters that possibly do.
        step.poll_every(FAST_POLL);
        let peers = step.survey(since);
        let is_needed = peers.possibly(Status::takes_writes) < peers.quorum();
        self.needed.update(now, is_needed);
        if self.needed.has_lasted(now, NEEDED_AFTER) {
            self.is_out = false;
            if !peers.all.is_empty() {
                step.explain(Reason::ServesWithFullDisk);
            }
        } else if !self.is_out {
            self.is_out = peers.surely(Status::takes_writes) >= peers.quorum();
        } else if can_follow(disk, LAST_PART / 2) {
            // There is room again, but the member's data lags until it has caught up.
            self.is_out = !has_caught_up;
            if self.is_out && now >= self.next_catch_up {
                step.start(Job::CatchUp);
            }
        }
        self.is_out
    }

    pub(crate) fn on_catch_up(&mut self, now: Monotonic, has_succeeded: bool) {
        self.has_caught_up = has_succeeded;
        self.next_catch_up = now + FAST_POLL;
    }
}

/// Whether entries of `1 / part` of the reserve still fit. Only a nearly full disk is measured: one
/// with room always passes, and a paused member never does.
const fn can_follow(disk: &Disk, part: u64) -> bool {
    match disk.standing {
        Standing::Room => true,
        Standing::Paused => false,
        _ => disk.request_bytes_max > disk.reserve_bytes / part,
    }
}

/// Bounds the bytes of puts in flight by the room of a quorum.
///
/// The alarm is an entry like any other. Followers with less room than their leader must be able to
/// store all entries before it, or neither the alarm nor a delete could be committed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Window {
    bytes: Option<u64>,
    /// The time of the last poll, and the bytes appended by then.
    last: Option<(Monotonic, u64)>,
    is_polling: bool,
}

impl Window {
    /// Needs no poll while the cluster is idle, and few while its disks have room.
    pub(crate) fn step(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        let appended = step.own.disk.appended_bytes;
        let (polled_at, appended_then) = self.last.get_or_insert((now, 0));
        if !self.is_polling {
            let grown = appended.saturating_sub(*appended_then);
            let is_due = grown >= self.bytes.unwrap_or(FIRST_WINDOW_BYTES) / 4
                || now.since(*polled_at) >= WINDOW_AGE_MAX;
            if !is_due || grown < POLL_BYTES_MIN || !step.own.settings.guards_disk {
                return;
            }
            *polled_at = now;
            *appended_then = appended;
        }

        let peers = step.survey(*polled_at);
        self.is_polling = !peers.is_complete();
        if !self.is_polling {
            let statuses = peers.voters().filter_map(|peer| peers.status(peer));
            let known = statuses.map(|status| status.space.entry_bytes);
            let voters = peers.voter_count.max(1);
            // Each voter admits puts of its own, so it gets an equal share of the room.
            let bytes = quorum_bytes(voters, known.collect()) / voters as u64;
            self.bytes = Some(bytes);
            step.actions.push(Action::Window(bytes));
        }
    }
}

/// The bytes of entries that a quorum of `voters` can store, given those of the known ones.
fn quorum_bytes(voters: usize, mut known: Vec<u64>) -> u64 {
    known.sort_unstable();
    let may_lag = voters.saturating_sub(voters / 2 + 1);
    known.get(may_lag).copied().unwrap_or(u64::MAX)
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

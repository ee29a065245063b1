//! How many more bytes of entries the member's disks can take, for checks without a system call.
//!
//! The raft thread counts the bytes that it appends. `disk` measures the disks, and
//! turns their free space into limits on that count. An entry counts as unsettled until the
//! database has committed it, because a measurement does not show its full cost before then.
//!
//! Invariant: `settled <= appended`, and neither decreases.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use fitness::{Allowance, Standing};
use flow::Condition;
use proto::error::{Code, Status};
use proto::raftpb::{Entry, EntryType};
use proto::status_error::StatusError;
use tokio::sync::{Notify, watch};
use types::{Index, locked};

/// The bytes that are counted for an entry in addition to its data.
const ENTRY_OVERHEAD: u64 = 48;
/// The most unsettled batches that are told apart. Further ones join the last.
const BATCHES_MAX: usize = 1024;
/// The bytes of other entries that a follower still stores so that its admitted requests finish.
const GRACE_BYTES: u64 = 64 << 10;
/// A v2 value is in a snapshot up to three times: in its node, and in two events of the history.
const V2_COPIES: u64 = 3;

/// The count of appended bytes, and its limits.
pub(crate) struct DiskSpace {
    appended: AtomicU64,
    /// The cost of the client requests that are admitted and not finished.
    reserved: AtomicU64,
    /// The bound on `reserved` that the other members' free space sets.
    window: AtomicU64,
    /// The bytes of the last append that did not fit; 0 once another is stored.
    refused: AtomicU64,
    /// A trim of the WAL waits for an entry, so the next append is essential.
    wants_entry: AtomicBool,
    client_limit: AtomicU64,
    peer_limit: AtomicU64,
    essential_limit: AtomicU64,
    /// Applies while requests are in flight that were admitted before the disk filled.
    grace_limit: AtomicU64,
    /// The bytes by which the database can grow before it reaches the reserve.
    spare: AtomicU64,
    /// An estimate of the next snapshot file, which holds the whole v2 store.
    snapshot_bytes: AtomicU64,
    /// The index of the last applied entry that raised or disarmed this member's NOSPACE alarm.
    alarm_changed_at: AtomicU64,
    /// The index of the last applied entry that raised any member's NOSPACE alarm.
    alarm_raised_at: AtomicU64,
    /// The value of `appended` at which the next measurement is due.
    measure_at: AtomicU64,
    /// The number of members, all of which admit requests against the same free space.
    members: AtomicU64,
    settlement: Mutex<Settlement>,
    measurement_due: Notify,
    /// Notified when a request that did not fit may fit, or must be refused.
    room: Condition,
    standing: watch::Sender<Standing>,
}

#[derive(Default)]
struct Settlement {
    settled: u64,
    /// For each unsettled batch, its last index and the value of `appended` after it.
    batches: VecDeque<(Index, u64)>,
}

/// Disk space for a client's request. Hold it until the request is applied.
#[must_use]
pub struct Reservation<'a> {
    space: &'a DiskSpace,
    cost: u64,
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.space.reserved.fetch_sub(self.cost, Relaxed);
        self.space.on_progress();
    }
}

impl Default for DiskSpace {
    /// There is no limit until the first measurement.
    fn default() -> Self {
        let unlimited = || AtomicU64::new(u64::MAX);
        Self {
            appended: AtomicU64::new(0),
            reserved: AtomicU64::new(0),
            window: unlimited(),
            refused: AtomicU64::new(0),
            wants_entry: AtomicBool::new(false),
            client_limit: unlimited(),
            peer_limit: unlimited(),
            essential_limit: unlimited(),
            grace_limit: AtomicU64::new(0),
            spare: unlimited(),
            snapshot_bytes: AtomicU64::new(0),
            alarm_changed_at: AtomicU64::new(0),
            alarm_raised_at: AtomicU64::new(0),
            measure_at: unlimited(),
            members: AtomicU64::new(1),
            settlement: Mutex::default(),
            measurement_due: Notify::new(),
            room: Condition::default(),
            standing: watch::Sender::default(),
        }
    }
}

impl DiskSpace {
    /// `Unavailable`, so that clients try a read on another member.
    pub(crate) fn paused_error() -> Status {
        Status::new(Code::Unavailable, StatusError::DiskFull.to_string())
    }

    /// Fails while the member stores no entries: it would never see a request's result.
    pub(crate) fn check_not_paused(&self) -> Result<(), Status> {
        let is_paused = self.refused() > 0 && self.standing() == Standing::Paused;
        if is_paused { Err(Self::paused_error()) } else { Ok(()) }
    }

    /// The bytes that are counted for these entries.
    pub(crate) fn cost_of(entries: &[Entry]) -> u64 {
        entries.iter().map(|entry| ENTRY_OVERHEAD + entry.data.len() as u64).sum()
    }

    /// Whether an entry is a v2 request. It starts with its ID, a field that v3 leaves out.
    pub(crate) fn is_v2(entry: &Entry) -> bool {
        const ID_TAG: u8 = 1 << 3;
        entry.entry_type == EntryType::Normal && entry.data.first() == Some(&ID_TAG)
    }

    pub(crate) fn snapshot_bytes(&self) -> u64 {
        self.snapshot_bytes.load(Relaxed)
    }

    /// Replaces the estimate with the size of a snapshot's data.
    pub(crate) fn set_snapshot_bytes(&self, bytes: usize) {
        self.snapshot_bytes.store(bytes as u64, Relaxed);
    }

    pub(crate) fn spare(&self) -> u64 {
        self.spare.load(Relaxed)
    }

    pub(crate) fn set_spare(&self, bytes: u64) {
        self.spare.store(bytes, Relaxed);
    }

    pub(crate) fn alarm_changed_at(&self) -> Index {
        Index(self.alarm_changed_at.load(Relaxed))
    }

    pub(crate) fn on_alarm_change(&self, index: Index) {
        self.alarm_changed_at.store(index.get(), Relaxed);
    }

    pub(crate) fn alarm_raised_at(&self) -> Index {
        Index(self.alarm_raised_at.load(Relaxed))
    }

    pub(crate) fn on_alarm_raised(&self, index: Index) {
        self.alarm_raised_at.store(index.get(), Relaxed);
        self.room.notify();
    }

    /// Reserves space for a client's request, if it fits.
    pub(crate) fn try_reserve(&self, cost: u64) -> Option<Reservation<'_>> {
        let others = self.reserved.fetch_add(cost, Relaxed);
        // Every member admits requests against the same free space, so each is assumed to have as
        // many in flight as this one.
        let end = self.appended() + others * self.members.load(Relaxed) + cost;
        let is_in_window = others == 0 || others + cost <= self.window();
        if cost == 0 || (is_in_window && end <= self.client_limit.load(Relaxed)) {
            return Some(Reservation { space: self, cost });
        }

        // Undone directly, because dropping a `Reservation` would wake the request that has just
        // failed.
        self.reserved.fetch_sub(cost, Relaxed);
        None
    }

    pub(crate) const fn room(&self) -> &Condition {
        &self.room
    }

    /// A request has finished, or a commit has settled entries. Either may make room.
    pub(crate) fn on_progress(&self) {
        let has_waiters = self.room.notify();
        if has_waiters {
            self.measure_soon();
        }
    }

    pub(crate) fn window(&self) -> u64 {
        self.window.load(Relaxed)
    }

    pub(crate) fn set_window(&self, bytes: u64) {
        self.window.store(bytes, Relaxed);
        self.room.notify();
    }

    /// Whether `bytes` more of other members' entries fit.
    pub(crate) fn fits(&self, bytes: u64, is_essential: impl FnOnce() -> bool) -> bool {
        let end = self.appended() + bytes;
        end <= self.peer_limit.load(Relaxed)
            || (end <= self.grace_limit.load(Relaxed) && self.reserved.load(Relaxed) > 0)
            || (end <= self.essential_limit.load(Relaxed) && is_essential())
    }

    /// Makes the next append essential.
    pub(crate) fn want_entry(&self) {
        self.wants_entry.store(true, Relaxed);
    }

    pub(crate) fn wants_entry(&self) -> bool {
        self.wants_entry.load(Relaxed)
    }

    /// Counts entries that go to the WAL. Call it without entries for a received snapshot.
    pub(crate) fn on_append(&self, entries: &[Entry]) {
        self.refused.store(0, Relaxed);
        self.wants_entry.store(false, Relaxed);

        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return };
        let cost = Self::cost_of(entries);
        let appended = self.appended.fetch_add(cost, Relaxed) + cost;
        for entry in entries.iter().filter(|entry| Self::is_v2(entry)) {
            self.snapshot_bytes.fetch_add(V2_COPIES * entry.data.len() as u64, Relaxed);
        }

        let batches = &mut locked(&self.settlement).batches;
        // Overwritten entries settle with their replacements.
        while batches.len() >= BATCHES_MAX
            || batches.back().is_some_and(|(index, _)| index.get() >= first.index)
        {
            batches.pop_back();
        }
        batches.push_back((Index(last.index), appended));

        if appended >= self.measure_at.load(Relaxed) {
            self.measure_soon();
        }
    }

    /// Records that an append of `bytes` from the leader did not fit.
    pub(crate) fn on_refusal(&self, bytes: u64) {
        let previous = self.refused.swap(bytes, Relaxed);
        if previous == 0 {
            self.measure_soon();
        }
    }

    /// The bytes appended since the member started.
    pub(crate) fn appended(&self) -> u64 {
        self.appended.load(Relaxed)
    }

    /// The bytes of the append that the member is waiting to store, or 0.
    pub(crate) fn refused(&self) -> u64 {
        self.refused.load(Relaxed)
    }

    /// Settles the entries up to `committed`, and returns the bytes settled so far.
    pub(crate) fn settle(&self, committed: Index) -> u64 {
        let settlement = &mut *locked(&self.settlement);
        while let Some((_, appended)) =
            settlement.batches.pop_front_if(|(last, _)| *last <= committed)
        {
            settlement.settled = appended;
        }
        settlement.settled
    }

    /// Sets the limits from a measurement that began after `settled` was returned. The next one is
    /// due after `measure_after` more bytes.
    pub(crate) fn allow(
        &self,
        settled: u64,
        allowance: Allowance,
        members: u64,
        measure_after: u64,
    ) {
        // The grace limit stops moving once the old limit is reached, so it covers only the
        // requests that were admitted before.
        if self.appended() < self.client_limit.load(Relaxed) {
            let end = self.appended() + self.reserved.load(Relaxed) + GRACE_BYTES;
            self.grace_limit.store(end.min(self.peer_limit.load(Relaxed)), Relaxed);
        }

        self.client_limit.store(settled.saturating_add(allowance.clients), Relaxed);
        self.peer_limit.store(settled.saturating_add(allowance.peers), Relaxed);
        self.essential_limit.store(settled.saturating_add(allowance.essential), Relaxed);
        self.members.store(members, Relaxed);
        self.measure_at.store(self.appended() + measure_after, Relaxed);
        self.room.notify();
    }

    pub(crate) fn measure_soon(&self) {
        self.measurement_due.notify_one();
    }

    pub(crate) async fn measurement_due(&self) {
        self.measurement_due.notified().await;
    }

    pub(crate) fn standing(&self) -> Standing {
        *self.standing.borrow()
    }

    /// Changes the standing. Returns the new one if it differs.
    pub(crate) fn change_standing(
        &self,
        to: impl FnOnce(Standing) -> Standing,
    ) -> Option<Standing> {
        let mut changed = None;
        self.standing.send_if_modified(|standing| {
            let new = to(*standing);
            if new == *standing {
                return false;
            }
            *standing = new;
            changed = Some(new);
            true
        });

        if changed.is_some() {
            self.room.notify();
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sync::testing::woken_by;

    /// An entry that costs 100 bytes.
    fn entry(index: u64) -> Entry {
        Entry { index, data: vec![0; 52].into(), ..Entry::default() }
    }

    #[test]
    fn requests_in_flight_and_unsettled_entries_count_against_the_allowance() {
        let space = DiskSpace::default();
        let allowance = Allowance { clients: 300, peers: 400, essential: 500 };
        space.allow(0, allowance, 1, 1000);
        let first = space.try_reserve(200).unwrap();
        assert!(space.try_reserve(101).is_none() && space.try_reserve(100).is_some());
        space.on_append(&[entry(1), entry(2)]);
        drop(first);
        space.allow(space.settle(Index(1)), allowance, 1, 1000);
        assert!(space.try_reserve(101).is_none());
        assert!(space.fits(200, || false) && !space.fits(201, || false));
        assert!(space.fits(300, || true) && !space.fits(301, || true));
        space.allow(space.settle(Index(2)), allowance, 1, 1000);
        assert!(space.try_reserve(300).is_some());
    }

    #[test]
    fn admitted_request_is_stored_although_the_disk_has_filled_since() {
        let space = DiskSpace::default();
        let admitted = space.try_reserve(200).unwrap();
        space.allow(0, Allowance { clients: 0, peers: 0, essential: 0 }, 3, 1000);
        assert!(space.fits(300, || false) && !space.fits(2 * GRACE_BYTES, || false));
        drop(admitted);
        assert!(!space.fits(300, || false));
    }

    #[test]
    fn waiting_request_is_woken_by_whatever_makes_room() {
        use futures_util::FutureExt;
        let allowance = |clients| Allowance { clients, peers: 1000, essential: 1000 };
        for (event, clients, window) in
            [("finish", 300, 400), ("measure", 300, 400), ("report", 400, 300)]
        {
            let space = DiskSpace::default();
            space.allow(0, allowance(clients), 1, 1000);
            space.set_window(window);
            let first = space.try_reserve(200).unwrap();
            let mut second = Box::pin(space.room().until(|| space.try_reserve(200)));
            assert!(second.as_mut().now_or_never().is_none());
            assert!(space.measurement_due().now_or_never().is_none());
            match event {
                "finish" => drop(first),
                "measure" => space.allow(0, allowance(400), 1, 1000),
                _ => space.set_window(400),
            }
            assert!(second.now_or_never().is_some(), "{event}");
        }
    }

    #[test]
    fn sleeping_request_is_woken_by_whatever_refuses_it() {
        let space = DiskSpace::default();

        let alarm = space.room().until(|| (space.alarm_raised_at() == Index(7)).then_some(()));
        woken_by(alarm, || space.on_alarm_raised(Index(7)));

        let pause = space.room().until(|| (space.standing() == Standing::Paused).then_some(()));
        woken_by(pause, || _ = space.change_standing(|_| Standing::Paused));
    }

    #[test]
    fn sleeping_measurement_is_woken_by_appended_bytes_and_by_a_refusal() {
        let space = DiskSpace::default();
        space.allow(0, Allowance { clients: 0, peers: 0, essential: 0 }, 1, 100);

        woken_by(space.measurement_due(), || space.on_append(&[entry(1)]));
        woken_by(space.measurement_due(), || space.on_refusal(100));
    }

    #[test]
    fn overwritten_entries_settle_with_their_replacements() {
        let space = DiskSpace::default();
        space.on_append(&[entry(1)]);
        space.on_append(&[entry(2), entry(3), entry(4)]);
        space.on_append(&[entry(2)]);
        assert_eq!([1, 2].map(|index| space.settle(Index(index))), [100, 500]);
    }
}

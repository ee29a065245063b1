//! The one deadline until which raft leaves new proposals and appends in its queue.
//!
//! A hold ends early when its cause does. The caller owns the queue and supplies the time.

use std::time::Duration;

use env::Monotonic;
use types::Index;

/// The longest wait for apply: half an election timeout with the default flags. The other members
/// may be able to proceed without this database.
const APPLY_TICKS: u32 = 5;
/// The wait for an append's commit: for each of its entries, and at most, since the quorum may be
/// far away. Without the wait, the benchmark `members-100` takes 11% more CPU time.
const COMMIT_WAIT_PER_ENTRY: Duration = Duration::from_micros(250);
const COMMIT_WAIT_MAX: Duration = Duration::from_millis(5);
/// After a smaller append the leader is not busy, and proposals do not wait.
const BUSY_ENTRIES_MIN: u32 = 4;

/// What new work waits for.
#[derive(Clone, Copy, Debug)]
enum Cause {
    /// The commit of a busy leader's entry. Each append costs every member a round and a sync, so
    /// the waiting proposals share the next.
    Commit(Index),
    /// Apply, which lagged at this index. The window does not cover other members' proposals, so
    /// the WAL would outrun a slow database. A hung one is waited for only once.
    Apply(Index),
}

/// Decides whether the raft thread takes new work.
#[derive(Debug, Default)]
pub(super) struct Hold {
    /// The cause and the deadline, which may have passed.
    current: Option<(Cause, Monotonic)>,
}

impl Hold {
    /// The deadline; `None` if work need not wait.
    pub(super) fn until(&self, now: Monotonic) -> Option<Monotonic> {
        self.current.map(|(_, deadline)| deadline).filter(|deadline| now < *deadline)
    }

    /// Records that a leader of other voters has appended `count` entries, up to index `last`.
    pub(super) fn on_append(&mut self, now: Monotonic, last: Index, count: usize) {
        if !matches!(self.current, Some((Cause::Apply(_), _))) {
            let count = u32::try_from(count).unwrap_or(u32::MAX);
            let wait = COMMIT_WAIT_PER_ENTRY.saturating_mul(count).min(COMMIT_WAIT_MAX);
            let is_busy = count >= BUSY_ENTRIES_MIN;
            self.current = if is_busy { Some((Cause::Commit(last), now + wait)) } else { None };
        }
    }

    /// Starts a hold after a round that took work while apply lags. No other round may start one,
    /// so some work is taken between any two holds.
    pub(super) fn on_lag(&mut self, now: Monotonic, applied: Index, tick: Duration) {
        if !matches!(self.current, Some((Cause::Apply(before), _)) if applied <= before) {
            self.current = Some((Cause::Apply(applied), now + tick * APPLY_TICKS));
        }
    }

    /// Ends the hold if its cause has ended.
    pub(super) fn on_progress(&mut self, committed: Index, is_apply_lagging: bool) {
        self.current.take_if(|(cause, _)| match *cause {
            Cause::Commit(last) => committed >= last,
            Cause::Apply(_) => !is_apply_lagging,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_micros(20);

    fn at(micros: u64) -> Monotonic {
        Monotonic::default() + Duration::from_micros(micros)
    }

    #[test]
    fn wait_for_a_commit_starts_at_four_entries_and_is_capped() {
        let mut hold = Hold::default();
        let deadlines = [4, 3, 19, 21, usize::MAX].map(|count| {
            hold.on_append(at(0), Index(100), count);
            hold.until(at(0))
        });
        assert_eq!(
            deadlines,
            [Some(1000), None, Some(4750), Some(5000), Some(5000)].map(|it| it.map(at))
        );
        hold.on_progress(Index(99), false);
        assert_eq!([hold.until(at(4999)), hold.until(at(5000))], [Some(at(5000)), None]);
        hold.on_progress(Index(100), false);
        assert_eq!(hold.until(at(0)), None);
    }

    #[test]
    fn work_is_held_for_a_slow_database_but_not_for_a_hung_one() {
        let mut hold = Hold::default();
        let deadlines = [(0, 6), (100, 7), (200, 7), (5000, 7), (5001, 8)].map(|(now, applied)| {
            hold.on_append(at(now), Index(100), 20);
            hold.on_progress(Index(99), true);
            hold.on_lag(at(now), Index(applied), TICK);
            hold.until(at(now))
        });
        assert_eq!(deadlines, [Some(100), Some(200), None, None, Some(5101)].map(|it| it.map(at)));
        hold.on_progress(Index(99), false);
        assert_eq!(hold.until(at(5002)), None);
    }
}

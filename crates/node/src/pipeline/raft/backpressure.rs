//! Backpressure on new proposals and appends while apply is lagging.
//!
//! On a disk that is slower than the clients, the WAL outruns the database and request latency
//! would grow without bound. So while apply makes progress, new work waits for it to catch up. The
//! wait is short, because the other members may be able to proceed without this database, and the
//! leader sends a snapshot to a member that stores nothing. Work does not wait for a hung database.
//!
//! The caller owns the queue and supplies the time.

use std::time::Duration;

use env::Monotonic;
use types::Index;

/// The longest wait in ticks: half an election timeout with the default flags.
const HELD_TICKS: u32 = 5;

/// Decides whether the raft thread leaves new work in its queue.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ApplyBackpressure {
    /// The longest that work is held back at a time.
    hold_max: Duration,
    /// When the current wait began, and the applied index at that time.
    held_since: Option<(Monotonic, Index)>,
}

impl ApplyBackpressure {
    /// Creates the state for a member with this heartbeat interval.
    pub(crate) fn new(tick: Duration) -> Self {
        Self { hold_max: tick * HELD_TICKS, held_since: None }
    }

    /// Whether new work must wait now.
    pub(crate) fn is_active(&self, now: Monotonic, is_lagging: bool) -> bool {
        is_lagging && self.held_since.is_none_or(|(since, _)| now.since(since) < self.hold_max)
    }

    /// Starts a wait when apply begins to lag, and another if the last one has expired and apply
    /// has progressed since it began.
    pub(crate) fn update(&mut self, now: Monotonic, is_lagging: bool, applied: Index) {
        let is_active = self.is_active(now, is_lagging);
        let is_moving = self.held_since.is_none_or(|(_, before)| applied > before);
        if !is_lagging {
            self.held_since = None;
        } else if self.held_since.is_none() || !is_active && is_moving {
            self.held_since = Some((now, applied));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(20);

    impl ApplyBackpressure {
        /// Whether work is held in one step of the driver.
        fn step(&mut self, now: Monotonic, is_lagging: bool, applied: Index) -> bool {
            let is_active = self.is_active(now, is_lagging);
            self.update(now, is_lagging, applied);
            is_active
        }
    }

    fn at(millis: u64) -> Monotonic {
        Monotonic::default() + Duration::from_millis(millis)
    }

    #[test]
    fn work_is_held_until_apply_catches_up() {
        let mut backpressure = ApplyBackpressure::new(TICK);
        assert!(!backpressure.step(at(0), false, Index(1)));
        assert!(backpressure.step(at(10), true, Index(1)));
        assert!(backpressure.step(at(50), true, Index(2)));
        assert!(!backpressure.step(at(60), false, Index(3)));
        assert!(backpressure.step(at(120), true, Index(3)), "it waits anew");
    }

    #[test]
    fn work_is_admitted_periodically_while_apply_is_slow() {
        let mut backpressure = ApplyBackpressure::new(TICK);
        let taken = |millis: &u64| !backpressure.step(at(*millis), true, Index(*millis));
        assert_eq!((0..350).filter(taken).collect::<Vec<_>>(), [100, 200, 300]);
    }

    #[test]
    fn work_is_not_held_for_a_hung_database() {
        let mut backpressure = ApplyBackpressure::new(TICK);
        let mut waits = |millis, applied| backpressure.step(at(millis), true, Index(applied));
        assert!(waits(0, 7) && waits(99, 7));
        assert!(!waits(100, 7) && !waits(101, 7) && !waits(5_000, 7));
        assert!(!waits(5_001, 8) && waits(5_002, 8), "it moves again");
    }
}

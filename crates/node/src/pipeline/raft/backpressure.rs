//! The brake: how long a member that is behind with applying lets new work wait.
//!
//! On a disk that is slower than its clients the log is written faster than the database, and those
//! who wait for their answer would wait ever longer. So while the database moves, more work waits until
//! it has caught up. It does not wait for long: others may be able to go on without this member's
//! database, and who leads sends a copy of its own to a member that stores nothing. And it does not
//! wait for a database that hangs.
//!
//! Knows no queue and no clock.

use std::time::Duration;

use env::Monotonic;
use types::Index;

/// So many ticks work waits at most: half of an election timeout, unless flags say otherwise.
const HELD_TICKS: u32 = 5;

/// See the module.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Brake {
    /// So long work waits at most.
    longest: Duration,
    /// Since when it waits, and how much was applied then.
    begun: Option<(Monotonic, Index)>,
}

impl Brake {
    /// That of a member with such ticks.
    pub(crate) fn new(tick: Duration) -> Self {
        Self { longest: tick * HELD_TICKS, begun: None }
    }

    /// Whether more work has to wait at a member that is this much behind, or not.
    pub(crate) fn holds(&self, now: Monotonic, is_behind: bool) -> bool {
        is_behind && self.begun.is_none_or(|(since, _)| now.since(since) < self.longest)
    }

    /// The same; what waits from now on waits for so long again if something was applied meanwhile.
    pub(crate) fn hold(&mut self, now: Monotonic, is_behind: bool, applied: Index) -> bool {
        let holds = self.holds(now, is_behind);
        let is_moving = self.begun.is_none_or(|(_, before)| applied > before);
        if !is_behind {
            self.begun = None;
        } else if self.begun.is_none() || !holds && is_moving {
            self.begun = Some((now, applied));
        }
        holds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(20);

    fn at(millis: u64) -> Monotonic {
        Monotonic::default() + Duration::from_millis(millis)
    }

    #[test]
    fn work_waits_until_the_database_has_caught_up() {
        let mut brake = Brake::new(TICK);
        assert!(!brake.hold(at(0), false, Index(1)));
        assert!(brake.hold(at(10), true, Index(1)));
        assert!(brake.hold(at(50), true, Index(2)));
        assert!(!brake.hold(at(60), false, Index(3)));
        assert!(brake.hold(at(120), true, Index(3)), "it waits anew");
    }

    #[test]
    fn work_is_taken_now_and_then_while_the_database_is_slow() {
        let mut brake = Brake::new(TICK);
        let taken = |millis: &u64| !brake.hold(at(*millis), true, Index(*millis));
        assert_eq!((0..350).filter(taken).collect::<Vec<_>>(), [100, 200, 300]);
    }

    #[test]
    fn nothing_waits_for_a_database_that_hangs() {
        let mut brake = Brake::new(TICK);
        let mut waits = |millis, applied| brake.hold(at(millis), true, Index(applied));
        assert!(waits(0, 7) && waits(99, 7));
        assert!(!waits(100, 7) && !waits(101, 7) && !waits(5_000, 7));
        assert!(!waits(5_001, 8) && waits(5_002, 8), "it moves again");
    }
}

//! The clock that dates a backup. It follows the wall clock, but distrusts its jumps.
//!
//! One member at a time is the *uploader*. Every few seconds it rewrites the *head*, a small object
//! that records where the backup ends, and the other members read that. Suppose that `a` uploads,
//! and its wall clock jumps back by an hour, while those of `b` and `c` stay right. If `a` dated
//! its uploads by that clock, a deletion at 10:00 would be dated 09:00. A restore to 09:30 could
//! then include the deletion that it was meant to undo.
//!
//! # Terms
//!
//! - An *offset* is a time since 1970 minus the monotonic time. This clock is the monotonic time
//!   plus an offset. All values are milliseconds.
//! - A *step* is a jump of the wall clock by more than `STEP_MS` (1 s). A smaller change is drift.
//! - This clock is *disputed* while the wall clock differs from it by a step.
//! - Each head has a *stamp*: the uploader's time, and whether its clock is disputed. A stamp is
//!   *fresh* if another member wrote it since this member's previous read.
//! - A time *fits* a fresh stamp if it is at most 5 s behind it, and at most about 60 s ahead.
//! - This clock is *confirmed* once it has fitted a fresh stamp while it was not disputed. It is
//!   *settled* if it is confirmed, or has run for `HOLD_MS` (120 s). Setting the clock ends both.
//!
//! # The rule
//!
//! This clock follows drift at once. After a step, it keeps its earlier time, and accepts the step
//! only when that has lasted for `HOLD_MS`. This *hold* begins again with each fresh, undisputed
//! stamp that the wall clock does not fit. Three kinds of step are accepted at once:
//!
//! - A return to the settled time from before the last accepted step, unless a stamp has
//!   contradicted the wall clock since.
//! - A step to a time that fits the head, if this clock had only borrowed its time from the head.
//! - A step back to a time that fits the head, if this clock is not settled. That is how a clock
//!   that was ahead at the start gets corrected.
//!
//! A member also compares this clock with each fresh stamp:
//!
//! - If it fits and is not disputed, but the stamp is, the member takes over the uploads.
//! - If it does not fit, but is confirmed and not disputed, it overrules the uploader, and the
//!   member takes over too.
//! - If it does not fit otherwise, it *borrows* the stamp's time.
//!
//! So `a` keeps the right time, and `b` sees the dispute and takes over. The stamps of `b` keep
//! restarting the hold of `a`, which therefore never accepts the step.
//!
//! The first head that a member reads may be of any age, so every later time fits it. Only a clock
//! that is behind it borrows its time. The bound is the stamp's `settled_ms`, the last time that a
//! settled clock wrote. So a short run with a clock that was ahead does not mislead the next start.
//!
//! # Why that suffices
//!
//! Monotonic time does not step, so the earlier time stays as good as it was. A large step on one
//! host is contradicted by the stamps of another. A step on all hosts, as when NTP corrects them,
//! leaves no undisputed stamp, so the backup follows it after the hold.
//!
//! # When it does not
//!
//! - A step that still fits, such as 30 s forward or 4 s back, is never contradicted. The member
//!   accepts it after the hold, even if no other host has stepped.
//! - Another member must take over within the hold. If none can, or `a` is the sole member, `a`
//!   accepts the wrong hour after 120 s.
//! - No majority decides. A member that has just started is not confirmed, so it borrows the time
//!   of an uploader whose clock is wrong, even if its own is right. It keeps that time for as long
//!   as such stamps arrive.
//! - A member that starts alone cannot notice a clock that is ahead, which looks like a long
//!   downtime. One that is behind the head is overruled only for the hold.
//! - Monotonic time can stop while the machine is suspended. The right wall clock then looks like a
//!   step forward, and this clock is behind by the length of the suspension. It dates uploads too
//!   early until a fresh stamp corrects it, or the hold ends.

use std::ops::RangeInclusive;

use backup::layout::Stamp;

/// A smaller change of the wall clock is followed at once.
const STEP_MS: i64 = 1000;
/// How long a step must last before it is accepted, and an unconfirmed clock before it is settled.
const HOLD_MS: i64 = 120_000;
/// How far a clock may be behind the uploader's and still agree with it.
pub const BEHIND_MS_MAX: u64 = 5000;
/// The same for a clock that is ahead, which looks like a head that was slow to appear.
const AHEAD_MS_MAX: i64 = 60_000;

/// Both clocks of the machine at one moment.
#[derive(Clone, Copy)]
pub struct Reading {
    now: i64,
    wall_offset: i64,
}

impl Reading {
    pub fn of(clock: &dyn env::Clock) -> Self {
        let now = (clock.now().0 / 1_000_000).cast_signed();
        Self { now, wall_offset: clock.wall().unix_millis().cast_signed() - now }
    }

    /// The offset of a clock that shows `time_ms` now. A head may hold any number.
    fn offset_of(self, time_ms: u64) -> i64 {
        time_ms.min(1 << 48).cast_signed() - self.now
    }
}

/// One member's clock.
pub struct SteadyClock {
    offset: i64,
    /// When the clock was started or last set.
    set_at: i64,
    /// The offset before the last accepted step. A return to it is followed at once.
    previous: Option<i64>,
    disputed_since: Option<i64>,
    /// The offsets that agree with the head.
    plausible: Option<RangeInclusive<i64>>,
    /// The offset came from the head, so any plausible wall clock is more precise.
    is_borrowed: bool,
    /// Since it was last set, this clock has fitted a fresh stamp while it was not disputed.
    is_confirmed: bool,
    /// The last stamp, and the start of the last read of the head.
    seen: Option<(Stamp, Reading)>,
}

/// The result of comparing the clocks.
#[derive(Default)]
pub struct Verdict {
    /// How far the clock was set forward.
    pub shift_ms: i64,
    /// Whether this clock is more credible than that of the member that uploads.
    pub is_better: bool,
}

impl SteadyClock {
    pub const fn new(start: Reading) -> Self {
        Self {
            offset: start.wall_offset,
            set_at: start.now,
            previous: None,
            disputed_since: None,
            plausible: None,
            is_borrowed: false,
            is_confirmed: false,
            seen: None,
        }
    }

    pub fn time_ms(&mut self, at: Reading) -> u64 {
        if !self.is_disputed(at) {
            self.offset = at.wall_offset;
        }
        (at.now + self.offset).max(0).cast_unsigned()
    }

    const fn is_disputed(&self, at: Reading) -> bool {
        (at.wall_offset - self.offset).abs() > STEP_MS
    }

    const fn is_settled(&self, at: Reading) -> bool {
        self.is_confirmed || at.now - self.set_at >= HOLD_MS
    }

    fn is_plausible(&self, offset: i64) -> bool {
        self.plausible.as_ref().is_some_and(|range| range.contains(&offset))
    }

    /// The stamp for a head that replaces one with `last`. A clock that is not settled does not
    /// advance `settled_ms`.
    pub fn stamp(&mut self, at: Reading, last: Option<Stamp>) -> Stamp {
        let time_ms = self.time_ms(at);
        let kept = last.filter(|_| !self.is_settled(at)).map(|last| last.settled_ms.min(time_ms));
        Stamp { time_ms, settled_ms: kept.unwrap_or(time_ms), disputed: self.is_disputed(at) }
    }

    /// Compares the clocks, and the stamp of a head that was read from `start` to `at`. `head` is
    /// `(stamp, is_foreign)`, where `is_foreign` means that another member wrote it. Only this
    /// method steps the clock.
    pub fn reconcile(
        &mut self,
        start: Reading,
        at: Reading,
        head: Option<(Stamp, bool)>,
    ) -> Verdict {
        let before = self.offset;
        let is_better = match head {
            Some((stamp, is_foreign)) => self.compare(start, at, stamp, is_foreign),
            None => false,
        };
        self.judge_wall_clock(at);

        let shift_ms = self.offset - before;
        if shift_ms != 0 {
            self.set_at = at.now;
            self.is_confirmed = false;
            tracing::info!(
                "step-ms" = shift_ms,
                source = if self.is_borrowed { "the backup's head" } else { "the wall clock" },
                "set the backup's clock"
            );
        }
        Verdict { shift_ms, is_better }
    }

    /// Returns whether this clock is more credible than the stamp's. If it is not, and its time
    /// does not fit the stamp, it takes the stamp's time.
    fn compare(&mut self, start: Reading, at: Reading, stamp: Stamp, is_foreign: bool) -> bool {
        let lowest = |time_ms: u64| at.offset_of(time_ms.saturating_sub(BEHIND_MS_MAX));
        let last_seen = self.seen.replace((stamp, start));
        let (plausible, is_fresh) = match last_seen {
            // The head may be of any age.
            None => (lowest(stamp.settled_ms)..=i64::MAX, false),
            // Another member wrote this stamp between the previous read and now.
            Some((last, read)) if is_foreign && last != stamp => {
                (lowest(stamp.time_ms)..=read.offset_of(stamp.time_ms) + AHEAD_MS_MAX, true)
            }
            Some(_) => return false,
        };

        let fits = plausible.contains(&self.offset);
        let wall_fits = plausible.contains(&at.wall_offset);
        // Only a sure comparison can confirm this clock or overrule the uploader's: the stamp's age
        // is known, and this member's own two clocks agree.
        let is_sure = is_fresh && !self.is_disputed(at);
        // This clock has agreed with another member's before, so it overrules the uploader's.
        if !fits && is_sure && self.is_confirmed {
            return true;
        }

        self.plausible = Some(plausible);
        self.is_confirmed |= fits && is_sure;
        if !fits {
            self.offset = at.offset_of(stamp.time_ms);
            self.is_borrowed = true;
        }

        // An undisputed uploader contradicts the wall clock, so the hold starts again.
        if !wall_fits && !stamp.disputed {
            if self.disputed_since.is_some() {
                self.disputed_since = Some(at.now);
            }
            self.previous = None;
        }

        fits && is_sure && stamp.disputed
    }

    /// Accepts a step of the wall clock, or keeps disputing it.
    fn judge_wall_clock(&mut self, at: Reading) {
        let wall = at.wall_offset;
        if self.is_disputed(at) {
            // A start with a clock that is ahead looks like a long downtime, until it is corrected.
            let is_correction = self.is_borrowed || (!self.is_settled(at) && wall < self.offset);
            let is_return = self.previous.is_some_and(|offset| (offset - wall).abs() <= STEP_MS);
            let is_lasting = self.disputed_since.is_some_and(|since| at.now - since >= HOLD_MS);
            let is_accepted = (is_correction && self.is_plausible(wall)) || is_return || is_lasting;
            if !is_accepted {
                if self.disputed_since.is_none() {
                    self.disputed_since = Some(at.now);
                    tracing::warn!(
                        "difference-ms" = wall - self.offset,
                        "the wall clock differs from the backup's clock; ignoring it for now"
                    );
                }
                return;
            }

            // Only a return to a time that had lasted is followed at once.
            let has_lasted = !self.is_borrowed && self.is_settled(at);
            self.previous = has_lasted.then_some(self.offset);
            self.offset = wall;
        }

        self.disputed_since = None;
        self.is_borrowed = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRUE: i64 = 1_800_000_000_000;
    const HOUR: i64 = 3_600_000;

    fn at(seconds: i64, error: i64) -> Reading {
        Reading { now: seconds * 1000, wall_offset: TRUE + error }
    }

    /// The stamp of another member, whose clock has this error.
    fn stamp(seconds: i64, error: i64) -> Option<(Stamp, bool)> {
        let time_ms = (TRUE + seconds * 1000 + error).cast_unsigned();
        Some((Stamp { time_ms, settled_ms: time_ms, disputed: false }, true))
    }

    /// The clock's error after a round.
    fn round(clock: &mut SteadyClock, at: Reading, head: Option<(Stamp, bool)>) -> i64 {
        clock.reconcile(at, at, head);
        clock.time_ms(at).cast_signed() - at.now - TRUE
    }

    #[test]
    fn a_step_is_followed_once_it_has_lasted_and_its_end_at_once() {
        for step in [HOUR, -HOUR] {
            let clock = &mut SteadyClock::new(at(0, 0));
            let readings = [at(1, 0), at(2, step), at(121, step), at(122, step), at(123, 0)];
            assert_eq!(readings.map(|it| round(clock, it, stamp(0, 0))), [0, 0, 0, step, 0]);
        }
    }

    #[test]
    fn a_member_that_starts_with_a_wrong_clock_keeps_the_uploaders_time() {
        for error in [HOUR, -HOUR] {
            let clock = &mut SteadyClock::new(at(0, error));
            round(clock, at(0, error), stamp(0, 0));
            assert!((1..500).all(|it| round(clock, at(it, error), stamp(it, 0)) == 0));
        }
    }

    #[test]
    fn a_wrong_start_ends_with_the_correction_of_the_wall_clock() {
        for error in [HOUR, -HOUR] {
            let clock = &mut SteadyClock::new(at(0, error));
            round(clock, at(0, error), stamp(-30, 0));
            assert_eq!(round(clock, at(5, 0), stamp(-30, 0)), 0);
        }
    }

    #[test]
    fn a_confirmed_clock_overrules_an_uploader_whose_time_has_jumped() {
        let clock = &mut SteadyClock::new(at(0, 0));
        assert!((0..3).all(|it| !clock.reconcile(at(it, 0), at(it, 0), stamp(it, 0)).is_better));
        let verdict = clock.reconcile(at(3, 0), at(3, 0), stamp(3, HOUR));
        assert_eq!((verdict.is_better, verdict.shift_ms), (true, 0));
    }

    #[test]
    fn drift_is_followed_at_once() {
        let clock = &mut SteadyClock::new(at(0, 0));
        let errors = [STEP_MS, 2 * STEP_MS, 3 * STEP_MS + 1];
        assert_eq!(
            errors.map(|it| round(clock, at(1, it), None)),
            [STEP_MS, 2 * STEP_MS, 2 * STEP_MS]
        );
    }

    #[test]
    fn the_settled_time_moves_only_with_a_clock_that_has_lasted_or_is_confirmed() {
        let (last, _) = stamp(0, 0).unwrap();
        let is_settled =
            |clock: &mut SteadyClock, at| clock.stamp(at, Some(last)).settled_ms != last.settled_ms;
        let clock = &mut SteadyClock::new(at(100, 0));
        round(clock, at(100, 0), stamp(0, 0));
        assert!(!is_settled(clock, at(219, 0)));
        assert!(is_settled(clock, at(220, 0)));

        round(clock, at(300, HOUR), None);
        assert!(clock.stamp(at(300, HOUR), None).disputed);
        assert_eq!(clock.reconcile(at(420, HOUR), at(420, HOUR), None).shift_ms, HOUR);
        assert!(!is_settled(clock, at(421, HOUR)));
        round(clock, at(422, HOUR), stamp(422, HOUR));
        assert!(is_settled(clock, at(422, HOUR)));
    }

    #[test]
    fn a_step_of_all_members_is_followed_but_not_that_of_one() {
        for (disputed, error) in [(true, HOUR), (false, 0)] {
            let clock = &mut SteadyClock::new(at(0, 0));
            let errors = [1, 61, 121].map(|seconds| {
                let (stamp, _) = stamp(seconds, 0).unwrap();
                round(clock, at(seconds, HOUR), Some((Stamp { disputed, ..stamp }, true)))
            });
            assert_eq!(errors, [0, 0, error]);
        }
    }

    #[test]
    fn a_return_to_a_time_that_had_not_lasted_is_held_like_any_step() {
        let clock = &mut SteadyClock::new(at(0, HOUR));
        let readings = [at(0, HOUR), at(5, 0), at(6, HOUR), at(7, 0), at(200, -10_000)];
        assert_eq!(readings.map(|it| round(clock, it, stamp(-30, 0))), [HOUR, 0, 0, 0, 0]);
    }
}

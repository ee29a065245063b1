//! `--since` and `--until`, and the time of each change.
//!
//! Invariant: a change that may or may not be in the period is not listed, and fails the command.

use std::cmp::Ordering;
use std::ops::RangeInclusive;

use cli::failure::{ERROR, Failure};
use cli::{Arguments, Flag, errln};
use client::Client;
use display::count;
use kv_cli::changes::SINCE;
use undo::times::{BACKUP_LIMITS, Span, Times, Window};

use crate::context::Context;

pub const UNTIL: Flag<String> =
    Flag::new("until", "list changes up to this time: RFC 3339, or a duration ago");

/// Where the times come from.
enum Clock {
    Members(Times),
    /// The window of the events that are printed next.
    Backup(Window),
}

impl Default for Clock {
    fn default() -> Self {
        Self::Members(Times::default())
    }
}

/// Selects changes by their time.
#[derive(Default)]
pub struct Period {
    pub span: Span,
    clock: Clock,
    /// The listed changes that have no time.
    undated: u64,
    /// The changes that may or may not be in the period.
    undecided: u64,
}

impl Period {
    /// Reads the flags.
    ///
    /// # Errors
    /// If a time is invalid, or the period is empty.
    pub fn parse(arguments: &Arguments) -> Result<Self, Failure> {
        Ok(Self { span: Span::parse(arguments, SINCE, UNTIL)?, ..Self::default() })
    }

    /// Whether a time is given.
    pub const fn is_limited(&self) -> bool {
        self.span.since_ms.is_some() || self.span.until_ms.is_some()
    }

    /// Fetches the members' times, and narrows the revisions `1..=newest` to those that can be in
    /// the period. The first of them may precede it.
    ///
    /// # Errors
    /// If a time is given, but no member keeps times.
    pub async fn ask_members(
        &mut self,
        context: &Context,
        client: &Client,
        newest: i64,
    ) -> Result<RangeInclusive<i64>, Failure> {
        let times = crate::times::fetch(context, client, &self.span.ends()).await;
        if times.is_empty() && self.is_limited() {
            let message = format!("cannot select changes by time: {}", times.why_unknown());
            return Err(Failure::new(ERROR, message));
        }

        let last = self
            .span
            .until_ms
            .and_then(|ms| times.revision_after(ms))
            .unwrap_or(newest)
            .min(newest);
        let first = self.span.since_ms.and_then(|ms| times.revision_before(ms.saturating_sub(1)));
        self.clock = Clock::Members(times);
        Ok(first.unwrap_or(1).min(last)..=last)
    }

    /// Dates the next events, which come from a backup.
    pub fn set_window(&mut self, window: Window) {
        self.clock = Clock::Backup(window);
    }

    /// The time of a revision, if it is known to about a second.
    pub fn time_ms(&self, revision: i64) -> Option<u64> {
        self.window(revision).time_ms()
    }

    /// Whether a change is in the period. Call it once for each change.
    pub fn admit(&mut self, revision: i64) -> bool {
        let window = self.window(revision);
        let place = self.span.place(window);
        let is_inside = place == Some(Ordering::Equal);
        self.undated += u64::from(is_inside && window.time_ms().is_none());
        self.undecided += u64::from(place.is_none());
        is_inside
    }

    /// When a revision was made. For a backup, it must be among the next events.
    pub fn window(&self, revision: i64) -> Window {
        match &self.clock {
            Clock::Members(times) => times.window(revision),
            Clock::Backup(window) => *window,
        }
    }

    /// Reports what the list lacks. It ended at the revision `last`, and `compact_revision` is 0
    /// unless a compaction has cut off its start.
    ///
    /// # Errors
    /// If changes of the period may be missing.
    pub fn finish(&self, compact_revision: i64, last: i64) -> Result<(), Failure> {
        let (why_unknown, elsewhere) = match &self.clock {
            Clock::Members(times) => {
                (times.why_unknown(), "to read a continuous backup, add --from=URL")
            }
            Clock::Backup(_) => (
                BACKUP_LIMITS.to_owned(),
                "`etcdutl snapshot list` shows the backup's timelines and ranges",
            ),
        };
        if self.undated > 0 {
            errln!("Changes without a known time ({}): {why_unknown}.", count(self.undated));
        }

        let is_cut =
            compact_revision > 0 && (self.span.since_ms.is_some() || compact_revision > last);
        let message = if self.undecided > 0 {
            let left_out = count(self.undecided);
            format!("left out changes that may be in the period ({left_out}): {why_unknown}")
        } else if is_cut {
            format!("the period may begin before the history, which is compacted; {elsewhere}")
        } else {
            return Ok(());
        };
        Err(Failure::new(ERROR, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a change between two seconds is listed from 100 s to 200 s, and the list is complete.
    fn outcome(after: u64, by: u64) -> (bool, bool) {
        let clock = Clock::Backup(Window { after_ms: after * 1000, by_ms: by * 1000 });
        let since_ms = Some(100_000);
        let until_ms = Some(200_999);
        let mut period = Period { span: Span { since_ms, until_ms }, clock, ..Period::default() };
        (period.admit(2), period.finish(0, 2).is_ok())
    }

    #[test]
    fn change_without_a_time_is_listed_only_if_it_is_surely_in_the_period() {
        for (after, by) in [(99, 100), (199, 200), (110, 190)] {
            assert_eq!(outcome(after, by), (true, true), "{after}");
        }
        for (after, by) in [(98, 99), (200, 201), (0, 99), (201, 300)] {
            assert_eq!(outcome(after, by), (false, true), "{after}");
        }
        for (after, by) in [(0, 150), (150, 250), (50, 250)] {
            assert_eq!(outcome(after, by), (false, false), "{after}");
        }
    }
}

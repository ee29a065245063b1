//! Turns times into revisions and back, with what the members have observed.
//!
//! Invariant: a time or a revision is returned only if one member's observations fix it to
//! `PRECISION_MS`. Those of different members are never combined, since their clocks may differ.

use std::cmp::Ordering;

use cli::failure::Failure;
use cli::{Arguments, Flag};
use kv_cli::changes::{Batch, time_of};
use proto::oxetcd::v1::RevisionTime;

/// The widest window that counts as a time. A member confirms its revision every second.
const PRECISION_MS: u64 = 2000;

/// Why a backup may not know a time.
pub const BACKUP_LIMITS: &str =
    "the backup has no times before its first snapshot, after a gap, or while its member lagged";

/// When a revision was made, in milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Window {
    /// It did not exist at this time.
    pub after_ms: u64,
    /// It existed at this time.
    pub by_ms: u64,
}

impl Window {
    const UNKNOWN: Self = Self { after_ms: 0, by_ms: u64::MAX };

    /// The revision's time, if the window is narrow enough.
    pub fn time_ms(self) -> Option<u64> {
        (self.width_ms() <= PRECISION_MS).then_some(self.by_ms)
    }

    const fn width_ms(self) -> u64 {
        self.by_ms.saturating_sub(self.after_ms)
    }
}

impl From<&Batch> for Window {
    fn from(batch: &Batch) -> Self {
        Self { after_ms: batch.after_ms, by_ms: batch.by_ms }
    }
}

/// A period that the user has given, in milliseconds since 1970. Both ends are included.
#[derive(Clone, Copy, Default)]
pub struct Span {
    /// The start of a second.
    pub since_ms: Option<u64>,
    /// The last millisecond of a second.
    pub until_ms: Option<u64>,
}

impl Span {
    /// Reads two flags.
    ///
    /// # Errors
    /// If a time is invalid, or the period is empty.
    pub fn parse(
        arguments: &Arguments,
        since: Flag<String>,
        until: Flag<String>,
    ) -> Result<Self, Failure> {
        let time = |flag| arguments.changed(flag).then(|| time_of(arguments, flag)).transpose();
        // Times are shown in whole seconds, and a change is included by the time that it shows.
        let since_ms = time(since)?.map(|ms| ms / 1000 * 1000);
        let until_ms = time(until)?.map(|ms| ms / 1000 * 1000 + 999);
        if since_ms.zip(until_ms).is_some_and(|(since, until)| since > until) {
            let problem = format!("--{} is later than --{}", since.name(), until.name());
            return Err(Failure::arguments(problem));
        }
        Ok(Self { since_ms, until_ms })
    }

    /// The times that are given.
    pub fn ends(self) -> Vec<u64> {
        self.since_ms.into_iter().chain(self.until_ms).collect()
    }

    /// Whether a revision was made before, in or after the period; `None` if that is unknown.
    pub fn place(self, window: Window) -> Option<Ordering> {
        let since_ms = self.since_ms.unwrap_or(0);
        let until_ms = self.until_ms.unwrap_or(u64::MAX);
        match window.time_ms() {
            _ if window.by_ms < since_ms => Some(Ordering::Less),
            Some(time_ms) if time_ms <= until_ms => Some(Ordering::Equal),
            Some(_) => Some(Ordering::Greater),
            None if since_ms <= window.after_ms && window.by_ms <= until_ms => {
                Some(Ordering::Equal)
            }
            None => (until_ms <= window.after_ms).then_some(Ordering::Greater),
        }
    }
}

/// The observations of the members that have any.
#[derive(Default)]
pub struct Times {
    members: Vec<Vec<RevisionTime>>,
    /// Why the first member that failed has none.
    refusal: Option<String>,
}

impl Times {
    /// Adds a member's observations, or why it has none.
    pub fn add(&mut self, observations: Result<Vec<RevisionTime>, String>) {
        match observations {
            Ok(observations) => self.members.push(observations),
            Err(refusal) => drop(self.refusal.get_or_insert(refusal)),
        }
    }

    /// The members' time when they responded, for which each makes its last observation.
    pub fn now_ms(&self) -> Option<u64> {
        self.members.iter().filter_map(|it| Some(it.last()?.reached_unix_ms)).max()
    }

    /// Whether no member has returned any time.
    pub const fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Why a time is unknown, and where else to find it.
    pub fn why_unknown(&self) -> String {
        let cause = match &self.refusal {
            Some(refusal) if self.is_empty() => refusal,
            _ => {
                "a member knows only its last hours of writes, and none from before its start or a \
                 step of its clock, or while it lagged or had no leader"
            }
        };
        format!("{cause}. To read a continuous backup instead, add --from=URL")
    }

    /// The narrowest window of a revision; of several precise ones, the first member's.
    pub fn window(&self, revision: i64) -> Window {
        let windows = self.members.iter().map(|times| {
            let (lower, others) =
                times.split_at(times.partition_point(|it| it.revision < revision));
            Window {
                after_ms: lower.last().map_or(0, |it| it.current_unix_ms),
                by_ms: others.first().map_or(u64::MAX, |it| it.reached_unix_ms),
            }
        });
        windows.min_by_key(|it| it.width_ms().max(PRECISION_MS)).unwrap_or(Window::UNKNOWN)
    }

    /// The cluster's revision at a time, or up to `PRECISION_MS` before it. Never a later one.
    pub fn revision_at(&self, time_ms: u64) -> Option<i64> {
        let is_recent = |it: &&RevisionTime| time_ms <= it.current_unix_ms + PRECISION_MS;
        self.reached_by(time_ms).find(is_recent).map(|it| it.revision)
    }

    /// A revision that existed at a time, by the clock of each member that knows one.
    pub fn revision_before(&self, time_ms: u64) -> Option<i64> {
        self.reached_by(time_ms).map(|it| it.revision).min()
    }

    /// A revision that the cluster had not passed at a time, likewise.
    pub fn revision_after(&self, time_ms: u64) -> Option<i64> {
        let members = self.members.iter();
        let later =
            members.filter_map(|times| times.iter().find(|it| it.current_unix_ms >= time_ms));
        later.map(|it| it.revision).max()
    }

    /// The last observation of each member by a time.
    fn reached_by(&self, time_ms: u64) -> impl Iterator<Item = &RevisionTime> {
        let members = self.members.iter();
        members.filter_map(move |times| times.iter().rfind(|it| it.reached_unix_ms <= time_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each observation is a revision, and the seconds at which it was reached and was current.
    fn times(members: &[&[(i64, u64, u64)]]) -> Times {
        let time = |&(revision, reached, current): &(i64, u64, u64)| RevisionTime {
            revision,
            reached_unix_ms: reached * 1000,
            current_unix_ms: current * 1000,
        };
        let members = members.iter().map(|member| member.iter().map(time).collect()).collect();
        Times { members, refusal: None }
    }

    /// Started at 100 s, and lagged from 120 s to 150 s.
    const LAGGED: &[(i64, u64, u64)] = &[(5, 100, 110), (7, 111, 120), (9, 150, 160)];

    #[test]
    fn revision_has_no_time_before_the_start_or_during_lag() {
        let times = times(&[LAGGED]);
        let found = [5, 6, 7, 8, 9, 10].map(|revision| times.window(revision).time_ms());
        assert_eq!(found, [None, Some(111_000), Some(111_000), None, None, None]);
    }

    #[test]
    fn time_has_no_revision_before_the_start_during_lag_or_in_the_future() {
        let times = times(&[LAGGED]);
        let found = [99, 105, 111, 121, 130, 149, 155, 170].map(|it| times.revision_at(it * 1000));
        assert_eq!(found, [None, Some(5), Some(7), Some(7), None, None, Some(9), None]);
    }

    #[test]
    fn another_member_fills_a_gap() {
        let times = times(&[LAGGED, &[(7, 112, 130), (8, 131, 140), (9, 141, 160)]]);
        assert_eq!(times.revision_at(135_000), Some(8));
        assert_eq!([7, 8].map(|it| times.window(it).time_ms()), [Some(111_000), Some(131_000)]);
        let bounds = (times.revision_before(135_000), times.revision_after(135_000));
        assert_eq!(bounds, (Some(7), Some(9)));
    }
}

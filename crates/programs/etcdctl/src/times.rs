//! Turns times into revisions and back, with what the members have observed.
//!
//! Invariant: a time or a revision is returned only if one member's observations fix it to
//! [`PRECISION_MS`]. Those of different members are never combined, since their clocks may differ.

use cli::Flag;
use cli::failure::{ERROR, Failure};
use client::{Client, Safety};
use display::utc_time;
use futures_util::future::join_all;
use kv_cli::changes::time_of;
use proto::oxetcd::v1::{RevisionTime, RevisionTimesRequest, RevisionTimesResponse};

use crate::context::Context;
use crate::members;

/// The widest window that counts as a time. A member confirms its revision every second.
const PRECISION_MS: u64 = 2000;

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

/// The observations of the members that have any.
#[derive(Default)]
pub struct Times {
    members: Vec<Vec<RevisionTime>>,
    /// Why the first member that failed has none.
    refusal: Option<String>,
}

impl Times {
    /// Queries the client's member. If that does not know one of the `needed` times, queries all.
    pub async fn fetch(context: &Context, client: &Client, needed: &[u64]) -> Self {
        let mut times = Self::default();
        times.add(context.timed(client.send(Safety::Read, &RevisionTimesRequest {})).await);
        if needed.iter().all(|time_ms| times.revision_at(*time_ms).is_some()) {
            return times;
        }

        // Without the other members, as behind a proxy, the caller reports what stays unknown.
        let Ok(dialer) = context.dialer(context.globals.endpoints.clone()) else { return times };
        let members = Box::pin(members::discover(context, &dialer)).await.unwrap_or_default();
        let links = members.iter().filter_map(|member| member.link.as_ref().ok());
        for response in join_all(links.map(|it| it.client.revision_times(&it.endpoint))).await {
            times.add(response);
        }
        times
    }

    fn add(&mut self, response: Result<RevisionTimesResponse, client::Error>) {
        let refusal = match response {
            Ok(response) if !response.times.is_empty() => return self.members.push(response.times),
            Ok(_) => "the member is out of service".to_owned(),
            Err(error) if error.is_unimplemented() => {
                "Go etcd, and oxetcd up to 0.7.0, keep no times".to_owned()
            }
            Err(error) => members::describe(&error),
        };
        self.refusal.get_or_insert(refusal);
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

    /// The cluster's revision at a time, or up to [`PRECISION_MS`] before it. Never a later one.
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

/// The cluster's revision at the time that `flag` names, by asking the members.
///
/// # Errors
/// If the time is invalid, or no member knows the revision.
pub async fn revision_at(
    context: &Context,
    client: &Client,
    flag: Flag<String>,
) -> Result<i64, Failure> {
    let time_ms = time_of(&context.arguments, flag)?;
    let times = Times::fetch(context, client, &[time_ms]).await;
    if let Some(revision) = times.revision_at(time_ms) {
        return Ok(revision);
    }

    let time = utc_time(time_ms);
    // A member's last observation is made for its response.
    let now_ms = times.members.iter().filter_map(|it| Some(it.last()?.reached_unix_ms)).max();
    let message = match now_ms.filter(|now_ms| *now_ms < time_ms) {
        Some(now_ms) => {
            format!("{time} is in the future; the members' time is {}", utc_time(now_ms))
        }
        None => format!("no member knows the revision at {time}: {}", times.why_unknown()),
    };
    Err(Failure::new(ERROR, message))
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

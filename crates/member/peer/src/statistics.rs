//! Statistics of append messages, for the v2 API's `/v2/stats`. They are collected only after
//! [`Transport::statistics`](crate::Transport::statistics) has been called.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use env::Monotonic;
use types::{MemberId, locked};

/// The number of recent messages that a rate is computed from.
const WINDOW_MESSAGES: usize = 200;
/// After this long without a message there is no rate, and a new window starts.
const IDLE: Duration = Duration::from_secs(1);

/// The append messages that a member has sent and received.
#[derive(Default)]
pub struct Statistics(Mutex<State>);

#[derive(Default)]
struct State {
    sent: Window,
    received: Window,
    followers: BTreeMap<MemberId, FollowerStatistics>,
}

#[derive(Default)]
struct Window {
    count: u64,
    /// The time and size in bytes of the most recent messages.
    recent: VecDeque<(Monotonic, usize)>,
}

/// The append messages of one direction.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Appends {
    /// Their total number.
    pub count: u64,
    /// `None` if there has been no recent traffic.
    pub rate: Option<Rate>,
}

/// A recent rate.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Rate {
    /// Messages per second.
    pub messages: f64,
    /// Bytes per second.
    pub bytes: f64,
}

/// The append messages to one follower. As in Go, a latency is the time to encode a message for a
/// stream or to post it, not a round trip.
#[derive(Clone, Copy, PartialEq, Default, Debug)]
pub struct FollowerStatistics {
    /// The number of messages that were sent.
    pub successes: u64,
    /// The number of messages that could not be posted.
    pub failures: u64,
    /// The latency of the last message.
    pub latest: Duration,
    /// The lowest latency; zero before the first message.
    pub minimum: Duration,
    /// The highest latency.
    pub maximum: Duration,
    seconds: f64,
    squared_seconds: f64,
}

impl FollowerStatistics {
    /// The mean latency.
    #[must_use]
    pub fn mean(&self) -> Duration {
        Duration::from_secs_f64(self.per_message(self.seconds))
    }

    /// The standard deviation of the latency.
    #[must_use]
    pub fn standard_deviation(&self) -> Duration {
        let mean = self.per_message(self.seconds);
        let variance = self.per_message(self.squared_seconds) - mean * mean;
        Duration::from_secs_f64(variance.max(0.0).sqrt())
    }

    fn per_message(&self, sum: f64) -> f64 {
        sum / self.successes.max(1) as f64
    }
}

impl Window {
    fn is_idle(&self, now: Monotonic) -> bool {
        self.recent.back().is_none_or(|(last, _)| now.since(*last) > IDLE)
    }

    fn record(&mut self, now: Monotonic, bytes: usize) {
        if self.is_idle(now) {
            self.recent.clear();
        } else if self.recent.len() == WINDOW_MESSAGES {
            self.recent.pop_front();
        }
        self.recent.push_back((now, bytes));
        self.count += 1;
    }

    fn rate(&self, now: Monotonic) -> Option<Rate> {
        let (first, _) = self.recent.front()?;
        let (last, _) = self.recent.back()?;
        let period = last.since(*first);
        if period.is_zero() || self.is_idle(now) {
            return None;
        }

        let seconds = period.as_secs_f64();
        let bytes: usize = self.recent.iter().map(|(_, bytes)| bytes).sum();
        Some(Rate { messages: self.recent.len() as f64 / seconds, bytes: bytes as f64 / seconds })
    }

    fn appends(&self, now: Monotonic) -> Appends {
        Appends { count: self.count, rate: self.rate(now) }
    }
}

impl Statistics {
    /// The messages to followers.
    #[must_use]
    pub fn sent(&self, now: Monotonic) -> Appends {
        self.state().sent.appends(now)
    }

    /// The messages from leaders.
    #[must_use]
    pub fn received(&self, now: Monotonic) -> Appends {
        self.state().received.appends(now)
    }

    /// The messages to one follower.
    #[must_use]
    pub fn follower(&self, id: MemberId) -> FollowerStatistics {
        self.state().followers.get(&id).copied().unwrap_or_default()
    }

    pub(crate) fn record_received(&self, now: Monotonic, bytes: usize) {
        self.state().received.record(now, bytes);
    }

    pub(crate) fn record_sent(&self, to: MemberId, began: Monotonic, now: Monotonic, bytes: usize) {
        let mut state = self.state();
        let latency = now.since(began);
        state.sent.record(now, bytes);

        let follower = state.followers.entry(to).or_default();
        let is_first = follower.successes == 0;
        follower.minimum = if is_first { latency } else { follower.minimum.min(latency) };
        follower.maximum = follower.maximum.max(latency);
        follower.latest = latency;
        follower.successes += 1;
        follower.seconds += latency.as_secs_f64();
        follower.squared_seconds += latency.as_secs_f64().powi(2);
    }

    pub(crate) fn record_failure(&self, to: MemberId) {
        self.state().followers.entry(to).or_default().failures += 1;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        locked(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_accumulate_and_rates_expire() {
        let statistics = Statistics::default();
        let follower = MemberId(2);
        let at = |millis: u64| Monotonic(millis * 1_000_000);
        statistics.record_sent(follower, at(0), at(250), 100);
        statistics.record_sent(follower, at(0), at(750), 200);
        let rate = Some(Rate { messages: 4.0, bytes: 600.0 });
        assert_eq!(statistics.sent(at(800)), Appends { count: 2, rate });
        assert_eq!(statistics.sent(at(1800)), Appends { count: 2, rate: None });
        let follower = statistics.follower(follower);
        let latencies =
            [follower.minimum, follower.mean(), follower.maximum, follower.standard_deviation()];
        assert_eq!(latencies.map(|latency| latency.as_millis()), [250, 500, 750, 250]);
    }
}

//! How long the member's threads waited for a CPU in the last five minutes. The program around the
//! member reads the kernel's counters. If they are missing, nothing here names the CPU.

use std::collections::VecDeque;
use std::time::Duration;

use env::Monotonic;
use proto::oxetcd::v1::CpuWaits;

use crate::timeline::Period;

const RETENTION: Duration = Duration::from_mins(5);
/// Covers the last probe of each peer.
const RECENT: Duration = Duration::from_secs(10);
/// A smaller share of the time is normal on a busy host.
const NOTABLE_PERCENT: u64 = 20;
/// The time that one major page fault can explain, in nanoseconds.
const FAULT_NANOS: u64 = 5_000_000;

/// A counter of the kernel. Those of threads have the nanoseconds in which the thread was runnable,
/// but did not run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Counter {
    Raft,
    Wal,
    Apply,
    Peer,
    /// One client thread, which stands for all.
    Client,
    Commit,
    Watch,
    /// The nanoseconds in which the cgroup was throttled.
    Throttled,
    /// The process's page faults that needed a disk.
    Faults,
}

/// The names of the counters of threads. Requests wait for those up to the client thread.
pub const THREADS: [&str; 7] = ["raft", "wal", "apply", "peer", "client", "commit", "watch"];

/// The value of each [`Counter`]; `None` if it is unknown.
pub type CpuSample = [Option<u64>; Counter::Faults as usize + 1];

/// How the counters grew between two samples. One that was reset is unknown.
#[derive(Default)]
pub(crate) struct Growth {
    nanos: u64,
    counters: CpuSample,
}

impl Growth {
    pub(crate) fn of(&self, counter: Counter) -> u64 {
        self.counters[counter as usize].unwrap_or(0)
    }

    /// The name and the wait of the thread that held up requests most.
    fn longest(&self) -> (&'static str, u64) {
        let waits = self.counters[..=Counter::Client as usize].iter().map(|it| it.unwrap_or(0));
        THREADS.into_iter().zip(waits).max_by_key(|(_, waited)| *waited).unwrap_or_default()
    }

    /// What explains half of a pause of `nanos`. Throttling comes first, since it counts as a wait.
    pub(crate) fn reason_of_pause(&self, nanos: u64) -> &'static str {
        match nanos / 2 {
            half if self.of(Counter::Throttled) >= half => "throttled",
            half if self.of(Counter::Raft).max(self.of(Counter::Peer)) >= half => "no CPU",
            half if self.of(Counter::Faults) > half / FAULT_NANOS => "paging",
            _ => self.counters[Counter::Raft as usize].map_or("", |_| "process or host stopped"),
        }
    }
}

/// The samples with their times, oldest first.
#[derive(Default)]
pub struct CpuSamples(VecDeque<(Monotonic, CpuSample)>);

impl CpuSamples {
    pub(crate) fn add(&mut self, now: Monotonic, sample: CpuSample) {
        self.0.retain(|(time, _)| now.since(*time) <= RETENTION);
        self.0.push_back((now, sample));
    }

    /// The newest sample and its time.
    pub fn last(&self) -> (Monotonic, CpuSample) {
        self.0.back().copied().unwrap_or_default()
    }

    /// The growth between the samples around `period`. The last two stand for the time after them.
    pub(crate) fn around(&self, period: Period) -> Growth {
        let Some(last) = self.0.len().checked_sub(1) else { return Growth::default() };
        let after = self.0.partition_point(|(time, _)| *time < period.end).min(last);
        let inside = self.0.partition_point(|(time, _)| *time <= period.start).min(after);
        let [(start, old), (end, new)] = [inside.saturating_sub(1), after].map(|at| self.0[at]);
        let counters =
            std::array::from_fn(|at| new[at]?.checked_sub(old[at].filter(|_| start < end)?));
        Growth { nanos: end.0 - start.0, counters }
    }

    /// A notable lack of CPU time around `period`, as a sentence.
    pub fn shortage(&self, period: Period) -> Option<String> {
        let growth = self.around(period);
        let (thread, waited) = growth.longest();
        // The kernel adds up the throttling of all CPUs, and counts a wait only when it ends.
        let percent = |part: u64| (part.saturating_mul(100) / growth.nanos.max(1)).min(100);
        match (percent(growth.of(Counter::Throttled)), percent(waited)) {
            (share @ NOTABLE_PERCENT.., _) => Some(format!("throttled {share}% of the time")),
            (_, ..NOTABLE_PERCENT) => None,
            (_, share) => {
                Some(format!("the {thread} thread waited {share}% of the time for a CPU"))
            }
        }
    }

    pub(crate) fn report(&self, now: Monotonic, last_slow: Option<Monotonic>) -> CpuWaits {
        let growth = self.around(Period::before(now, RETENTION));
        let (thread, waited_nanos) = growth.longest();
        CpuWaits {
            window_nanos: growth.nanos,
            thread: thread.to_owned(),
            waited_nanos,
            throttled_nanos: growth.of(Counter::Throttled),
            wal_waited_nanos: growth.of(Counter::Wal),
            recent_peer_waited_nanos: self.around(Period::before(now, RECENT)).of(Counter::Peer),
            has_slow_requests: last_slow.is_some_and(|time| now.since(time) < RETENTION),
        }
    }
}

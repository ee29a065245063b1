//! The member's latest stalls: periods in which one of its parts held up others.
//!
//! A part reports when its work begins and finishes. Short work costs a few atomic operations.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use env::Monotonic;
use proto::oxetcd::v1::{self, stall::Kind};
use types::locked;

use crate::cpu::{Counter, CpuSample, CpuSamples, THREADS};
use crate::timeline::Period;

const STALLS_MAX: usize = 256;
/// The shortest stall is half of a slow call, within these bounds. Timers are late by less.
const THRESHOLD_MIN: Duration = Duration::from_millis(5);
const THRESHOLD_MAX: Duration = Duration::from_millis(50);
/// Syncs that follow each other this closely are one stall, up to a length that samples can judge.
const MERGED_GAP_MAX: Duration = Duration::from_millis(5);
const MERGED_MAX: Duration = Duration::from_secs(10);

/// The name of each kind, in the order of their numbers. An earlier kind can cause a later one.
pub const STALL_KINDS: [&str; 5] = ["pause", "election", "entry", "database", "sync"];

/// A stall, on the member's monotonic clock.
#[derive(Clone)]
pub(crate) struct Stall {
    pub(crate) period: Period,
    /// Without its times.
    pub(crate) facts: v1::Stall,
    /// A CPU sample covers its end, so its facts are final.
    pub(crate) is_settled: bool,
}

impl Stall {
    /// Adds what the CPU samples show. A starved thread looks like a slow disk or a large entry.
    fn judge(&mut self, cpu: &CpuSamples) {
        let growth = cpu.around(self.period);
        let nanos = self.period.nanos();
        self.is_settled = self.period.end <= cpu.last().0 && !self.facts.running;
        match self.facts.kind() {
            Kind::Pause if self.is_settled => {
                self.facts.detail = growth.reason_of_pause(nanos).into()
            }
            Kind::Sync => self.facts.lacked_cpu = growth.of(Counter::Wal) > nanos / 2,
            Kind::Entry => self.facts.lacked_cpu = growth.of(Counter::Apply) > nanos / 2,
            _ => {}
        }
    }
}

/// What a member remembers.
#[derive(Default)]
pub struct Recent {
    /// Oldest first.
    pub(crate) stalls: VecDeque<Stall>,
    /// No stall after this time was dropped.
    pub(crate) complete_since: Monotonic,
    /// The time of all finished stalls, in the order of [`STALL_KINDS`].
    pub totals: [Duration; STALL_KINDS.len()],
    /// Those of the last five minutes.
    pub cpu: CpuSamples,
}

/// The stalls of one member, and the CPU samples that explain them.
#[derive(Default)]
pub struct Stalls {
    pub(crate) slow_call: Duration,
    /// When the current work of each kind began, plus one; zero if there is none.
    running: [AtomicU64; STALL_KINDS.len()],
    /// The kernel's ID of each of the [`THREADS`] that has registered.
    pub thread_ids: [OnceLock<u32>; THREADS.len()],
    recent: Mutex<Recent>,
}

impl Stalls {
    /// Locks what the member remembers.
    pub fn recent(&self) -> MutexGuard<'_, Recent> {
        locked(&self.recent)
    }

    /// The length from which work counts as a stall.
    pub fn threshold(&self) -> Duration {
        (self.slow_call / 2).clamp(THRESHOLD_MIN, THRESHOLD_MAX)
    }

    /// Records the start of work, which may be in the future. Its victims can time out before it ends.
    pub fn begin(&self, kind: Kind, start: Monotonic) {
        self.running[kind as usize].store(start.0 + 1, Ordering::Release);
    }

    /// When the current work of this kind began.
    pub fn began(&self, kind: Kind) -> Option<Monotonic> {
        self.running[kind as usize].load(Ordering::Acquire).checked_sub(1).map(Monotonic)
    }

    /// Ends the current work without recording it.
    pub fn cancel(&self, kind: Kind) {
        self.running[kind as usize].store(0, Ordering::Release);
    }

    /// Ends the current work, and records it if it was long. A short election is recorded too,
    /// because a request that spans it did not wait for the new leader alone.
    pub fn finish(&self, kind: Kind, end: Monotonic, describe: impl FnOnce(&mut v1::Stall)) {
        let Some(start) = self.began(kind) else { return };
        if end.since(start) >= self.threshold() || kind == Kind::Election {
            let mut facts = v1::Stall { kind: kind.into(), ..v1::Stall::default() };
            describe(&mut facts);
            self.add(Period { start, end }, facts);
        }
        self.cancel(kind);
    }

    /// Records a finished stall.
    #[cold]
    pub fn add(&self, mut period: Period, mut facts: v1::Stall) {
        let kind = facts.kind();
        let mut recent = self.recent();
        recent.totals[kind as usize] += period.end.since(period.start);
        let continues = |it: &Stall| {
            kind == Kind::Sync
                && it.facts.kind() == kind
                && period.start.since(it.period.end) <= MERGED_GAP_MAX
                && period.end.since(it.period.start) <= MERGED_MAX
        };
        let earlier = recent.stalls.iter().rposition(continues);
        if let Some(earlier) = earlier.and_then(|at| recent.stalls.remove(at)) {
            period.start = earlier.period.start;
            facts.bytes += earlier.facts.bytes;
        }

        if recent.stalls.len() == STALLS_MAX
            && let Some(dropped) = recent.stalls.pop_front()
        {
            recent.complete_since = recent.complete_since.max(dropped.period.end);
        }
        recent.stalls.push_back(Stall { period, facts, is_settled: false });
    }

    /// The stalls that end after `since`, oldest first and with those that still run.
    pub(crate) fn since(&self, since: Monotonic, now: Monotonic) -> Vec<Stall> {
        // Read before the ring, so that work which finishes meanwhile is not missed.
        let kinds = [Kind::Pause, Kind::Election, Kind::Entry, Kind::Database, Kind::Sync];
        let running = Vec::from_iter(kinds.into_iter().filter_map(|kind| {
            let start = self.began(kind).filter(|it| now.since(*it) >= self.threshold())?;
            let facts = v1::Stall { kind: kind.into(), running: true, ..v1::Stall::default() };
            Some(Stall { period: Period { start, end: now }, facts, is_settled: false })
        }));

        let recent = self.recent();
        let finished = recent.stalls.iter().filter(|it| it.period.end > since);
        let mut stalls = Vec::from_iter(finished.cloned().chain(running));
        stalls.iter_mut().filter(|it| !it.is_settled).for_each(|it| it.judge(&recent.cpu));
        drop(recent);

        // Work that a pause has interrupted only seems long.
        let pauses = stalls.iter().filter(|it| it.facts.kind() == Kind::Pause);
        let pauses = Vec::from_iter(pauses.map(|it| it.period));
        stalls.retain(|stall| {
            matches!(stall.facts.kind(), Kind::Pause | Kind::Election)
                || !pauses.iter().any(|pause| pause.covers_half_of(stall.period))
        });
        stalls
    }

    /// Lets the sampler find the calling thread.
    pub fn register(&self, thread: Counter) {
        let stat = env::os::read_kernel_file("/proc/thread-self/stat").unwrap_or_default();
        if let Some(Ok(id)) = stat.split(' ').next().map(str::parse) {
            self.thread_ids[thread as usize].get_or_init(|| id);
        }
    }

    /// Adds a sample. Returns the length and the reason of each pause that it settles,
    /// if that was longer than a slow call.
    pub fn add_sample(&self, now: Monotonic, sample: CpuSample) -> Vec<(Duration, String)> {
        let Recent { stalls, cpu, .. } = &mut *self.recent();
        cpu.add(now, sample);

        let mut pauses = Vec::new();
        for stall in stalls.iter_mut().filter(|it| !it.is_settled) {
            stall.judge(cpu);
            let took = stall.period.end.since(stall.period.start);
            if stall.is_settled && stall.facts.kind() == Kind::Pause && took > self.slow_call {
                pauses.push((took, stall.facts.detail.clone()));
            }
        }
        pauses
    }
}

#[cfg(test)]
#[path = "stalls_test.rs"]
mod tests;

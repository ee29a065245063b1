//! Runs many seeds and aggregates their results.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use env::coverage::POINTS;

use crate::events::EVENTS;
use crate::plan::Plan;
use crate::run::{Counts, Outcome, run};
use crate::trace::Lines;

/// The number of trace lines kept for a failed seed.
const LINES: usize = 60;

/// The aggregated results of a range of seeds.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// The number of seeds run.
    pub seeds: u64,
    /// Total virtual time.
    pub time: Duration,
    /// Elapsed real time.
    pub took: Duration,
    /// For clusters with three initial members: total virtual time, and total real time of the
    /// threads that ran them.
    pub of_three: (Duration, Duration),
    /// The highest peak memory use of any seed, in bytes.
    pub peak_memory: u64,
    /// A hash of all traces, independent of their completion order.
    pub hash: u64,
    /// The summed counters, by name.
    pub counts: BTreeMap<&'static str, u64>,
    /// For each coverage point, the number of seeds that reached it.
    pub coverage: BTreeMap<&'static str, u64>,
    /// The outcomes of the failed seeds.
    pub failed: Vec<Outcome>,
}

impl Summary {
    /// Runs the seeds on `jobs` threads.
    #[must_use]
    pub fn of(seeds: Range<u64>, jobs: usize) -> Self {
        let (start, next) = (Instant::now(), AtomicU64::new(seeds.start));
        let summary = Mutex::new(Self::default());
        std::thread::scope(|scope| {
            for _ in 0..jobs {
                scope.spawn(|| {
                    loop {
                        let seed = next.fetch_add(1, Ordering::Relaxed);
                        if seed >= seeds.end {
                            return;
                        }
                        let (plan, begin) = (Plan::of(seed), Instant::now());
                        let outcome = run(&plan, Lines::Last(LINES));
                        let mut summary = summary.lock().unwrap_or_else(PoisonError::into_inner);
                        if plan.members == 3 {
                            summary.of_three.0 += outcome.time;
                            summary.of_three.1 += begin.elapsed();
                        }
                        summary.add(outcome);
                    }
                });
            }
        });
        let summary = summary.into_inner().unwrap_or_else(PoisonError::into_inner);
        Self { took: start.elapsed(), ..summary }
    }

    fn add(&mut self, outcome: Outcome) {
        for violation in &outcome.violations {
            eprintln!("seed {}: {violation}", outcome.seed);
        }
        self.seeds += 1;
        self.hash = self.hash.wrapping_add(outcome.hash);
        self.time += outcome.time;
        self.peak_memory = self.peak_memory.max(outcome.peak_memory);
        for (name, count) in outcome.counts.named() {
            *self.counts.entry(name).or_default() += count;
        }
        for (name, count) in outcome.counts.coverage() {
            *self.coverage.entry(name).or_default() += u64::from(count > 0);
        }
        if !outcome.violations.is_empty() {
            self.failed.push(outcome);
        }
    }

    /// The counter with this name, or 0.
    #[must_use]
    pub fn count(&self, name: &str) -> u64 {
        self.counts.get(name).copied().unwrap_or_default()
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for outcome in &self.failed {
            writeln!(f, "{outcome}")?;
        }
        let (hours, took) = (self.time.as_secs_f64() / 3600.0, self.took.as_secs_f64());
        let speed = self.time.as_secs_f64() / took.max(f64::MIN_POSITIVE);
        writeln!(
            f,
            "{} seeds, {} failed; {hours:.3} virtual hours in {took:.1} s, {speed:.0} times \
             real time; peak memory {} MiB; traces {:016x}",
            self.seeds,
            self.failed.len(),
            self.peak_memory >> 20,
            self.hash
        )?;
        let (time, took) = self.of_three;
        if !took.is_zero() {
            let speed = time.as_secs_f64() / took.as_secs_f64();
            writeln!(f, "{speed:.0} times real time on one core with three members")?;
        }
        self.counts.iter().try_for_each(|(name, count)| writeln!(f, "{count:>12} {name}"))?;
        let mut coverage = self.coverage.iter();
        coverage.try_for_each(|(name, seeds)| writeln!(f, "{seeds:>6} seeds reached {name}"))
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.lines {
            writeln!(f, "{line}")?;
        }
        for violation in &self.violations {
            writeln!(f, "VIOLATION: {violation}")?;
        }
        let (hash, peak_memory) = (self.hash, self.peak_memory >> 20);
        write!(f, "seed {}, {:?}, trace {hash:016x}, peak {peak_memory} MiB", self.seed, self.time)
    }
}

impl Counts {
    /// How often each coverage point was reached. Empty unless the build counts them.
    pub fn coverage(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let all = POINTS.into_iter().zip(self.coverage);
        all.filter(|_| env::coverage::ARE_COUNTED)
    }

    /// All counters with their names.
    #[must_use]
    pub fn named(&self) -> Vec<(&'static str, u64)> {
        let Self { exits, traffic, compared, checked, tally, .. } = self;
        let mut all = vec![
            ("steps", self.steps),
            ("calls completed", self.completed),
            ("responses lost", self.lost_responses),
            ("logins", self.logins),
            ("requested: auth change", self.auth_changes),
            ("operations checked", checked.operations),
            ("watch events checked", checked.events),
            ("watches checked", checked.watches),
            ("revisions checked", checked.revisions),
            ("lease expiries checked", checked.expiries),
            ("reads: streamed", tally.ranges_streamed),
            ("reads: transactions", tally.read_txns),
            ("leases: keys moved", tally.keys_moved),
            ("leases: keys detached", tally.keys_freed),
            ("compaction: rounds won", tally.rounds_won),
            ("compaction: rounds lost", tally.rounds_lost),
            ("calls denied", tally.calls_denied),
            ("compared: key permissions", tally.permissions_checked),
            ("alarm: disarmed", tally.alarms_disarmed),
            ("alarm: calls while active", tally.calls_under_alarm),
            ("watches: streams refused", tally.streams_refused),
            ("watches: streams aborted", tally.streams_aborted),
            ("watches: denied", tally.watches_denied),
            ("watches: lost their permission", tally.watches_revoked),
            ("watches: resumed after a pause", tally.watches_resumed),
            ("quotas: refused for keys", tally.key_refusals),
            ("quotas: refused for history", tally.history_refusals),
            ("compared: audit lines", tally.audit_lines_checked),
            ("crashes: killed", exits.kills),
            ("crashes: power cut", exits.power_cuts),
            ("crashes: in start-up", exits.in_start),
            ("crashes: disk failed", exits.failures),
            ("stops", exits.stops),
            ("messages sent", traffic.sent),
            ("messages dropped", traffic.dropped),
            ("messages over a cut", traffic.cut),
            ("messages duplicated", traffic.duplicated),
            ("messages reordered", traffic.reordered),
            ("messages delayed", traffic.delayed),
            ("snapshots sent", traffic.snapshots),
            ("snapshots interrupted", traffic.interrupted),
            ("repair: database copies requested", traffic.copies),
            ("repair: entries requested", traffic.entries),
            ("compared: states at an index", compared.states),
            ("compared: changes at a revision", compared.revisions),
            ("compared: whole stores", compared.hashes),
            ("compared: acknowledged writes", compared.writes),
            ("compared: loaded index files", compared.index_files),
            ("terms with a leader", compared.terms),
            ("outcomes unknown", checked.unknown),
            ("outcomes unknown, found applied", checked.unknown_applied),
            ("compared: lease permissions", tally.lease_permissions_checked),
        ];
        all.extend(self.named_faults());
        all.extend(EVENTS.iter().copied().zip(self.events));
        all
    }

    fn named_faults(&self) -> Vec<(&'static str, u64)> {
        let injected = &self.injected;
        vec![
            ("faults: all lose power", injected.power_all),
            ("faults: pause", injected.stalls),
            ("faults: cut", injected.cuts),
            ("faults: bad network", injected.bad_networks),
            ("faults: slow disk", injected.slow_disks),
            ("faults: disk error", injected.disk_errors),
            ("faults: full disk", injected.full_disks),
            ("faults: partial write", injected.half_writes),
            ("faults: unreadable disk", injected.read_errors),
            ("faults: wall clock jump", injected.jumps),
            ("faults: clock drift", injected.drifts),
            ("faults: loss of all data", injected.wipes),
            ("faults: rollback", injected.rollbacks),
            ("faults: corrupted file", injected.corruptions),
            ("requested: defragmentation", injected.defragmentations),
            ("requested: leadership transfer", injected.moves),
            ("faults: leader killed", injected.leader_kills),
            ("faults: leader muted", injected.muted_leaders),
            ("faults: leader frozen", injected.frozen_leaders),
            ("faults: dials refused", injected.refused_dials),
            ("requested: membership change", injected.changes),
            ("requested: downgrade", injected.downgrades),
            ("restarts at another version", injected.version_changes),
            ("majorities restored alone", injected.majority_recoveries),
        ]
    }
}

//! Runs many seeds and aggregates their results.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use env::marks::MARKS;

use crate::plan::Plan;
use crate::run::{Counts, Outcome, run};
use crate::trace::Lines;

/// The number of trace lines kept for a failed seed.
const LINES: usize = 60;

/// The aggregated results of a range of seeds.
#[derive(Clone, Debug, Default)]
pub struct Sum {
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
    pub held: u64,
    /// A hash of all traces, independent of their completion order.
    pub hash: u64,
    /// The summed counters, by name.
    pub counts: BTreeMap<&'static str, u64>,
    /// For each coverage mark, the number of seeds that reached it.
    pub marks: BTreeMap<&'static str, u64>,
    /// The outcomes of the failed seeds.
    pub wrong: Vec<Outcome>,
}

impl Sum {
    /// Runs the seeds on `jobs` threads.
    #[must_use]
    pub fn of(seeds: Range<u64>, jobs: usize) -> Self {
        let (start, next) = (Instant::now(), AtomicU64::new(seeds.start));
        let sum = Mutex::new(Self::default());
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
                        let mut sum = sum.lock().unwrap_or_else(PoisonError::into_inner);
                        if plan.members == 3 {
                            sum.of_three.0 += outcome.time;
                            sum.of_three.1 += begin.elapsed();
                        }
                        sum.add(outcome);
                    }
                });
            }
        });
        let sum = sum.into_inner().unwrap_or_else(PoisonError::into_inner);
        Self { took: start.elapsed(), ..sum }
    }

    fn add(&mut self, outcome: Outcome) {
        for wrong in &outcome.wrong {
            eprintln!("seed {}: {wrong}", outcome.seed);
        }
        self.seeds += 1;
        self.hash = self.hash.wrapping_add(outcome.hash);
        self.time += outcome.time;
        self.held = self.held.max(outcome.held);
        for (name, count) in outcome.counts.named() {
            *self.counts.entry(name).or_default() += count;
        }
        for (name, count) in outcome.counts.marks() {
            *self.marks.entry(name).or_default() += u64::from(count > 0);
        }
        if !outcome.wrong.is_empty() {
            self.wrong.push(outcome);
        }
    }

    /// The counter with this name, or 0.
    #[must_use]
    pub fn count(&self, name: &str) -> u64 {
        self.counts.get(name).copied().unwrap_or_default()
    }
}

impl fmt::Display for Sum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for outcome in &self.wrong {
            writeln!(f, "{outcome}")?;
        }
        let (hours, took) = (self.time.as_secs_f64() / 3600.0, self.took.as_secs_f64());
        let speed = self.time.as_secs_f64() / took.max(f64::MIN_POSITIVE);
        writeln!(
            f,
            "{} seeds, {} went wrong; {hours:.3} virtual hours in {took:.1} s, {speed:.0} times \
             real time; {} MiB at most in one; traces {:016x}",
            self.seeds,
            self.wrong.len(),
            self.held >> 20,
            self.hash
        )?;
        let (time, took) = self.of_three;
        if !took.is_zero() {
            let speed = time.as_secs_f64() / took.as_secs_f64();
            writeln!(f, "{speed:.0} times real time on one core with three members")?;
        }
        self.counts.iter().try_for_each(|(name, count)| writeln!(f, "{count:>12} {name}"))?;
        let mut marks = self.marks.iter();
        marks.try_for_each(|(name, seeds)| writeln!(f, "{seeds:>6} seeds reached {name}"))
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.lines {
            writeln!(f, "{line}")?;
        }
        for wrong in &self.wrong {
            writeln!(f, "WRONG: {wrong}")?;
        }
        let (hash, held) = (self.hash, self.held >> 20);
        write!(f, "seed {}, {:?}, trace {hash:016x}, {held} MiB at most", self.seed, self.time)
    }
}

impl Counts {
    /// How often each coverage mark was reached. Empty unless the build counts marks.
    pub fn marks(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let all = MARKS.into_iter().zip(self.marks);
        all.filter(|_| env::marks::ARE_COUNTED)
    }

    /// All counters with their names.
    #[must_use]
    pub const fn named(&self) -> [(&'static str, u64); 65] {
        let Self { ends, struck, fates, compared, checked, tally, .. } = self;
        [
            ("steps", self.steps),
            ("calls answered", self.answered),
            ("answers lost", self.lost_answers),
            ("logins", self.logins),
            ("asked for: change of users", self.auth_changes),
            ("operations checked", checked.operations),
            ("watch events checked", checked.events),
            ("watches checked", checked.watches),
            ("revisions checked", checked.revisions),
            ("lease ends checked", checked.expiries),
            ("leases: keys given to another", tally.keys_moved),
            ("leases: keys taken away", tally.keys_freed),
            ("compaction: rounds won", tally.rounds_won),
            ("compaction: rounds lost", tally.rounds_lost),
            ("calls denied", tally.calls_denied),
            ("compared: rights with what was done", tally.rights_judged),
            ("alarm: taken back", tally.alarms_taken_back),
            ("alarm: calls under it", tally.calls_under_alarm),
            ("watches: streams refused", tally.streams_refused),
            ("watches: streams cut", tally.streams_cut),
            ("watches: denied", tally.watches_denied),
            ("crashes: killed", ends.kills),
            ("crashes: power cut", ends.power_cuts),
            ("crashes: in start-up", ends.in_start),
            ("crashes: disk failed", ends.failures),
            ("stops", ends.stops),
            ("faults: all lose power", struck.power_all),
            ("faults: pause", struck.stalls),
            ("faults: cut", struck.cuts),
            ("faults: bad network", struck.weathers),
            ("faults: slow disk", struck.slow_disks),
            ("faults: disk error", struck.disk_errors),
            ("faults: full disk", struck.full_disks),
            ("faults: half of a write", struck.half_writes),
            ("faults: unreadable disk", struck.read_errors),
            ("faults: jump of a wall clock", struck.jumps),
            ("faults: clock of another speed", struck.drifts),
            ("faults: loss of all data", struck.wipes),
            ("faults: damaged file", struck.injuries),
            ("asked for: defragmentation", struck.defragmentations),
            ("asked for: move of leadership", struck.moves),
            ("faults: fall of a leader", struck.falls),
            ("faults: leader whom nobody hears", struck.unheard),
            ("asked for: change of members", struck.changes),
            ("asked for: downgrade", struck.downgrades),
            ("restarts at another version", struck.levels),
            ("majorities healed alone", struck.majorities),
            ("messages sent", fates.sent),
            ("messages dropped", fates.dropped),
            ("messages over a cut", fates.cut),
            ("messages duplicated", fates.duplicated),
            ("messages reordered", fates.reordered),
            ("messages delayed", fates.delayed),
            ("snapshots sent", fates.snapshots),
            ("snapshots interrupted", fates.interrupted),
            ("copies asked for", fates.copies),
            ("entries asked for", fates.entries),
            ("compared: states at an index", compared.states),
            ("compared: changes at a revision", compared.revisions),
            ("compared: whole stores", compared.hashes),
            ("compared: acknowledged writes", compared.writes),
            ("terms with a leader", compared.terms),
            ("outcomes unknown", checked.unknown),
            ("outcomes unknown, found applied", checked.unknown_applied),
            ("compared: rights to leases with what was done", tally.leases_judged),
        ]
    }
}

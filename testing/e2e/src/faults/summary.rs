//! Aggregates the results of all fault rounds.

use super::fault::Injection;
use super::nemesis::Recovery;
use checker::Counts;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Fault counts, recovery times and checker counts of a run.
pub struct Summary {
    start: Instant,
    /// How often each kind was injected.
    faults: BTreeMap<&'static str, u64>,
    recovery: Vec<Recovery>,
    /// The operations that the checker has seen.
    pub counts: Counts,
    /// Compactions after which all members had equal hashes.
    pub compared: u64,
    /// WAL syncs that slow disks delayed.
    pub stalls: u64,
}

impl Default for Summary {
    fn default() -> Self {
        Self::new()
    }
}

impl Summary {
    /// An empty summary, whose clock starts now.
    pub fn new() -> Self {
        Self {
            start: Instant::now(),
            faults: BTreeMap::new(),
            recovery: Vec::new(),
            counts: Counts::default(),
            compared: 0,
            stalls: 0,
        }
    }

    /// Records simultaneous faults and their recovery time.
    pub fn add(&mut self, injections: &[Injection], recovery: Recovery) {
        self.recovery.push(recovery);
        for injection in injections {
            *self.faults.entry(injection.name).or_default() += 1;
        }
    }

    /// The total number of faults.
    pub fn injected(&self) -> u64 {
        self.faults.values().sum()
    }

    /// The number of faults of one kind.
    pub fn count(&self, name: &str) -> u64 {
        self.faults.get(name).copied().unwrap_or_default()
    }

    /// The `share` quantile of the recovery times.
    pub fn recovery(&self, of: impl Fn(&Recovery) -> Duration, share: f64) -> Duration {
        let mut times: Vec<Duration> = self.recovery.iter().map(of).collect();
        times.sort_unstable();
        times[((times.len() as f64 * share).ceil() as usize).clamp(1, times.len()) - 1]
    }

    /// Prints the totals so far.
    pub fn print(&self) {
        println!("{} faults in {:.0?}:", self.injected(), self.start.elapsed());
        for (name, count) in &self.faults {
            println!("  {count:4} {name}");
        }
        for (what, of) in
            [("some member", Recovery::first as fn(&Recovery) -> Duration), ("all", Recovery::all)]
        {
            let [half, most, worst] = [0.5, 0.99, 1.0].map(|share| self.recovery(of, share));
            println!(
                "{what} acknowledged a write again: half {half:.2?}, p99 {most:.2?}, worst {worst:.2?}"
            );
        }
        let Self { counts, compared, stalls, .. } = self;
        let checked = counts.checked();
        println!("{checked} operations with a known outcome checked, no violations");
        println!("{counts}; {compared} compactions with equal hashes; {stalls} syncs held up");
    }
}

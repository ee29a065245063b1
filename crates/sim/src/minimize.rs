//! Minimizes a failing run: removes faults, clients and time as long as the same kind of violation
//! occurs.

use std::time::Duration;

use crate::part::Part;
use crate::run::{Outcome, run_with};
use crate::trace::Lines;

/// A minimized failure.
#[derive(Clone, Debug)]
pub struct Minimized {
    /// The smallest failing scenario found.
    pub part: Part,
    /// The outcome of that scenario.
    pub outcome: Outcome,
    /// The number of runs that the search took.
    pub runs: u32,
}

/// Searches, with at most `runs_max` runs, for the smallest scenario that fails in the same way.
/// `None` if the scenario passes.
#[must_use]
pub fn minimize(part: Part, runs_max: u32) -> Option<Minimized> {
    let outcome = run_part(&part);
    let kind = kind_of(outcome.wrong.first()?);
    let mut search = Search { kind, best: Minimized { part, outcome, runs: 1 }, runs_max };
    search.less_time();
    while search.fewer_strikes() | search.fewer_clients() | search.less_time() {}
    Some(search.best)
}

fn run_part(part: &Part) -> Outcome {
    let (plan, strikes) = part.plan();
    run_with(&plan, &strikes, Lines::Last(0))
}

/// The first words of a violation identify its kind. The rest identify the instance.
const WORDS: usize = 5;

/// The kind of a violation: its message without members, numbers, digests, requests and responses,
/// which all differ in a shorter run.
#[must_use]
pub fn kind_of(wrong: &str) -> String {
    let words = wrong.split_whitespace().take_while(|word| !word.starts_with("detail:"));
    let is_told = |word: &&str| !word.contains(|letter: char| letter.is_ascii_digit());
    words.filter(is_told).take(WORDS).collect::<Vec<_>>().join(" ")
}

/// The smallest step of the binary search over the run's length.
const TIME_STEP_MIN: Duration = Duration::from_secs(1);

struct Search {
    kind: String,
    best: Minimized,
    runs_max: u32,
}

impl Search {
    /// Runs a candidate. Returns whether it became the new best.
    fn attempt(&mut self, part: Part) -> bool {
        if self.best.runs >= self.runs_max {
            return false;
        }
        self.best.runs += 1;
        let outcome = run_part(&part);
        let is_same = outcome.wrong.first().is_some_and(|wrong| kind_of(wrong) == self.kind);
        if is_same {
            self.best = Minimized { part, outcome, runs: self.best.runs };
        }
        is_same
    }

    /// Shortens the run. Faults after the failure are irrelevant, and clients need not run long
    /// before it.
    fn less_time(&mut self) -> bool {
        let before = self.best.part.time;
        let (_, strikes) = self.best.part.plan();
        let last = strikes.iter().map(|strike| strike.at).max().unwrap_or_default();
        for time in [self.best.outcome.time, last + Duration::from_secs(5), last] {
            self.end_at(time);
        }
        // The client history is checked only at the end, so the time of its violation is unknown.
        let mut step = self.best.part.time / 2;
        while step >= TIME_STEP_MIN {
            self.end_at(self.best.part.time - step);
            step /= 2;
        }
        self.best.part.time < before
    }

    fn end_at(&mut self, time: Duration) {
        let time = Duration::from_millis(time.as_millis() as u64 + 1);
        if time < self.best.part.time {
            let mut part = Part { time, ..self.best.part.clone() };
            // Drop the indices of faults past the new end.
            part.strikes.truncate(part.plan().1.len());
            self.attempt(part);
        }
    }

    /// Removes faults from the schedule, in chunks of decreasing size.
    fn fewer_strikes(&mut self) -> bool {
        let mut is_shorter = false;
        let mut count = self.best.part.strikes.len().div_ceil(2);
        while count > 0 {
            let mut from = 0;
            while from < self.best.part.strikes.len() {
                let to = (from + count).min(self.best.part.strikes.len());
                let mut part = self.best.part.clone();
                part.strikes.drain(from..to);
                if self.attempt(part) {
                    is_shorter = true;
                } else {
                    from = to;
                }
            }
            count /= 2;
        }
        is_shorter
    }

    fn fewer_clients(&mut self) -> bool {
        let mut is_shorter = false;
        for (name, leave_out) in Part::OTHERS {
            let (mut plan, _) = self.best.part.plan();
            let (crowd, spares) = (plan.crowd, plan.spares);
            leave_out(&mut plan);
            if (plan.crowd, plan.spares) != (crowd, spares) {
                let mut part = self.best.part.clone();
                part.without.push(name);
                is_shorter |= self.attempt(part);
            }
        }
        is_shorter
    }
}

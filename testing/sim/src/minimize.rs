//! Minimizes a failing run: removes faults, clients and time as long as the same kind of violation
//! occurs.

use std::time::Duration;

use crate::run::{Outcome, run_with};
use crate::scenario::Scenario;
use crate::trace::Lines;

/// A minimized failure.
#[derive(Clone, Debug)]
pub struct Minimized {
    /// The smallest failing scenario found.
    pub scenario: Scenario,
    /// The outcome of that scenario.
    pub outcome: Outcome,
    /// The number of runs that the search took.
    pub runs: u32,
}

/// Searches, with at most `runs_max` runs, for the smallest scenario that fails in the same way.
/// `None` if the scenario passes.
#[must_use]
pub fn minimize(scenario: Scenario, runs_max: u32) -> Option<Minimized> {
    let outcome = run_scenario(&scenario);
    let kind = kind_of(outcome.violations.first()?);
    let mut search = Search { kind, best: Minimized { scenario, outcome, runs: 1 }, runs_max };
    search.shorten();
    while search.remove_faults() | search.remove_clients() | search.shorten() {}
    Some(search.best)
}

fn run_scenario(scenario: &Scenario) -> Outcome {
    let (plan, schedule) = scenario.plan();
    run_with(&plan, &schedule, Lines::Last(0))
}

/// The first words of a violation identify its kind. The rest identify the instance.
const WORDS: usize = 5;

/// The kind of a violation: its message without members, numbers, digests, requests and responses,
/// which all differ in a shorter run.
#[must_use]
pub fn kind_of(violation: &str) -> String {
    let words = violation.split_whitespace().take_while(|word| !word.starts_with("detail:"));
    let is_stable = |word: &&str| !word.contains(|letter: char| letter.is_ascii_digit());
    words.filter(is_stable).take(WORDS).collect::<Vec<_>>().join(" ")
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
    fn attempt(&mut self, scenario: Scenario) -> bool {
        if self.best.runs >= self.runs_max {
            return false;
        }
        self.best.runs += 1;
        let outcome = run_scenario(&scenario);
        let is_same =
            outcome.violations.first().is_some_and(|violation| kind_of(violation) == self.kind);
        if is_same {
            self.best = Minimized { scenario, outcome, runs: self.best.runs };
        }
        is_same
    }

    /// Shortens the run. Faults after the failure are irrelevant, and clients need not run long
    /// before it.
    fn shorten(&mut self) -> bool {
        let before = self.best.scenario.time;
        let (_, schedule) = self.best.scenario.plan();
        let last = schedule.iter().map(|event| event.at).max().unwrap_or_default();
        for time in [self.best.outcome.time, last + Duration::from_secs(5), last] {
            self.truncate_at(time);
        }
        // The client history is checked only at the end, so the time of its violation is unknown.
        let mut step = self.best.scenario.time / 2;
        while step >= TIME_STEP_MIN {
            self.truncate_at(self.best.scenario.time - step);
            step /= 2;
        }
        self.best.scenario.time < before
    }

    fn truncate_at(&mut self, time: Duration) {
        let time = Duration::from_millis(time.as_millis() as u64 + 1);
        if time < self.best.scenario.time {
            let mut scenario = Scenario { time, ..self.best.scenario.clone() };
            // Drop the indices of faults past the new end.
            scenario.schedule.truncate(scenario.plan().1.len());
            self.attempt(scenario);
        }
    }

    /// Removes faults from the schedule, in chunks of decreasing size.
    fn remove_faults(&mut self) -> bool {
        let mut is_shorter = false;
        let mut count = self.best.scenario.schedule.len().div_ceil(2);
        while count > 0 {
            let mut from = 0;
            while from < self.best.scenario.schedule.len() {
                let to = (from + count).min(self.best.scenario.schedule.len());
                let mut scenario = self.best.scenario.clone();
                scenario.schedule.drain(from..to);
                if self.attempt(scenario) {
                    is_shorter = true;
                } else {
                    from = to;
                }
            }
            count /= 2;
        }
        is_shorter
    }

    fn remove_clients(&mut self) -> bool {
        let mut is_shorter = false;
        for (name, omit) in Scenario::OMISSIONS {
            let (mut plan, _) = self.best.scenario.plan();
            let (clients, spares) = (plan.clients, plan.spares);
            omit(&mut plan);
            if (plan.clients, plan.spares) != (clients, spares) {
                let mut scenario = self.best.scenario.clone();
                scenario.without.push(name);
                is_shorter |= self.attempt(scenario);
            }
        }
        is_shorter
    }
}

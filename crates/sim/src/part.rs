//! A scenario: a subset of a seed's faults and clients, and a possibly shorter duration. It
//! converts to and from command-line arguments.
//!
//! Invariant: the printed arguments reproduce the same run, step for step.

use std::fmt;
use std::time::Duration;

use crate::faults::Strike;
use crate::plan::Plan;

/// A seed, and the parts of its plan that are kept.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Part {
    /// The seed of the full plan.
    pub seed: u64,
    /// Indices of the kept entries of the seed's fault schedule (`--strikes`).
    pub strikes: Vec<usize>,
    /// The length of the fault phase, in whole milliseconds so that it prints exactly.
    pub time: Duration,
    /// The omitted parts of the plan, by their names in [`Scenario::OMISSIONS`].
    pub without: Vec<&'static str>,
}

/// The name of an optional part of a plan, and the function that removes it.
type Other = (&'static str, fn(&mut Plan));

impl Part {
    /// What can be omitted, besides faults and time.
    pub const OTHERS: [Other; 8] = [
        ("other-writers", |plan| plan.crowd.writers = plan.crowd.writers.min(1)),
        ("writers", |plan| plan.crowd.writers = 0),
        ("lenders", |plan| plan.crowd.lenders = 0),
        ("kubernetes", |plan| plan.crowd.kubernetes = 0),
        ("watchers", |plan| plan.crowd.watchers = 0),
        ("compactors", |plan| {
            (plan.crowd.compactors, plan.crowd.compacts_anywhere) = (0, false);
        }),
        ("administrator", |plan| plan.crowd.administrator = false),
        ("spares", |plan| plan.spares = 0),
    ];

    /// The seed's full run.
    #[must_use]
    pub fn all(seed: u64) -> Self {
        let plan = Plan::of(seed);
        let strikes = (0..plan.strikes().len()).collect();
        Self { seed, strikes, time: plan.time, without: Vec::new() }
    }

    /// The reduced plan and its fault schedule.
    #[must_use]
    pub fn plan(&self) -> (Plan, Vec<Strike>) {
        let mut plan = Plan::of(self.seed);
        // The schedule is derived from the full plan.
        let strikes = plan.strikes();
        let strikes = self.strikes.iter().filter_map(|number| strikes.get(*number).copied());
        let strikes = strikes.filter(|strike| strike.at < self.time).collect();
        plan.time = self.time;
        for (name, leave_out) in Self::OTHERS {
            if self.without.contains(&name) {
                leave_out(&mut plan);
            }
        }
        (plan, strikes)
    }

    /// Applies one command-line option. `None` if the option is unknown or its value is invalid.
    #[must_use]
    pub fn with(mut self, name: &str, value: &str) -> Option<Self> {
        let mut names = value.split(',').filter(|name| !name.is_empty());
        match name {
            "--strikes" => {
                let all = Plan::of(self.seed).strikes().len();
                self.strikes = names.map(str::parse).collect::<Result<_, _>>().ok()?;
                self.strikes.iter().all(|number| *number < all).then_some(())?;
            }
            "--time" => self.time = Duration::try_from_secs_f64(value.parse().ok()?).ok()?,
            "--without" => {
                let other = |name| Self::OTHERS.into_iter().find(|(other, _)| *other == name);
                self.without = names.try_fold(Vec::new(), |mut all, name| {
                    all.push(other(name)?.0);
                    Some(all)
                })?;
            }
            _ => return None,
        }
        Some(self)
    }
}

/// Formats the scenario as command-line arguments.
impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let strikes: Vec<String> = self.strikes.iter().map(usize::to_string).collect();
        // An empty list must still be a word on the command line.
        let strikes = if strikes.is_empty() { ",".to_owned() } else { strikes.join(",") };
        write!(f, "--seed {} --time {}", self.seed, self.time.as_secs_f64())?;
        write!(f, " --strikes {strikes}")?;
        if !self.without.is_empty() {
            write!(f, " --without {}", self.without.join(","))?;
        }
        Ok(())
    }
}

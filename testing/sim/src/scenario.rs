//! A scenario: a subset of a seed's faults and clients, and a possibly shorter duration. It
//! converts to and from command-line arguments.
//!
//! Invariant: the printed arguments reproduce the same run, step for step.

use std::fmt;
use std::time::Duration;

use crate::faults::FaultEvent;
use crate::plan::Plan;

/// A seed, and the parts of its plan that are kept.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scenario {
    /// The seed of the full plan.
    pub seed: u64,
    /// Indices of the kept entries of the seed's fault schedule (`--strikes`).
    pub schedule: Vec<usize>,
    /// The length of the fault phase, in whole milliseconds so that it prints exactly.
    pub time: Duration,
    /// The omitted parts of the plan, by their names in [`Scenario::OMISSIONS`].
    pub without: Vec<&'static str>,
}

/// The name of an optional part of a plan, and the function that removes it.
type Omission = (&'static str, fn(&mut Plan));

impl Scenario {
    /// What can be omitted, besides faults and time.
    pub const OMISSIONS: [Omission; 10] = [
        ("other-writers", |plan| plan.clients.writers = plan.clients.writers.min(1)),
        ("writers", |plan| plan.clients.writers = 0),
        ("lenders", |plan| plan.clients.lease_clients = 0),
        ("kubernetes", |plan| plan.clients.kubernetes = 0),
        ("watchers", |plan| plan.clients.watchers = 0),
        ("compactors", |plan| {
            (plan.clients.compactors, plan.clients.compacts_anywhere) = (0, false);
        }),
        ("administrator", |plan| plan.clients.administrator = false),
        ("spares", |plan| plan.spares = 0),
        ("past", |plan| plan.past = None),
        ("unequal-settings", |plan| plan.varies_settings = false),
    ];

    /// The seed's full run.
    #[must_use]
    pub fn all(seed: u64) -> Self {
        let plan = Plan::of(seed);
        let schedule = (0..plan.schedule().len()).collect();
        Self { seed, schedule, time: plan.time, without: Vec::new() }
    }

    /// The reduced plan and its fault schedule.
    #[must_use]
    pub fn plan(&self) -> (Plan, Vec<FaultEvent>) {
        let mut plan = Plan::of(self.seed);
        // The schedule is derived from the full plan.
        let schedule = plan.schedule();
        let schedule = self.schedule.iter().filter_map(|number| schedule.get(*number).copied());
        let schedule = schedule.filter(|event| event.at < self.time).collect();
        plan.time = self.time;
        for (name, omit) in Self::OMISSIONS {
            if self.without.contains(&name) {
                omit(&mut plan);
            }
        }
        (plan, schedule)
    }

    /// Applies one command-line option. `None` if the option is unknown or its value is invalid.
    #[must_use]
    pub fn with(mut self, name: &str, value: &str) -> Option<Self> {
        let mut names = value.split(',').filter(|name| !name.is_empty());
        match name {
            "--strikes" => {
                let all = Plan::of(self.seed).schedule().len();
                self.schedule = names.map(str::parse).collect::<Result<_, _>>().ok()?;
                if self.schedule.iter().any(|number| *number >= all) {
                    return None;
                }
            }
            "--time" => self.time = Duration::try_from_secs_f64(value.parse().ok()?).ok()?,
            "--without" => {
                let other = |name| Self::OMISSIONS.into_iter().find(|(other, _)| *other == name);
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
impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let schedule: Vec<String> = self.schedule.iter().map(usize::to_string).collect();
        // An empty list must still be a word on the command line.
        let schedule = if schedule.is_empty() { ",".to_owned() } else { schedule.join(",") };
        write!(f, "--seed {} --time {}", self.seed, self.time.as_secs_f64())?;
        write!(f, " --strikes {schedule}")?;
        if !self.without.is_empty() {
            write!(f, " --without {}", self.without.join(","))?;
        }
        Ok(())
    }
}

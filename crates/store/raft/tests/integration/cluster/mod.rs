//! A single-threaded simulated cluster: members, their disks, a network and a checker.
//!
//! One seed determines everything. Time is each member's own ticks; jobs run and messages arrive at
//! random steps.

mod actions;
mod app;
mod checker;
mod disk;
mod member;
mod network;
mod options;
mod promises;
mod settle;

use std::collections::BTreeMap;
use std::fmt;

use env::{Rng, SeededRng};

use checker::Checker;
use member::Member;
use network::Network;
use options::Options;
use promises::Leadership;

/// The state of one run.
pub struct Cluster {
    rng: SeededRng,
    options: Options,
    members: BTreeMap<u64, Member>,
    network: Network,
    checker: Checker,
    proposed: u64,
    reads: u64,
}

/// Counts events, to verify that the runs exercise the cases of interest.
#[derive(Clone, Default)]
pub struct Counts(BTreeMap<&'static str, u64>);

impl Counts {
    pub fn increment(&mut self, what: &'static str) {
        *self.0.entry(what).or_default() += 1;
    }

    pub fn get(&self, what: &str) -> u64 {
        self.0.get(what).copied().unwrap_or_default()
    }

    pub fn add(&mut self, other: &Self) {
        for (what, count) in &other.0 {
            *self.0.entry(what).or_default() += count;
        }
    }

    /// Whether every event of interest occurred at least once.
    pub fn covers_everything(&self) -> bool {
        [
            "steps",
            "elections",
            "committed",
            "restarts",
            "torn writes",
            "partitions",
            "lost",
            "duplicated",
            "joint",
            "learners",
            "conf changes",
            "transfers",
            "compactions",
            "snapshots installed",
            "reads confirmed",
            "log reads",
            "applied ahead",
            "term changed with appends in flight",
            "stalled",
        ]
        .iter()
        .all(|what| self.0.contains_key(what))
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts: Vec<_> = self.0.iter().map(|(what, n)| format!("{what} {n}")).collect();
        f.write_str(&counts.join(", "))
    }
}

/// Runs one seed to completion; panics if a property is violated.
pub fn run_seed(seed: u64) -> Counts {
    let mut rng = SeededRng::new(seed ^ 0x5eed_0000);
    let options = Options::random(&mut rng, seed);
    let mut cluster = Cluster::new(rng, options);
    for _ in 0..cluster.options.steps {
        cluster.step();
    }
    cluster.settle();
    cluster.checker.counts
}

impl Cluster {
    fn new(mut rng: SeededRng, options: Options) -> Self {
        let voters: Vec<u64> = (1..=options.voters).collect();
        let start = app::App::start(&voters);
        let ids = 1..=options::MEMBERS_MAX;
        let members = ids.map(|id| {
            let first = voters.contains(&id).then(|| start.clone());
            (id, Member::new(id, first, &options, SeededRng::new(rng.next_u64())))
        });
        let members = members.collect();
        let checker = Checker::new(&start);
        Self { rng, options, members, network: Network::default(), checker, proposed: 0, reads: 0 }
    }

    fn chance(&mut self, percent: u64) -> bool {
        self.rng.below(100) < percent
    }

    /// Runs an action on a member, then checks the member. `None` if it is stopped.
    fn on<T>(&mut self, id: u64, action: impl FnOnce(&mut Member, &mut Checker) -> T) -> Option<T> {
        let member = self.members.get_mut(&id)?;
        let leadership = Leadership::of(member.raw.as_ref()?);

        let result = action(member, &mut self.checker);

        self.checker.observe(member);
        if let Some(before) = leadership {
            self.check_new_commit(id, &before);
        }
        Some(result)
    }
}

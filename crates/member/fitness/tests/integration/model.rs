//! Runs three voters and a learner through every order of up to three events.
//!
//! Each event follows the previous one after a second, or once the cluster is at rest. The members
//! have equal priorities, or the third voter is about to take over for its higher one.
//!
//! The test checks these properties:
//!
//! - A member that was found to differ does not serve until its data is the majority's.
//! - No hand-over or disk outage stops a cluster that serves, and no hand-over for priority stops a
//!   member.
//! - The actions stop after the last event, and no disk outage or alarm outlasts its cause.
//!
//! The model's members notice a cut link at once, and a full member still stores entries. The
//! simulator covers the real timing.

use proto::outage::Outage;

use crate::cluster::Event::{Cut, Diverge, Fill, Free, Late, Remove, Restart, Slow, Supersede};
use crate::cluster::{Cluster, Event, Reverted, number};

const MEMBERS: usize = 4;
/// The seconds without an action after which the cluster is at rest: more than a late status and the
/// wait for a priority take together.
const QUIET: u32 = 18;
const SETTLE_MAX: u32 = 60;

#[derive(Default)]
struct Search {
    events: Vec<Event>,
    path: Vec<Event>,
    runs: usize,
    violations: Vec<(&'static str, Vec<Event>)>,
}

impl Search {
    fn run(depth: usize, reverted: Option<Reverted>) -> Self {
        let equal = std::thread::spawn(move || Self::with_priority(1, depth, reverted));
        let (mut search, equal) = (Self::with_priority(2, depth, reverted), equal.join().unwrap());
        search.runs += equal.runs;
        search.violations.extend(equal.violations);
        search
    }

    fn with_priority(priority: u32, depth: usize, reverted: Option<Reverted>) -> Self {
        let mut search = Self::default();
        for n in 0..MEMBERS {
            search
                .events
                .extend([Fill, Free, Slow, Diverge, Restart, Remove, Late].map(|it| it(n)));
            search.events.extend((n + 1..MEMBERS).map(|other| Cut(n, other)));
        }
        // One member keeps the search small. This voter is the preferred successor.
        search.events.push(Supersede(if priority > 1 { 2 } else { 1 }));
        let mut cluster = Cluster::new(3, 1, reverted);
        cluster.members[2].own.settings.priority = priority;
        (0..9).for_each(|_| cluster.tick());
        search.explore(&cluster, depth);
        search
    }

    fn explore(&mut self, before: &Cluster, depth: usize) {
        for at in 0..self.events.len() {
            let (mut cluster, event) = (before.clone(), self.events[at]);
            if !cluster.apply(event) {
                continue;
            }
            self.path.push(event);
            self.runs += 1;
            for advance in [Cluster::tick, settle] {
                advance(&mut cluster);
                if depth > 1 && cluster.violation.is_none() {
                    self.explore(&cluster, depth - 1);
                }
            }
            self.violations.extend(cluster.violation.map(|it| (it, self.path.clone())));
            self.path.pop();
        }
    }
}

/// Runs until the actions stop, and checks that none has outlasted its cause.
fn settle(cluster: &mut Cluster) {
    let start = cluster.seconds;
    while cluster.seconds < cluster.log.last().map_or(0, |(at, ..)| *at).max(start) + QUIET {
        cluster.tick();
        if cluster.seconds > start + SETTLE_MAX {
            return cluster.check(false, "the actions do not stop");
        }
    }
    let has_service = cluster.voters().any(|voter| cluster.serves(voter));
    for n in 0..MEMBERS {
        let own = &cluster.members[n].own;
        if own.outage == Some(Outage::DiskFull) && cluster.follows(n) {
            let holds = own.disk.is_low && (has_service || !own.is_voter);
            cluster.check(holds, "a disk outage lasts without need");
        }
    }
    let is_full = cluster.voters().any(|voter| cluster.members[voter].own.disk.is_low);
    let can_disarm = cluster.no_space.iter().any(|owner| cluster.follows(number(*owner)));
    cluster.check(is_full || !can_disarm, "the alarm outlasts the shortage");
}

#[test]
#[ignore = "long run"]
fn no_order_of_three_events_breaks_a_property() {
    let Search { runs, violations, .. } = Search::run(3, None);
    println!("{runs} runs");
    assert_eq!(violations[..violations.len().min(20)], [], "of {}", violations.len());
}

#[test]
fn no_order_of_two_events_breaks_a_property() {
    assert_eq!(Search::run(2, None).violations, []);
}

#[test]
fn search_finds_a_removal_that_readmits_a_diverged_member() {
    let found = Search::run(2, Some(Reverted::EndOfDivergence)).violations;
    let expected = ("a member that was found to differ serves", vec![Diverge(0), Remove(2)]);
    assert!(found.contains(&expected), "{found:?}");
}

#[test]
fn search_finds_a_successor_that_lacks_a_link() {
    let found = Search::run(1, Some(Reverted::Links)).violations;
    let expected = ("a hand-over for priority stops a member", vec![Cut(1, 2)]);
    assert!(found.contains(&expected), "{found:?}");
}

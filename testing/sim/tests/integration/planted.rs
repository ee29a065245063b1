//! The simulator finds a quick subset of the planted bugs, each within a few runs.
//!
//! A planted bug is global to the process, so each test runs in its own.

use std::time::Duration;

use sim::{Lines, Scenario, run_with};

/// Bugs that few seeds or images expose. `OXETCD_BUGS` selects others, or `all`.
const QUICK: &str = "ack-before-sync,auth-off-after-restore,closed-stream-watches-on,\
    compare-needs-no-right,compare-of-records-holds,defrag-keeps-old-index,\
    backup-expires-base,forced-cluster-drops-tail,index-ahead-of-entry,join-ignores-silence,\
    lease-needs-no-right,log-repair-missing,progress-before-events,proposed-again,\
    range-decides-txn,read-before-first-commit,slow-watch-loses,watch-hears-the-past,watch-id-zero-is-none,\
    watch-skips-compacted,learner-confirms-read,read-joins-sent-round,renewal-lost-in-handover,\
    overwritten-entries-return,stale-location";
/// The most seeds and image rounds that a bug may take to find.
const TRIES_MAX: u64 = 100;
/// Stops the search for a bug that is not found. The test may get only the machine's idle time.
const TIME_MAX: Duration = Duration::from_mins(40);

#[test]
fn a_short_run_fails_only_with_a_planted_bug() {
    if harness::ran_in_child() {
        return;
    }
    let (plan, faults) = Scenario { time: Duration::from_secs(8), ..Scenario::all(9) }.plan();
    let violations = |bug| {
        env::planted::plant(bug);
        run_with(&plan, &faults, Lines::Last(0)).violations
    };
    let (with_bug, without) = (violations(Some("compare-of-records-holds")), violations(None));
    assert!(!with_bug.is_empty());
    assert_eq!(without, Vec::<String>::new());
}

#[test]
fn planted_bugs_fail_the_assertions_of_invariants() {
    if harness::ran_in_child() {
        return;
    }
    let (plan, faults) = Scenario { time: Duration::from_secs(8), ..Scenario::all(9) }.plan();
    for (bug, message) in [
        ("ack-before-sync", "an append is acknowledged before its sync"),
        ("commit-before-wal", "the database is committed ahead of the WAL"),
        ("index-ahead-of-entry", "the stored index is not that of the last applied entry"),
    ] {
        env::planted::plant_with_assertions(bug);
        let violations = run_with(&plan, &faults, Lines::Last(0)).violations.concat();
        assert!(violations.contains(message), "{bug}: {violations}");
    }
}

#[test]
#[ignore = "long run"]
fn even_planted_bugs_are_found() {
    find_half(0);
}

#[test]
#[ignore = "long run"]
fn odd_planted_bugs_are_found() {
    find_half(1);
}

/// The first seed finds most bugs, so two processes finish sooner than two threads.
fn find_half(first: usize) {
    if harness::ran_in_child() {
        return;
    }
    let wanted = std::env::var("OXETCD_BUGS").unwrap_or_else(|_| QUICK.to_owned());
    let is_wanted = |name: &str| wanted == "all" || wanted.split(',').any(|one| one == name);
    let jobs = std::thread::available_parallelism().map_or(1, std::num::NonZero::get).div_ceil(2);
    // Panics count as detections and need not be printed.
    std::panic::set_hook(Box::new(|_| {}));
    let bugs = env::planted::BUGS.iter().filter(|bug| is_wanted(bug.name));
    let (known, half) = (bugs.clone().count(), bugs.skip(first).step_by(2));
    let hunts: Vec<sim::Hunt> = half.map(|bug| sim::hunt(bug.name, 0, TIME_MAX, jobs)).collect();
    let _ = std::panic::take_hook();
    let mut missed = Vec::new();
    let took: Duration = hunts.iter().map(|hunt| hunt.took).sum();
    for hunt in &hunts {
        let by = hunt.found.as_ref().map_or("NOT FOUND", |(by, _)| by);
        println!("{:<32} {:>5.1} s {by}", hunt.name, hunt.took.as_secs_f64());
        missed.extend((hunt.found.is_none() || hunt.tries > TRIES_MAX).then_some(hunt.name));
    }
    let found = hunts.len() - missed.len();
    sim::remark(&format!("{found} planted bugs found in {:.0} s", took.as_secs_f64()));
    assert!(missed.is_empty(), "not found: {missed:?}");
    let named = wanted.split(',').count();
    assert!(known >= named, "{known} of {named} names are known bugs");
}

//! Members with `--join` never form a second cluster or lose an acknowledged write.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use sim::{Lines, Wiped, count, number, run_joins};

/// With at least this many seeds, every counter of [`COVERAGE`] must be non-zero.
const MANY: u64 = 60;
const COVERAGE: [&str; 18] = [
    "changes: add",
    "changes: promote",
    "changes: remove",
    "converged",
    "crashes: joiner in add",
    "crashes: joiner in promote",
    "crashes: joiner in remove",
    "crashes: start with record agreed",
    "crashes: start with record empty",
    "crashes: start with record joined",
    "crashes: start with record joining",
    "late requests",
    "lost responses",
    "partitions",
    "refused: the URL is taken",
    "refused: the name is taken",
    "two wiped: quorum Lost",
    "two wiped: quorum Unknown",
];

#[test]
fn seeds_with_join_pass() {
    let (first, seeds) = (number("OXETCD_SEED", 1), count("OXETCD_JOIN_SEEDS", 4));
    let (next, results) = (AtomicU64::new(first), Mutex::new((BTreeMap::new(), Vec::new())));
    let work = || {
        let all = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        for seed in all.take_while(|seed| *seed < first + seeds) {
            let lines = if seeds == 1 { Lines::Printed } else { Lines::Last(0) };
            let outcome = run_joins(seed, Wiped::Joins, lines);
            let (counts, failed) = &mut *results.lock().unwrap();
            for (name, count) in outcome.counts {
                *counts.entry(name).or_insert(0) += count;
            }
            if let Some(violation) = outcome.violations.first() {
                println!("seed {seed}: {violation}");
                failed.push(seed);
            }
        }
    };
    let jobs = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    std::thread::scope(|scope| (0..jobs).for_each(|_| drop(scope.spawn(work))));
    let (counts, failed) = results.into_inner().unwrap();
    println!("{seeds} seeds: {counts:#?}");
    assert!(failed.is_empty(), "{failed:?}; OXETCD_SEED=N OXETCD_JOIN_SEEDS=1 prints a trace");
    for name in COVERAGE.into_iter().filter(|_| seeds >= MANY) {
        assert!(counts.contains_key(name), "no seed has {name:?}");
    }
}

#[test]
fn a_seed_with_join_repeats_its_trace() {
    let hash = || run_joins(2, Wiped::Joins, Lines::Last(0)).hash;
    assert_eq!(hash(), hash());
}

#[test]
fn wiped_members_that_bootstrap_again_are_noticed() {
    let is_noticed = |seed| {
        let violations = run_joins(seed, Wiped::Bootstraps, Lines::Last(0)).violations;
        violations.iter().any(|violation| violation.contains("reuses the member ID"))
    };
    assert!((1..20).map(|seed| 6 * seed).any(is_noticed));
}

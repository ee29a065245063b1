//! Seeds pass: under any faults no acknowledged write is lost and no response is wrong, and the
//! cluster converges once the faults stop.

use std::time::Duration;

use sim::{Lines, Plan, Scenario, Summary, count, number, run, run_with};

/// Seeds in a debug build. `OXETCD_SEEDS` overrides it.
const SEEDS: u64 = 4;
/// With at least this many seeds, every kind of fault and every other counter must be non-zero.
const MANY: u64 = 100;
/// The first seed. `OXETCD_SEED` overrides it.
const FIRST: u64 = 9;

#[test]
fn seeds_pass() {
    let (first, seeds) = (number("OXETCD_SEED", FIRST), count("OXETCD_SEEDS", SEEDS));
    let jobs = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let summary = Summary::of(first..first + seeds, jobs);
    println!("{summary}");
    let (hours, took) = (summary.time.as_secs_f64() / 3600.0, summary.took.as_secs_f64());
    sim::remark(&format!(
        "{} seeds of {:.0} s, {hours:.2} virtual hours in {took:.0} s, {} operations, {} crashes, \
         {} states compared",
        summary.seeds,
        3600.0 * hours / summary.seeds.max(1) as f64,
        summary.count("operations checked"),
        crashes(&summary),
        summary.count("compared: states at an index"),
    ));
    assert!(summary.failed.is_empty(), "run one with: cargo run -p sim -- --seed N");
    assert_eq!(summary.seeds, seeds);
    assert_minimum_activity(&summary);
    if seeds >= MANY {
        let mut missed = unreached(&summary);
        if first != FIRST && !missed.is_empty() {
            // Other seeds can miss a rare case by chance. The fixed ones must then reach it.
            sim::remark(&format!("the fixed seeds too: those from {first} missed {missed:?}"));
            let fixed = Summary::of(FIRST..FIRST + MANY, jobs);
            assert!(fixed.failed.is_empty(), "{fixed}");
            missed.retain(|name| fixed.counts.get(name).or(fixed.coverage.get(name)) < Some(&1));
        }
        assert!(missed.is_empty(), "not reached in {seeds} seeds: {missed:?}");
        assert_full_coverage(&summary);
    }
}

/// The counters and coverage points that are zero.
fn unreached(summary: &Summary) -> Vec<&'static str> {
    let all = summary.counts.iter().chain(&summary.coverage);
    all.filter(|(_, count)| **count == 0).map(|(name, _)| *name).collect()
}

fn crashes(summary: &Summary) -> u64 {
    let crashes = ["crashes: killed", "crashes: power cut", "crashes: in start-up"];
    crashes.iter().map(|name| summary.count(name)).sum()
}

/// Checks a minimum of activity, since a run that did little proves little.
fn assert_minimum_activity(summary: &Summary) {
    let floors = [
        ("operations checked", 1000),
        ("watch events checked", 500),
        ("compared: states at an index", 500),
        ("compared: acknowledged writes", 100),
        ("compared: audit lines", 100),
        ("messages sent", 5000),
    ];
    for (name, each) in floors {
        let floor = each * summary.seeds;
        assert!(summary.count(name) >= floor, "{name}: {} of {floor}", summary.count(name));
    }
    let crashes = crashes(summary);
    assert!(crashes >= 5 * summary.seeds, "{crashes} crashes");
    assert!(summary.time.as_secs() >= 110 * summary.seeds, "{:?}", summary.time);
}

/// Over many seeds, every kind of fault must occur. The floors are at least two thirds of what long
/// runs measure.
fn assert_full_coverage(summary: &Summary) {
    // In thousandths per seed.
    let floors = [
        ("operations checked", 2_100_000),
        ("watch events checked", 1_600_000),
        ("compared: states at an index", 2_500_000),
        ("compared: changes at a revision", 4_900_000),
        ("compared: whole stores", 1700),
        ("compared: acknowledged writes", 1_700_000),
        ("messages sent", 18_000_000),
        ("lease expiries checked", 10_000),
        ("crashes: killed", 19_000),
        ("crashes: power cut", 24_000),
        ("crashes: in start-up", 18_000),
        ("crashes: disk failed", 4500),
        ("faults: all lose power", 6500),
        ("faults: cut", 11_000),
        ("faults: pause", 8000),
        ("faults: slow disk", 4500),
        ("snapshots sent", 3600),
        ("snapshots interrupted", 890),
        ("stops", 3700),
        ("requested: membership change", 6200),
        ("requested: auth change", 13_000),
        ("requested: downgrade", 310),
        ("restarts at another version", 520),
        ("majorities restored alone", 210),
        ("faults: full disk", 1500),
        ("faults: partial write", 640),
        ("calls denied", 130_000),
        ("compared: key permissions", 520_000),
        ("leases: keys moved", 2500),
        ("leases: keys detached", 1900),
        ("compaction: rounds won", 10_000),
        ("compaction: rounds lost", 5800),
        ("watches: streams refused", 38_000),
        ("watches: streams aborted", 650),
        ("watches: denied", 15_000),
    ];
    for (name, thousandths) in floors {
        let (count, floor) = (summary.count(name), thousandths * summary.seeds / 1000);
        assert!(count >= floor, "{name}: {count} of {floor}");
    }
    assert!(summary.time.as_secs() >= 120 * summary.seeds, "{:?}", summary.time);
}

#[test]
fn a_short_run_gives_the_same_trace_each_time() {
    let trace = |seed| {
        let (plan, faults) =
            Scenario { time: Duration::from_secs(8), ..Scenario::all(seed) }.plan();
        run_with(&plan, &faults, Lines::Last(0)).hash
    };
    let first = trace(9);
    assert_ne!(trace(10), first);
    assert_eq!(trace(9), first);
}

#[test]
#[ignore = "long run"]
fn a_seed_gives_the_same_trace_each_time() {
    for seed in [9, 12] {
        let once = run(&Plan::of(seed), Lines::Last(0));
        let again = run(&Plan::of(seed), Lines::Last(0));
        assert_eq!((once.hash, once.counts), (again.hash, again.counts), "seed {seed}");
        assert_ne!(once.hash, run(&Plan::of(seed + 1), Lines::Last(0)).hash);
    }
}

/// A run leaves no thread-local state behind and is unaffected by concurrent runs.
#[test]
#[ignore = "long run"]
fn trace_is_independent_of_earlier_and_concurrent_runs() {
    let runs = count("OXETCD_CONCURRENT_RUNS", 2);
    let [sequential, parallel] = [1, runs as usize].map(|jobs| Summary::of(20..20 + runs, jobs));
    assert_eq!((sequential.hash, sequential.counts), (parallel.hash, parallel.counts));
}

/// The plan with which the following seeds found their faults.
fn with_equal_settings(seed: u64) -> Plan {
    Plan { varies_settings: false, ..Plan::of(seed) }
}

/// The only member restarts so often that no token lasts until the database is full.
#[test]
#[ignore = "long run"]
fn operator_retries_compaction_after_its_token_is_rejected() {
    let outcome = run(&with_equal_settings(40_003_211), Lines::Last(0));
    assert_eq!(outcome.violations, Vec::<String>::new());
}

/// A member loses power while a received snapshot waits for a one-minute sync.
#[test]
#[ignore = "long run"]
fn snapshot_sender_does_not_wait_for_the_disk_of_an_exited_receiver() {
    let outcome = run(&with_equal_settings(48_000_297), Lines::Last(0));
    assert_eq!(outcome.violations, Vec::<String>::new());
}

/// Two leaders send the same snapshot while the first one's file waits for a sync. Then the member
/// shuts down.
#[test]
#[ignore = "long run"]
fn snapshot_receiver_does_not_see_a_file_before_its_rename() {
    let outcome = run(&Plan { past: None, ..with_equal_settings(50_005_333) }, Lines::Last(0));
    assert_eq!(outcome.violations, Vec::<String>::new());
}

/// A member with `--join` loses power while a repair replaces its WAL.
#[test]
#[ignore = "long run"]
fn interrupted_wal_repair_is_not_a_first_start() {
    let outcome = run(&Plan { past: None, ..with_equal_settings(148) }, Lines::Last(0));
    assert_eq!(outcome.violations, Vec::<String>::new());
}

/// An initial member fails its first start and removes itself, which leaves two voters.
#[test]
#[ignore = "long run"]
fn no_voter_is_wiped_while_an_initial_member_replaces_itself() {
    let outcome = run(&Plan::of(880_037_258), Lines::Last(0));
    assert_eq!(outcome.violations, Vec::<String>::new());
}

/// The members that a forced cluster removed return while its survivor repairs its WAL.
#[test]
#[ignore = "long run"]
fn repair_takes_no_copy_from_a_removed_majority() {
    let outcome = run(&Plan::of(834_138_733), Lines::Last(0));
    assert_eq!(outcome.violations, Vec::<String>::new());
}

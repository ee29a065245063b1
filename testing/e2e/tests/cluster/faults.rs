//! Clusters in network namespaces under load, with partitions, one-way loss, flapping and slow
//! links, killed and paused members, and stalled disks. Clients must see no consistency violation,
//! and be served again after each fault. Recovery times are printed; the simulator bounds them, in
//! virtual time (`cargo test -p sim recovery -- --ignored`).
//!
//! By default, eight faults are injected into three members. The long run is
//!
//! `OXETCD_FAULTS=500 cargo test --release -p e2e cluster::faults:: -- --ignored --nocapture`
//!
//! It alternates between clusters of three and five members, injects each kind of fault according
//! to its weight, includes ten one-minute pauses, and requires a million checked operations; these
//! numbers scale down with the fault count. Slow disks use a fail point, so the test builds a
//! release `etcd` with fail points into `target/failpoints`. If `OXETCD_FAULTY_BIN` is set, its `etcd`
//! must be such a build (`cargo build --release -p etcd --features failpoints`). `OXETCD_SEED` sets
//! the first seed. Needs root.

use e2e::clusters::wait_for_calls;
use e2e::faults::generator::Generator;
use e2e::faults::nemesis::Nemesis;
use e2e::faults::schedule::Schedule;
use e2e::faults::summary::Summary;
use e2e::{count, reference_is_under_test, runtime, server_under_test};
use harness::{Namespaces, oxetcd_with_fail_points};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use workload::Plan;

/// Faults, or pairs of faults, per cluster. After that the history is checked and a new cluster is
/// started.
const FAULTS_PER_ROUND: u64 = 25;

/// Concurrent key-value clients per cluster.
const CLIENTS: u32 = 40;

/// Concurrent clusters in a full run, since a fault mostly consists of waiting.
const LANES: u64 = 2;

/// The number of faults in a full run, and that run's minimum counts.
const FULL: u64 = 500;
const OPERATIONS_MIN: u64 = 1_000_000;
const LONG_PAUSES: u64 = 10;

/// Starts one cluster and injects a series of faults. The load runs until it has completed
/// `calls_per_fault` calls for each of them.
fn round(
    program: &Path,
    members: usize,
    seed: u64,
    calls_per_fault: u64,
    schedule: &mut Schedule,
    summary: &Mutex<Summary>,
) {
    let network = Arc::new(Namespaces::proxied(members).unwrap());
    // Use a separate thread, since it stays in the network namespace.
    let result = std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            network.enter().unwrap();
            runtime().block_on(async {
                let plan = |endpoints| Plan {
                    clients: CLIENTS,
                    pause: Duration::from_millis(2),
                    // A client that waits for a partitioned member generates no load.
                    call_timeout: Duration::from_secs(2),
                    ..Plan::new(seed, endpoints)
                };
                let mut nemesis = Nemesis::start(Arc::clone(&network), program, members, plan);
                let mut generator = Generator::new(seed, members);
                let mut calls = 0;
                for _ in 0..FAULTS_PER_ROUND {
                    if schedule.is_done() {
                        break;
                    }
                    tokio::time::sleep(generator.millis(100, 500)).await;
                    let injections = schedule.next(&mut generator, nemesis.leader().await);
                    let recovery = nemesis.inject(&injections).await;
                    println!(
                        "{recovery:.2?} after {injections:?} of {members} members, seed {seed}"
                    );
                    summary.lock().unwrap().add(&injections, recovery);
                    calls += calls_per_fault * injections.len() as u64;
                }
                wait_for_calls(&nemesis.scenario.load, calls).await;
                let stalls = nemesis.stalls;
                (nemesis.scenario.finish().await, stalls)
            })
        });
        thread.join()
    });
    // Lock first, so that a panic poisons the mutex and stops the other lanes.
    let mut summary = summary.lock().unwrap();
    let (result, stalls) = result.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    assert!(result.report.is_clean(), "seed {seed}, {members} members: {}", result.report);
    summary.counts += result.report.counts;
    summary.compared += result.compared;
    summary.stalls += stalls;
    println!("seed {seed}, {members} members: {}", result.report);
    summary.print();
}

/// Runs rounds in sequence, alternating between three and five members.
fn lane(program: &Path, first_seed: u64, schedule: &mut Schedule, summary: &Mutex<Summary>) {
    for number in 0.. {
        let seed = first_seed + number * LANES;
        let members = if (first_seed + number).is_multiple_of(2) { 5 } else { 3 };
        round(program, members, seed, OPERATIONS_MIN / FULL, schedule, summary);
        if schedule.is_done() || summary.is_poisoned() {
            return;
        }
    }
}

/// The full run, scaled to `faults` faults.
fn run(faults: u64, first_seed: u64) {
    let is_oxetcd = !reference_is_under_test();
    let program = if is_oxetcd { oxetcd_with_fail_points().unwrap() } else { server_under_test() };
    let long_pauses = LONG_PAUSES * faults / FULL;
    let mut schedules: Vec<Schedule> = (0..LANES)
        .map(|lane| {
            let share = |of: u64| of * (lane + 1) / LANES - of * lane / LANES;
            Schedule::drawn(first_seed + lane, share(faults), share(long_pauses), is_oxetcd)
        })
        .collect();
    let summary = Mutex::new(Summary::new());
    std::thread::scope(|scope| {
        for (seed, schedule) in (first_seed..).zip(&mut schedules) {
            let (program, summary) = (&program, &summary);
            scope.spawn(move || lane(program, seed, schedule, summary));
        }
    });
    let summary = summary.into_inner().unwrap();
    println!("all of it:");
    summary.print();
    assert!(summary.injected() >= faults);
    let mut minimums = BTreeMap::new();
    for (name, least) in schedules.iter().flat_map(Schedule::minimums) {
        *minimums.entry(name).or_insert(0) += least;
    }
    for (name, least) in minimums {
        assert!(summary.count(name) >= least, "{name}: {} of {least}", summary.count(name));
        assert!(!name.ends_with("disk") || summary.stalls >= least, "{name}: no sync was held up");
    }
    let least = OPERATIONS_MIN * faults / FULL;
    assert!(summary.counts.checked() >= least, "{} of {least}", summary.counts.checked());
}

#[test]
#[ignore = "needs root"]
fn clusters_stay_consistent_and_recover_under_faults() {
    let (faults, first_seed) = (count("OXETCD_FAULTS", 0), count("OXETCD_SEED", 1));
    if faults > 0 {
        return run(faults, first_seed);
    }
    let (mut schedule, summary) = (Schedule::fixed(), Mutex::new(Summary::new()));
    round(&server_under_test(), 3, first_seed, 150, &mut schedule, &summary);
    assert!(schedule.is_done());
    let counts = summary.into_inner().unwrap().counts;
    assert!(counts.checked() > 1_000, "{counts}");
}

//! Runs random clusters under faults and checks raft's safety properties after every step.
//!
//! `OXETCD_RAFT_SEEDS` sets the number of seeds (default 400); odd seeds use asynchronous storage.
//! `OXETCD_RAFT_SEED` runs a single seed. A failure prints its seed.

use cluster::{Counts, run_seed};

use crate::{branches, cluster};

const SEEDS_DEFAULT: u64 = 400;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap())
}

#[test]
fn random_clusters_satisfy_raft_safety_properties() {
    let seeds = match number("OXETCD_RAFT_SEED") {
        Some(seed) => seed..seed + 1,
        None => harness::seeds("OXETCD_RAFT_SEEDS", SEEDS_DEFAULT),
    };
    let many = seeds.end - seeds.start >= 100;
    let mut total = Counts::default();
    for seed in seeds.clone() {
        match std::panic::catch_unwind(|| run_seed(seed)) {
            Ok(counts) => total.add(&counts),
            Err(panic) => {
                println!("seed {seed} failed; run it alone with OXETCD_RAFT_SEED={seed}");
                std::panic::resume_unwind(panic);
            }
        }
    }
    println!("{} seeds: {total}", seeds.end - seeds.start);
    let stuck = total.get("no electable member");
    assert!(stuck * 100 <= seeds.end - seeds.start, "too many clusters end stuck: {stuck}");
    assert!(!many || total.covers_everything(), "something was never exercised: {total}");
    if many && seeds.start == 0 {
        branches::assert_reached_by_this_thread();
    }
}

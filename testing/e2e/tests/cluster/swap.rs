//! Under steady load, every member of a Go etcd cluster is replaced in place by the server under
//! test, one at a time, and then swapped back. No acknowledged write is lost, no watch has a gap,
//! no lease expires early, and clients get errors only from a stopped member or during an election.
//!
//! `OXETCD_SWAP_CYCLES` sets the number of cycles (20 for the full run, alternating between SIGTERM
//! and SIGKILL). The full run starts with a control run that has the same seed and uses only Go
//! etcd. Problems that the control run also shows are printed but tolerated. Spontaneous elections
//! excuse errors, so their number may exceed the control run's by only a few.

use e2e::clusters::{RunResult, Scenario, StopMode, kinds, wait_for_calls};
use e2e::{count, runtime, server_under_test};
use harness::{ClusterOptions, Network, reference};
use std::collections::BTreeMap;
use std::path::PathBuf;
use workload::Plan;

const MEMBERS: usize = 3;

/// Extra spontaneous elections that are blamed on the machine. A busy one causes about one per
/// hundred swaps.
const EXTRA_ELECTIONS_MAX: usize = 2;

/// Swaps all members to `other` and back, once per cycle. Also returns how many swaps hit the
/// leader.
fn run(seed: u64, other: &PathBuf, modes: &[[StopMode; 2]]) -> (RunResult, u64) {
    let go = reference().unwrap().program("etcd");
    let options = ClusterOptions {
        programs: vec![go.clone(); MEMBERS],
        // Low enough that snapshots are taken during the run.
        arguments: vec!["--snapshot-count=2000".to_owned()],
        network: Network::Loopback,
    };
    runtime().block_on(async {
        let mut scenario = Scenario::start(&options, |endpoints| Plan::new(seed, endpoints));
        let mut leaders = 0;
        scenario.wait_for_revisions(100).await;
        for (cycle, [there, back]) in modes.iter().enumerate() {
            for (program, mode) in [(other, there), (&go, back)] {
                for step in 0..MEMBERS {
                    let position = (cycle + step) % MEMBERS;
                    leaders += u64::from(scenario.restart(position, *mode, Some(program)).await);
                }
            }
        }
        scenario.wait_for_comparisons(1).await;
        // Twice the floor on responses, which does not count every kind of call.
        wait_for_calls(&scenario.load, 1000 * modes.len() as u64).await;
        (scenario.finish().await, leaders)
    })
}

#[test]
fn members_are_swapped_under_load_and_put_back() {
    let cycles = count("OXETCD_SWAP_CYCLES", 1);
    let seed = count("OXETCD_SEED", 1);
    let full = cycles > 1;
    let modes: Vec<[StopMode; 2]> = (0..cycles)
        .map(|cycle| match (full, cycle % 2) {
            (false, _) => [StopMode::Terminate, StopMode::Kill],
            (true, 0) => [StopMode::Terminate; 2],
            (true, _) => [StopMode::Kill; 2],
        })
        .collect();
    let control = full.then(|| {
        let (result, leaders) = run(seed, &reference().unwrap().program("etcd"), &modes);
        result.print(&format!("control with Go etcd only, {leaders} swaps of the leader"));
        result
    });
    let (result, leaders) = run(seed, &server_under_test(), &modes);
    let swaps = cycles * 2 * MEMBERS as u64;
    result.print(&format!("{swaps} swaps, {leaders} of them of the leader"));
    if let Some(control) = &control {
        let allowed = control.spontaneous_elections + EXTRA_ELECTIONS_MAX;
        let elections = result.spontaneous_elections;
        assert!(elections <= allowed, "{elections} spontaneous elections, {allowed} allowed");
    }
    let allowed = control.as_ref().map_or(BTreeMap::new(), |control| kinds(&control.unexcused));
    let control_found = control.map_or(BTreeMap::new(), |control| control.report.found);
    let found = result.report.found.keys();
    let new: Vec<_> = found.filter(|kind| !control_found.contains_key(kind)).collect();
    assert!(new.is_empty(), "{new:?}: {}", result.report);
    let stray = kinds(&result.unexcused);
    let stray: Vec<_> = stray.keys().filter(|kind| !allowed.contains_key(*kind)).collect();
    assert!(stray.is_empty(), "{stray:?}: {:#?}", result.unexcused);
    assert_eq!(result.kept_lost, 0, "a lease that was kept alive expired");
    assert!(result.compared > 0 && leaders > 0);
    assert!(result.report.counts.responses > 500 * cycles, "{}", result.report.counts);
}

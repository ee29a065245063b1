//! What the clients of a follower notice of its slow or hung WAL, in virtual time.

use std::time::Duration;

use node::Node;
use node::stepped::Worker;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest};

use crate::disks::delay_syncs;
use crate::leaders::leader;
use crate::load::{nodes, wait_until_all_serve};
use crate::plan::{ELECTION, TICK};
use crate::side_cluster::call;
use crate::sim::{Exit, Sim};
use crate::testing::{cluster, cluster_with};

const SLOW_SYNC: Duration = Duration::from_millis(300);

fn follower(sim: &Sim) -> (usize, Node) {
    let number = (leader(sim).unwrap() + 1) % 3;
    (number, sim.node(number).unwrap())
}

/// Sends a put and then a linearizable read. Returns the time that both took.
fn write_and_read(sim: &mut Sim, node: &Node) -> Result<Duration, String> {
    let (start, kernel, node) = (sim.kernel.now(), sim.kernel.clone(), node.clone());
    let (sender, took) = std::sync::mpsc::sync_channel(1);
    let put = Some(PutRequest { key: "k".into(), ..Default::default() });
    call(sim, async move {
        node.propose_as_root(InternalRaftRequest { put, ..Default::default() }).await?;
        node.linearize().await.map(|()| sender.send(kernel.now().since(start)).unwrap())
    })?;
    Ok(took.try_recv().unwrap())
}

fn pass(sim: &mut Sim, time: Duration) {
    sim.run_until(sim.kernel.now() + time, |_| false);
}

#[test]
fn slow_syncs_delay_no_request() {
    let sim = &mut cluster(3);
    let (number, node) = follower(sim);
    delay_syncs(sim, number, SLOW_SYNC);
    for pause in [ELECTION, TICK].repeat(10) {
        let took = write_and_read(sim, &node).unwrap();
        assert!(took < SLOW_SYNC / 10, "{took:?}");
        pass(sim, pause);
        assert!(!node.is_wal_stalled());
    }
}

#[test]
fn hung_wal_stops_applying_and_readiness_until_it_responds() {
    let sim = &mut cluster(3);
    let (number, node) = follower(sim);
    sim.pause_part(number, Worker::Log, 20 * ELECTION);
    write_and_read(sim, &node).unwrap();
    pass(sim, 4 * ELECTION);
    assert!(!node.is_wal_stalled());
    pass(sim, ELECTION + 2 * TICK);
    assert!(node.is_wal_stalled());
    assert!(write_and_read(sim, &node).is_err());
    wait_until_all_serve(sim).unwrap();
    assert!(!node.is_wal_stalled());
}

#[test]
fn members_stay_ready_for_reads_while_all_wals_hang() {
    let sim = &mut cluster(3);
    let (_, node) = follower(sim);
    (0..3).for_each(|number| sim.pause_part(number, Worker::Log, 20 * ELECTION));
    assert!(write_and_read(sim, &node).is_err());
    assert!(!nodes(sim).iter().any(Node::is_wal_stalled));
}

/// Cuts the power of a follower that has served a write that its WAL lacks.
fn cut_power_while_ahead() -> (Sim, usize, i64) {
    let mut sim = cluster_with(3, |options| options.batch_age = Duration::ZERO);
    let (number, node) = follower(&sim);
    pass(&mut sim, ELECTION);
    sim.pause_part(number, Worker::Log, 4 * ELECTION);
    write_and_read(&mut sim, &node).unwrap();
    pass(&mut sim, 3 * ELECTION);
    assert!(sim.machines[number].running().unwrap().is_applying_ahead());
    sim.terminate(number, Exit::PowerCut);
    (sim, number, node.view().read.revision())
}

#[test]
fn write_that_was_applied_ahead_returns_after_a_power_cut() {
    let (mut sim, number, revision) = cut_power_while_ahead();
    sim.start(number, 0, 0);
    assert!(sim.run_until(sim.kernel.now() + 10 * ELECTION, |sim| {
        sim.node(number).is_some_and(|node| node.view().read.revision() == revision)
    }));
    assert!(!sim.oracles.has_violations(), "{:?}", sim.oracles.violations());
}

#[cfg(feature = "planted-bugs")]
#[test]
fn database_commit_ahead_of_the_wal_is_detected() {
    if harness::ran_in_child() {
        return;
    }
    env::planted::plant(Some("commit-before-wal"));
    let violations = cut_power_while_ahead().0.oracles.violations().concat();
    assert!(violations.contains("the database is ahead of the WAL"), "{violations}");
}

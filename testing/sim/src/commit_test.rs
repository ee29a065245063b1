//! When the database is committed with the default flags, in virtual time.

use node::{Node, Options};
use proto::etcdserverpb::{self as pb, InternalRaftRequest};
use simenv::Operation;

use crate::load::nodes;
use crate::plan::{ELECTION, TICK};
use crate::side_cluster::call;
use crate::sim::Sim;
use crate::testing::cluster_with;

/// Three idle members that have committed everything.
fn cluster(configure: fn(&mut Options)) -> Sim {
    let mut sim = cluster_with(3, |it| {
        let Options { batch_interval, batch_age, batch_limit, .. } = Options::default();
        (it.batch_interval, it.batch_age, it.batch_limit) =
            (batch_interval, batch_age, batch_limit);
        configure(it);
    });
    sim.run_until(sim.kernel.now() + 10 * ELECTION, |_| false);
    assert!(nodes(&sim).iter().all(is_committed));
    sim
}

fn is_committed(node: &Node) -> bool {
    node.view().read.committed().position().index == node.view().index
}

fn put(bytes: usize) -> InternalRaftRequest {
    let put =
        pb::PutRequest { key: "k".into(), value: vec![1; bytes].into(), ..Default::default() };
    InternalRaftRequest { put: Some(put), ..Default::default() }
}

fn write(sim: &mut Sim, request: InternalRaftRequest) {
    let node = nodes(sim).swap_remove(0);
    call(sim, async move { node.propose_as_root(request).await.map(drop) }).unwrap();
    sim.run_until(sim.kernel.now() + TICK / 2, |_| false);
}

#[test]
fn an_update_costs_one_sync_until_the_batch_is_old() {
    const UPDATES: u64 = 50;
    const VALUE_BYTES: u64 = 2000;
    let Options { batch_interval, batch_age, .. } = Options::default();
    // Long enough for a commit that is due, and for the WAL to record the commit index.
    let commit_delay = 3 * batch_interval;

    let sim = &mut cluster(|_| {});
    let syncs = |sim: &Sim| [0, 1, 2].map(|it| sim.machines[it].disk.counts().of(Operation::Sync));
    let start = sim.kernel.now();
    let before = syncs(sim);
    for _ in 0..UPDATES {
        write(sim, put(VALUE_BYTES as usize));
    }
    sim.run_until(sim.kernel.now() + commit_delay, |_| false);
    assert_eq!(syncs(sim), before.map(|count| count + UPDATES));
    for (machine, node) in sim.machines.iter().zip(nodes(sim)) {
        assert!(node.maintenance().sizes().reported_in_use() >= UPDATES * VALUE_BYTES);
        let left = machine.disk.killed_at(sim.kernel.now());
        let wal = wal::read_only(&left, &machine.options.paths.wal, &Default::default()).unwrap();
        assert_eq!(wal.hard_state.commit, node.view().index.get());
    }
    let deadline = start + batch_age + commit_delay;
    assert!(sim.run_until(deadline, |sim| nodes(sim).iter().all(is_committed)));
}

#[test]
fn a_given_interval_a_near_quota_and_a_role_are_not_delayed() {
    let check = |configure: fn(&mut Options), request| {
        let sim = &mut cluster(configure);
        write(sim, request);
        sim.run_until(sim.kernel.now() + 2 * TICK, |sim| nodes(sim).iter().all(is_committed))
    };
    assert!(!check(|_| {}, put(300_000)));
    assert!(check(|it| it.batch_age = std::time::Duration::ZERO, put(1)));
    assert!(check(|it| it.settings.quota = apply::Quota::Bytes(1 << 20), put(300_000)));
    let auth_role_add = Some(pb::AuthRoleAddRequest { name: "role".to_owned() });
    assert!(check(|_| {}, InternalRaftRequest { auth_role_add, ..Default::default() }));
}

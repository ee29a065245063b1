//! Clusters with the default timeouts and limits under faults of all members, in virtual time.

use proto::etcdserverpb::{self as pb, InternalRaftRequest};
use simenv::Operation;

use super::*;
use crate::leaders::leader;
use crate::load::LEASE_TTL;
use crate::network::NetworkFaults;
use crate::testing::{cluster, cluster_with};

const SYNCS: [Duration; 2] = [SLOW_SYNC, Duration::from_secs(3)];

#[test]
fn slow_syncs_on_all_members_fail_no_request() {
    for (members, time) in [(2, SYNCS[0]), (3, SYNCS[0]), (3, SYNCS[1]), (5, SYNCS[1])] {
        let errors = survives(&mut cluster(members), SharedFault::SlowSyncs(time));
        assert_eq!(errors, Ok(Vec::new()), "{members} members, {time:?}");
    }
}

#[test]
fn leases_outlive_a_pause_of_all_members_and_still_expire() {
    let hangs = [Worker::Apply, Worker::Log, Worker::Commit, Worker::Raft].map(SharedFault::Hang);
    for fault in [SharedFault::Freeze].into_iter().chain(hangs) {
        let sim = &mut cluster(3);
        assert_eq!(survives(sim, fault), Ok(Vec::new()), "{fault:?}");
        assert!(nodes(sim).iter().all(has_lease));
        sim.run_until(sim.kernel.now() + Duration::from_secs(LEASE_TTL as u64 + 1), |_| false);
        assert!(!nodes(sim).iter().any(has_lease), "{fault:?}");
    }
}

#[test]
fn slow_peers_fail_no_read_and_no_renewal() {
    let sim = &mut cluster(3);
    let (node, load) = (nodes(sim).swap_remove(0), Load::default());
    assert!(grant_lease(sim, &node));
    for delay_max in [ELECTION * 4 / 10, ELECTION * 8 / 10] {
        sim.net.set_faults(NetworkFaults { delay: 1_000_000, delay_max, ..NetworkFaults::NONE });
        load.run(sim, 15 * ELECTION);
    }
    assert_eq!(load.outcomes().errors, [""; 0]);
    assert!(has_lease(&node));
}

#[test]
fn slow_members_elect_a_leader() {
    for (members, pre_vote) in [(3, true), (5, true), (3, false)] {
        for time in SYNCS {
            let sim = &mut cluster_with(members, |options| options.pre_vote = pre_vote);
            assert_eq!(elects_with_slow_syncs(sim, time), Ok(()), "{members}, {pre_vote}");
        }
    }
}

#[test]
fn stall_of_the_leader_alone_moves_the_leadership() {
    for time in SYNCS.into_iter().chain([Duration::from_hours(1)]) {
        let sim = &mut cluster(3);
        Load::default().run(sim, 3 * ELECTION);
        let stalled = leader(sim).unwrap();
        disks::delay_syncs(sim, stalled, time);
        Load::default().run(sim, 4 * ELECTION);
        assert!(leader(sim).is_some_and(|next| next != stalled), "{time:?}");
    }
}

#[test]
fn stall_that_reaches_the_leader_first_keeps_its_term_and_resets_no_lease() {
    let sim = &mut cluster(3);
    Load::default().run(sim, 3 * ELECTION);
    let number = leader(sim).unwrap();
    let node = nodes(sim).swap_remove(number);
    assert!(grant_lease(sim, &node));
    sim.pause_part(number, Worker::Log, ELECTION);
    Load::default().run(sim, REQUEST_INTERVAL);
    let (term, last) = node.raft().last;
    (0..3).for_each(|number| sim.pause_part(number, Worker::Log, 3 * ELECTION));
    sim.run_until(sim.kernel.now() + 4 * ELECTION, |_| false);
    assert_eq!(node.raft().last, (term, last.next()), "one probe");
    // A reset when the probe is applied would keep the lease for three more seconds.
    assert!(sim.run_until(sim.kernel.now() + 5 * ELECTION / 2, |_| !has_lease(&node)));
}

#[test]
fn auto_defrag_leaves_the_members_healthy() {
    let sim = &mut cluster_with(3, |options| {
        (options.auto_defrag, options.settings.gates.stop_grpc_on_defrag) = (true, true);
        options.settings.quota = apply::Quota::Bytes(2 << 20);
    });
    let node = nodes(sim).swap_remove(0);
    let (load, writer) = (Load::default(), node.clone());
    load.send(sim, "churn", async move {
        for bytes in [600_000, 0] {
            let value = vec![0; bytes].into();
            let put = Some(pb::PutRequest { key: "k".into(), value, ..Default::default() });
            writer.propose_as_root(InternalRaftRequest { put, ..Default::default() }).await?;
        }
        let compaction = Some(pb::CompactionRequest { revision: 3, physical: false });
        let request = InternalRaftRequest { compaction, ..Default::default() };
        writer.propose_as_root(request).await.map(drop)
    });
    for is_large in [true, false] {
        assert!(sim.run_until(sim.kernel.now() + SERVE_TIMEOUT, |_| {
            assert!(!*node.maintenance().reported_defrag().borrow(), "NOT_SERVING");
            (node.maintenance().sizes().committed() > 600_000) == is_large
        }));
    }
}

/// A scrub that finds a bad page or a read error takes its member out of the quorum.
#[test]
fn members_that_start_together_scrub_in_turns() {
    let interval = Duration::from_secs(18);
    let sim = &mut cluster_with(3, |options| options.scrub_interval = interval);
    let reads = |sim: &Sim| [0, 1, 2].map(|it| sim.machines[it].disk.counts().of(Operation::Read));
    sim.run_until(sim.kernel.now() + interval / 2, |_| false);
    let mut scrubbed = std::collections::BTreeSet::new();
    for _ in 0..2 * interval.as_secs() {
        let before = reads(sim);
        sim.run_until(sim.kernel.now() + Duration::from_secs(1), |_| false);
        let reading: Vec<usize> = (0..3).filter(|it| reads(sim)[*it] > before[*it]).collect();
        assert!(reading.len() <= 1, "{reading:?} scrub at once");
        scrubbed.extend(reading);
    }
    assert_eq!(scrubbed.len(), 3);
}

#[cfg(feature = "planted-bugs")]
#[test]
#[ignore = "long run"]
fn each_check_fails_with_its_planted_bug() {
    if harness::ran_in_child() {
        return;
    }
    let tests: [(&str, fn()); 4] = [
        ("stalled-leader-always-yields", slow_syncs_on_all_members_fail_no_request),
        ("lease-clock-never-stops", leases_outlive_a_pause_of_all_members_and_still_expire),
        ("slow-votes-time-out", slow_members_elect_a_leader),
        ("scrubs-coincide", members_that_start_together_scrub_in_turns),
    ];
    for (bug, test) in tests {
        env::planted::plant(Some(bug));
        assert!(std::panic::catch_unwind(test).is_err(), "{bug}");
    }
}

//! What a follower's clients notice of a failing leader, with default settings, in virtual time.

use proto::oxetcd::v1::event::Kind;

use super::*;
use crate::testing::{cluster, cluster_with};

/// Asserts that no request failed, and that none took longer than `longest`.
fn assert_nothing_fails(side: &Side, longest: Duration) {
    assert_eq!(side.observed.other_errors, []);
    assert_eq!(side.observed.failed_writes, []);
    assert!(side.observed.longest <= longest, "{side:?}");
}

/// Asserts that some writes and nothing else failed, each with the error for a leader failure.
fn assert_orphans_fail(side: &Side, longest: Duration) {
    let Observed { other_errors, failed_writes, .. } = &side.observed;
    let expected = Status::from(EtcdError::TimeoutDueToLeaderFail);
    assert_eq!(*other_errors, []);
    assert!(!failed_writes.is_empty() && failed_writes.iter().all(|error| *error == expected));
    assert!(side.observed.longest <= longest, "{side:?}");
}

/// Three members that bind no forwarded proposal, as if their leader were Go etcd.
fn unbound_cluster() -> Sim {
    let sim = cluster(3);
    (0..3).for_each(|number| sim.net.hide_binding(number));
    sim
}

/// Three members that send a snapshot to a follower as soon as it lags by a few entries.
fn cluster_with_short_logs() -> Sim {
    cluster_with(3, |options| (options.snapshot_count, options.catchup_entries) = (5, 1))
}

fn repeated_proposals(sim: &Sim, number: usize) -> f64 {
    sim.machines[number].metric("oxetcd_proposals_repeated_total").unwrap()
}

fn wait(sim: &mut Sim, time: Duration) {
    sim.run_until(sim.kernel.now() + time, |_| false);
}

#[test]
fn killed_leader_is_replaced_before_the_election_timeout_and_no_request_fails() {
    for members in [3, 5] {
        let [follower, _] = survives(&mut cluster(members), Fault::Kill).unwrap();
        assert_nothing_fails(&follower, ELECTION / 10);
    }
}

#[test]
fn removal_of_the_leader_fails_no_request() {
    let sim = &mut cluster(3);
    // A removal is refused until the connections are this old.
    wait(sim, 5 * ELECTION);
    let [follower, _] = survives(sim, Fault::Removal).unwrap();
    assert_eq!(sim.voters().len(), 2);
    assert_nothing_fails(&follower, ELECTION / 10);
}

#[test]
fn writes_of_both_sides_outlast_a_frozen_or_cut_off_leader() {
    for fault in [Fault::Freeze, Fault::Cut] {
        let [follower, old_leader] = survives(&mut cluster(3), fault).unwrap();
        assert_nothing_fails(&follower, ELECTION * 5 / 2);
        assert_nothing_fails(&old_leader, FREEZE + ELECTION / 2);
    }
}

#[test]
fn unbound_writes_to_a_lost_leader_do_not_wait_for_their_timeout() {
    for (fault, longest) in [(Fault::Kill, ELECTION / 2), (Fault::Freeze, ELECTION * 5 / 2)] {
        let [follower, _] = survives(&mut unbound_cluster(), fault).unwrap();
        assert_orphans_fail(&follower, longest);
    }
}

#[test]
fn deaf_followers_writes_fail_only_across_a_snapshot() {
    let [follower, _] = survives(&mut cluster(3), Fault::DeafFollower).unwrap();
    assert_nothing_fails(&follower, 3 * ELECTION);

    let [follower, _] = survives(&mut cluster_with_short_logs(), Fault::DeafFollower).unwrap();
    assert!(!follower.can_prove_losses);
    assert_orphans_fail(&follower, 3 * ELECTION);
}

/// Kills the leader once it has sent a follower's write to the other follower alone, which
/// therefore wins. Returns how often the write was applied, and how often it was repeated.
fn write_that_the_next_leader_has() -> (i64, f64) {
    let sim = &mut cluster(3);
    let old = leader(sim).unwrap();
    let origin = (old + 1) % 3;
    let heir = (old + 2) % 3;
    let clients = Clients::of(sim.node(origin).unwrap());

    sim.net.cut(old, origin);
    sim.net.cut(heir, old);
    clients.write(sim);
    wait(sim, REQUEST_INTERVAL);
    sim.net.restore_links();
    sim.terminate(old, Exit::Killed);
    wait(sim, ELECTION);

    assert_eq!(leader(sim), Some(heir));
    assert!(clients.is_done() && clients.observed().failed_writes.is_empty());
    (clients.applied(), repeated_proposals(sim, origin))
}

#[test]
fn write_that_the_next_leader_has_is_not_repeated() {
    assert_eq!(write_that_the_next_leader_has(), (1, 0.0));
}

#[test]
fn write_outlasts_two_leaders() {
    let sim = &mut cluster(5);
    let first = leader(sim).unwrap();
    // The most distant member campaigns too late to win.
    let origin = (first + 1) % 5;
    sim.net.set_distance(origin, 2 * REQUEST_INTERVAL);
    let clients = Clients::of(sim.node(origin).unwrap());

    clients.write(sim);
    sim.terminate(first, Exit::Killed);
    assert!(
        sim.run_until(sim.kernel.now() + ELECTION, |sim| repeated_proposals(sim, origin) > 0.0)
    );
    let second = leader(sim).unwrap();
    assert_ne!(second, origin);
    sim.terminate(second, Exit::Killed);
    wait(sim, 2 * ELECTION);

    assert!(clients.is_done() && clients.observed().failed_writes.is_empty());
    assert_eq!((clients.applied(), repeated_proposals(sim, origin)), (1, 2.0));
}

#[test]
fn write_is_not_repeated_after_its_caller_has_left() {
    let sim = &mut cluster(3);
    let old = leader(sim).unwrap();
    let origin = (old + 1) % 3;
    let node = sim.node(origin).unwrap();
    let clients = Clients::of(node.clone());
    let (leave, left) = tokio::sync::oneshot::channel::<()>();

    sim.net.cut(origin, old);
    sim.spawn(Box::pin(async move {
        tokio::select! {
            biased;
            _ = left => {}
            _ = put(&node) => unreachable!("the leader never gets the write"),
        }
    }));
    wait(sim, REQUEST_INTERVAL);
    drop(leave);
    sim.net.restore_links();
    sim.terminate(old, Exit::Killed);
    wait(sim, ELECTION);

    assert!(leader(sim).is_some());
    assert_eq!((clients.applied(), repeated_proposals(sim, origin)), (0, 0.0));
}

/// Kills 20 leaders of three voters that are `round_trip` apart. Asserts that both survivors know a
/// new leader within 300 ms and eight round trips, although the election timeout is 5 s.
fn assert_fast_failovers(round_trip: Duration) {
    let sim = &mut cluster_with(3, |options| {
        options.election_ticks *= 5;
        options.settings.election *= 5;
    });
    for number in 0..3 {
        sim.net.set_distance(number, round_trip / 2);
    }
    let limit = Duration::from_millis(300) + 8 * round_trip;

    for kill in 0..20 {
        let old = leader(sim).unwrap();
        let node = sim.node(old).unwrap();
        let old_id = node.member_id();
        if kill % 2 == 1 {
            // With a write on its way to only one follower, the survivors' logs differ.
            sim.net.cut(old, (old + 1 + kill / 2 % 2) % 3);
            Clients::of(node).run(sim, REQUEST_INTERVAL);
            sim.net.restore_links();
        }

        let killed_at = sim.kernel.now();
        sim.terminate(old, Exit::Killed);
        let has_new_leader = |node: &Node| node.has_leader() && node.raft().leader != old_id;
        sim.run_until(killed_at + SERVE_TIMEOUT, |sim| nodes(sim).iter().all(has_new_leader));
        let took = sim.kernel.now().since(killed_at);
        assert!(took <= limit, "failover {kill} took {took:?}");

        sim.start(old, 0, 0);
        assert!(sim.run_until(sim.kernel.now() + SERVE_TIMEOUT, |sim| sim.node(old).is_some()));
        wait_until_all_serve(sim).unwrap();
    }
}

#[test]
fn failover_is_fast_between_adjacent_members() {
    assert_fast_failovers(Duration::ZERO);
}

#[test]
fn failover_is_fast_with_a_round_trip_of_20_ms() {
    assert_fast_failovers(Duration::from_millis(20));
}

#[test]
fn failover_is_fast_with_a_round_trip_of_150_ms() {
    assert_fast_failovers(Duration::from_millis(150));
}

#[test]
fn a_leader_is_expected_throughout_a_short_election() {
    for is_killed in [true, false] {
        let sim = &mut cluster(3);
        let old = leader(sim).unwrap();
        let node = sim.node(old).unwrap();
        if is_killed {
            sim.terminate(old, Exit::Killed);
        } else {
            sim.spawn(Box::pin(async move { node.cluster().transfer_leadership().await }));
        }
        let end = sim.kernel.now() + 2 * ELECTION;
        assert!(sim.run_until(end, |sim| !nodes(sim).iter().all(Node::has_leader)));
        assert!(nodes(sim).iter().all(Node::expects_leader));
        assert!(!sim.run_until(end, |sim| !nodes(sim).iter().all(Node::expects_leader)));
    }
}

#[test]
fn without_a_quorum_a_leader_is_expected_for_one_election_timeout() {
    let sim = &mut cluster(3);
    let (old, start) = (leader(sim).unwrap(), sim.kernel.now());
    let survivor = sim.node((old + 1) % 3).unwrap();
    sim.terminate((old + 2) % 3, Exit::Killed);
    sim.terminate(old, Exit::Killed);
    sim.run_until(start + ELECTION * 8 / 10, |_| false);
    assert!(!survivor.has_leader() && survivor.expects_leader());
    sim.run_until(start + ELECTION * 11 / 10, |_| false);
    assert!(!survivor.expects_leader());
}

#[test]
fn a_member_that_is_cut_off_expects_no_leader() {
    for offset in [0, 1] {
        let sim = &mut cluster(3);
        let number = (leader(sim).unwrap() + offset) % 3;
        let node = sim.node(number).unwrap();
        for other in [(number + 1) % 3, (number + 2) % 3] {
            sim.net.cut(number, other);
            sim.net.cut(other, number);
        }
        assert!(sim.run_until(sim.kernel.now() + 3 * ELECTION, |_| !node.has_leader()));
        // Raft counts whole ticks, so its timeout can be a tick short.
        sim.run_until(sim.kernel.now() + ELECTION / 10, |_| false);
        assert!(!node.expects_leader());
    }
}

#[test]
fn without_pre_vote_followers_wait_for_the_election_timeout() {
    let sim = &mut cluster_with(3, |options| options.pre_vote = false);
    let (old, term) = (leader(sim).unwrap(), nodes(sim)[0].term());
    sim.terminate(old, Exit::Killed);
    sim.run_until(sim.kernel.now() + ELECTION * 8 / 10, |_| false);
    assert!(nodes(sim).iter().all(|node| node.term() == term && node.has_leader()));
}

#[test]
fn killed_leader_is_replaced_in_one_term_on_slow_disks() {
    let sim = &mut cluster(3);
    let (old, term) = (leader(sim).unwrap(), nodes(sim)[0].term());
    (0..3).for_each(|number| disks::delay_syncs(sim, number, SLOW_SYNC));
    let clients = Clients::of(sim.node(old).unwrap());
    clients.run(sim, ELECTION);
    sim.terminate(old, Exit::Killed);
    assert!(sim.run_until(sim.kernel.now() + SERVE_TIMEOUT, |sim| leader(sim).is_some()));
    assert!(nodes(sim).iter().all(|node| node.term().get() == term.get() + 1));
}

#[test]
fn transfer_fails_no_request() {
    for mut sim in [cluster(3), unbound_cluster()] {
        for side in survives(&mut sim, Fault::Transfer).unwrap() {
            assert_nothing_fails(&side, ELECTION / 10);
        }
    }
}

#[test]
fn no_write_waits_for_a_heartbeat_during_a_transfer() {
    let sim = &mut cluster(3);
    for transfer in 0..40 {
        let old = leader(sim).unwrap();
        let follower = sim.node((old + 1 + transfer % 2) % 3).unwrap();
        let clients = Clients::of(follower);
        super::transfer(sim, old);

        // Some of these writes meet each step of the transfer.
        for _ in 0..20 {
            clients.write(sim);
            sim.run_until(sim.kernel.now() + Duration::from_millis(2), |_| false);
        }
        sim.run_until(sim.kernel.now() + ELECTION / 2, |_| false);

        let observed = clients.observed();
        assert_ne!(leader(sim), Some(old));
        assert!(observed.pending == 0 && observed.failed_writes.is_empty(), "{observed:?}");
        assert!(observed.longest < ELECTION / 10, "transfer {transfer}: {observed:?}");
    }
}

#[test]
fn follower_that_loses_only_its_own_link_causes_no_election() {
    survives(&mut cluster(3), Fault::Resets(100)).unwrap();
    survives(&mut cluster(5), Fault::Resets(10)).unwrap();
}

#[test]
fn slow_or_stalled_leader_hands_over_without_a_failed_request() {
    for time in [SLOW_SYNC, 4 * ELECTION] {
        let sim = &mut cluster(3);
        let old = sim.node(leader(sim).unwrap()).unwrap();
        let [follower, _] = survives(sim, Fault::SlowSyncs(time)).unwrap();
        assert_nothing_fails(&follower, 2 * ELECTION);
        let (sender, mut report) = tokio::sync::oneshot::channel();
        sim.spawn(Box::pin(async move { _ = sender.send(old.inspection().report().await) }));
        sim.run_until(sim.kernel.now() + ELECTION, |_| false);
        let events = report.try_recv().unwrap().events;
        let mut elections = events.iter().filter(|event| event.kind() == Kind::Election);
        assert_eq!(elections.any(|event| event.text.starts_with("handed")), time == SLOW_SYNC);
    }
}

#[test]
fn slow_leader_that_must_stay_delays_no_write_of_a_follower() {
    let sim = &mut cluster_with(3, |options| options.slow_leader_handover = false);
    let old = leader(sim).unwrap();
    let node = sim.node((old + 1) % 3).unwrap();
    let clients = Clients::of(node);
    disks::delay_syncs(sim, old, SLOW_SYNC);
    for _ in 0..250 {
        clients.run(sim, REQUEST_INTERVAL);
        let writes = clients.observed().writes;
        assert!(clients.applied() >= writes - 1, "write {writes}");
    }
    assert_eq!(leader(sim), Some(old));
}

#[test]
fn slowness_that_follows_the_leadership_moves_it_once_per_member() {
    let sim = &mut cluster(3);
    let clients = Clients::of(nodes(sim).swap_remove(0));
    let term = clients.node.term();
    for _ in 0..30 {
        sim.machines.iter().for_each(|machine| machine.disk.clear_fault());
        leader(sim).into_iter().for_each(|number| disks::delay_syncs(sim, number, SLOW_SYNC));
        clients.run(sim, ELECTION);
    }
    assert!((2..=3).contains(&(clients.node.term().get() - term.get())));
}

#[cfg(feature = "planted-bugs")]
#[test]
fn each_way_to_apply_a_write_twice_is_detected() {
    if harness::ran_in_child() {
        return;
    }
    let cases: [(_, fn() -> Sim, _); 3] = [
        ("proposed-again", unbound_cluster, Fault::Freeze),
        ("bound-proposal-forwarded", || cluster(3), Fault::Transfer),
        ("lost-across-snapshot", cluster_with_short_logs, Fault::DeafFollower),
    ];
    for (bug, cluster, fault) in cases {
        env::planted::plant(Some(bug));
        let violation = survives(&mut cluster(), fault).err();
        assert_eq!(violation.as_deref(), Some("a write is repeated"), "{bug}");
    }

    for bug in ["lost-on-new-term", "lost-before-caller-is-taken"] {
        env::planted::plant(Some(bug));
        assert_eq!(write_that_the_next_leader_has(), (2, 1.0), "{bug}");
    }
}

//! Planted differences with default settings, in virtual time.

use super::*;
use crate::testing::{cluster, cluster_with};
use crate::trace::Lines;

fn diverge(sim: &mut Sim, part: Part) -> usize {
    let victim = plant(sim, part).unwrap();
    expect(sim, SERVE_TIMEOUT, "it is out of service", |sim| outages(sim) == [victim]).unwrap();
    victim
}

/// Writes until a leader has compacted its log.
fn write_past_a_snapshot(sim: &mut Sim) {
    Load::default().run(sim, 10 * ELECTION);
}

fn short_log(options: &mut node::Options) {
    (options.snapshot_count, options.catchup_entries) = (8, 4);
}

#[test]
fn each_difference_takes_the_member_out_of_service_until_a_resync() {
    let report = &mut Sim::new(0, Vec::new(), Lines::Last(0));
    (0..crate::count("OXETCD_SEEDS", 12)).for_each(|seed| _ = run(report, &Plan::of(seed)));
    assert_eq!(report.oracles.violations(), [""; 0]);
}

#[test]
fn operator_can_choose_the_minority_and_no_two_serving_members_differ() {
    for part in [Part::Key, Part::Value] {
        let sim = &mut cluster(3);
        let (kept, rng) = (diverge(sim, part), &mut sim.kernel.rng());
        let (from, first, last) =
            (nodes(sim)[kept].member_id().get(), (kept + 1) % 3, (kept + 2) % 3);
        resync(sim, first, from, rng).unwrap();
        let has_flipped = |sim: &mut Sim| {
            let out = outages(sim);
            assert!(out.contains(&last) || out.len() == 2, "{part:?}: {out:?}");
            out == [last]
        };
        expect(sim, SERVE_TIMEOUT, "the majority flips", has_flipped).unwrap();
        resync(sim, last, 0, rng).unwrap();
        all_agree(sim).unwrap();
    }
}

#[test]
fn neither_of_two_voters_that_differ_serves_until_a_resync() {
    for part in PARTS {
        assert_eq!(splits_and_resyncs(&mut cluster(2), part), Ok(()), "{part:?}");
    }
}

#[test]
fn all_serve_without_enforcement() {
    for members in [2, 3] {
        let sim = &mut cluster_with(members, |options| options.enforce_agreement = false);
        plant(sim, Part::Key).unwrap();
        assert!(expect(sim, 2 * DETECTION_TIMEOUT, "", |sim| !outages(sim).is_empty()).is_err());
        assert!(nodes(sim).iter().all(|node| node.agreement().has_mismatch()));
    }
}

#[test]
fn member_that_serves_until_an_alarm_still_withholds_its_database() {
    let sim = &mut cluster_with(3, |it| it.checks.compaction = Some(Duration::from_secs(60)));
    let victim = plant(sim, Part::Key).unwrap();
    let disputed = |sim: &Sim| members_with(sim, |node| node.agreement().is_disputed());
    expect(sim, DETECTION_TIMEOUT, "it is disputed", |sim| disputed(sim) == [victim]).unwrap();
    assert!(outages(sim).is_empty());
    assert!(expect(sim, 29 * ELECTION, "", |sim| !outages(sim).is_empty()).is_err());
    expect(sim, 2 * ELECTION, "no alarm comes", |sim| outages(sim) == [victim]).unwrap();
}

#[test]
fn leases_do_not_age_while_no_voter_is_in_service() {
    let sim = &mut cluster(3);
    let lease_grant = Some(pb::LeaseGrantRequest { id: 7, ttl: 10 });
    let (all, request) = (nodes(sim), InternalRaftRequest { lease_grant, ..Default::default() });
    let node = all[0].clone();
    call(sim, async move { node.propose_as_root(request).await.map(drop) }).unwrap();
    let has_expired = |_: &mut Sim| all[0].view().leases.iter().next().is_none();
    all.iter().for_each(|node| node.outages().set(Outage::Repairing, true));
    assert!(expect(sim, 60 * ELECTION, "", has_expired).is_err());
    all[(leader(sim).unwrap() + 1) % 3].outages().set(Outage::Repairing, false);
    assert!(expect(sim, 8 * ELECTION, "", has_expired).is_err());
    expect(sim, 4 * ELECTION, "the lease expires", has_expired).unwrap();
}

#[test]
fn leases_age_as_soon_as_a_voter_serves_again() {
    let sim = &mut cluster(1);
    let node = nodes(sim).remove(0);
    let calls = async move {
        node.outages().set(Outage::Repairing, true);
        node.sleep(ELECTION).await;
        let lease_grant = Some(pb::LeaseGrantRequest { id: 7, ttl: 10 });
        node.propose_as_root(InternalRaftRequest { lease_grant, ..Default::default() }).await?;
        for expected in [10, 9] {
            node.sleep(Duration::from_millis(5)).await;
            let request = pb::LeaseTimeToLiveRequest { id: 7, keys: false };
            let response = node.leases().time_to_live(request, &|_| Ok(())).await?;
            assert_eq!(response.unwrap().ttl, expected);
            node.outages().set(Outage::Repairing, false);
        }
        Ok(())
    };
    call(sim, calls).unwrap();
}

#[test]
fn outage_ends_by_itself_when_the_value_is_overwritten() {
    let sim = &mut cluster(3);
    diverge(sim, Part::Value);
    let put = Some(pb::PutRequest { key: "key".into(), ..Default::default() });
    let (node, request) = (nodes(sim).remove(0), InternalRaftRequest { put, ..Default::default() });
    call(sim, async move { node.propose_as_root(request).await.map(drop) }).unwrap();
    expect(sim, DETECTION_TIMEOUT, "all serve", |sim| outages(sim).is_empty()).unwrap();
}

#[test]
fn raft_snapshot_keeps_a_diverged_database() {
    let sim = &mut cluster_with(3, short_log);
    let victim = diverge(sim, Part::Key);
    Load::default().run(sim, 2 * ELECTION);
    sim.terminate(victim, Exit::Killed);
    write_past_a_snapshot(sim);
    start(sim, victim).unwrap();
    all_agree(sim).unwrap();
    assert!(has_kept_database(sim, victim));
}

#[test]
fn member_that_a_raft_snapshot_has_repaired_stays_the_leader() {
    let sim = &mut cluster_with(3, short_log);
    let (victim, rng) = (diverge(sim, Part::Key), &mut sim.kernel.rng());
    Load::default().run(sim, 2 * ELECTION);
    sim.terminate(victim, Exit::PowerCut);
    write_past_a_snapshot(sim);
    returns_to_service(sim, victim, rng).unwrap();
    assert!(expect(sim, DETECTION_TIMEOUT, "", |sim| leader(sim) != Some(victim)).is_err());
}

#[test]
fn diverged_member_votes_but_sends_no_snapshot() {
    let sim = &mut cluster_with(3, short_log);
    let victim = diverge(sim, Part::Key);
    let (lagging, old_leader) = ((victim + 1) % 3, (victim + 2) % 3);
    let right = nodes(sim)[old_leader].view().digest();
    Load::default().run(sim, 2 * ELECTION);
    sim.terminate(lagging, Exit::Killed);
    write_past_a_snapshot(sim);
    sim.terminate(old_leader, Exit::Killed);
    let node = start(sim, lagging).unwrap();
    expect(sim, SERVE_TIMEOUT, "it leads", |sim| leader(sim) == Some(victim)).unwrap();
    assert!(expect(sim, DETECTION_TIMEOUT, "", |_| node.view().digest() != right).is_err());
    start(sim, old_leader).unwrap();
    wait_until_all_serve(sim).unwrap();
    assert_eq!(node.view().digest(), right);
}

/// Members of two releases would take each other for diverged.
#[test]
fn hashes_do_not_change_within_a_digest_version() {
    let view_with = |part| {
        let sim = &mut cluster(2);
        let victim = plant(sim, part).unwrap();
        wait_until_all_serve(sim).unwrap();
        nodes(sim)[1 - victim].view()
    };
    let [put, lease, user] = [Part::Value, Part::Lease, Part::User].map(view_with);
    let mut value = 0;
    put.read.visit_value_hashes(0, 0..3, 1, &mut |_, hash| value = hash).unwrap();
    let hashes = [put.digest().keys, value, lease.digest().leases, user.digest().auth];
    assert_eq!(
        (apply::Digest::VERSION, hashes),
        (
            1,
            [
                0x04b2_658e_33de_6b0c,
                0x47fd_c0b8_62df_2d1f,
                0x6c54_cc54_7f49_8129,
                0xb191_d19a_43ef_fcf4
            ]
        )
    );
}

//! Forwarded renewals in the situations in which a follower's term must not replace the leader's
//! heartbeats. Each revokes a lease, and requires that no later renewal succeeds.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use node::Node;
use node::stepped::Worker;
use peer_api::{Method, PeerRequest, RenewalRequest};
use prost::Message;
use proto::error::{Code, Status};
use proto::etcdserverpb::{InternalRaftRequest, LeaseGrantRequest, LeaseRevokeRequest};
use types::LeaseId;

use crate::leaders::leader;
use crate::load::{Load, SERVE_TIMEOUT, nodes, wait_until_all_serve};
use crate::plan::{ELECTION, Plan, TICK};
use crate::side_cluster::{self, call, expect, replace_leader_unnoticed};
use crate::sim::{Exit, Sim};

const LEASE: LeaseId = LeaseId(7);
/// In seconds. Only the revocation ends the lease.
const TTL: i64 = 3600;

/// Runs the phase for one seed in four, on three or five voters in turn.
pub(crate) fn run(sim: &mut Sim, plan: &Plan) -> Option<()> {
    let mut plan = plan.clone();
    // Only the phase may change the leader.
    plan.flags.pre_vote = true;
    plan.flags.has_priorities = false;

    match plan.seed % 8 {
        1 => side_cluster::run(sim, &Plan { members: 3, spares: 1, ..plan }, "renewals", |sim| {
            wait_until_all_serve(sim)?;
            side_cluster::add_learner(sim, 3)?;
            beside_a_replaced_leader(sim, 3, |_| 3)?;
            before_the_first_commit(sim)
        }),
        5 => side_cluster::run(sim, &Plan { members: 5, spares: 0, ..plan }, "renewals", |sim| {
            beside_a_replaced_leader(sim, 5, |leader| (leader + 1) % 5)
        }),
        _ => Some(()),
    }
}

/// Grants the lease on a cluster that serves, and returns the leader's machine.
fn grant(sim: &mut Sim) -> Result<usize, String> {
    wait_until_all_serve(sim)?;
    let node = nodes(sim).swap_remove(0);
    let lease_grant = Some(LeaseGrantRequest { id: LEASE.get(), ttl: TTL });
    let request = InternalRaftRequest { lease_grant, ..Default::default() };
    call(sim, async move { node.propose_as_root(request).await.map(drop) })?;

    wait_until_all_serve(sim)?;
    Ok(leader(sim).ok_or("no leader")?)
}

async fn revoke(node: Node) -> Result<(), Status> {
    let lease_revoke = Some(LeaseRevokeRequest { id: LEASE.get() });
    node.propose_as_root(InternalRaftRequest { lease_revoke, ..Default::default() }).await.map(drop)
}

fn refused(is_renewed: bool) -> Result<(), Status> {
    if is_renewed {
        return Err(Status::new(Code::Unknown, "a revoked lease is renewed".to_owned()));
    }
    Ok(())
}

async fn renew(node: Node) -> Result<(), Status> {
    refused(node.leases().renew(LEASE, &|_| Ok(())).await.is_ok())
}

/// Passes a renewal to a former leader. A follower sends one if its term changes while the request
/// waits for a connection, or if the leader's URL still reaches that member.
async fn renew_at(former_leader: Node, follower: Node) -> Result<(), Status> {
    let term = follower.term().get();
    let renewal = RenewalRequest { id: LEASE.get(), follower: follower.member_id().get(), term };
    let request = PeerRequest {
        url: String::new(),
        method: Method::Post,
        path: peer_api::RENEWAL.path.to_owned(),
        cluster: None,
        token: None,
        body: Some(("", renewal.encode_to_vec().into())),
        timeout: SERVE_TIMEOUT,
    };
    refused(former_leader.serve_peer(request).await.status == 200)
}

/// The leader and one follower, which are no quorum, do not hear that the others have moved on.
/// `follower_of` chooses that follower's machine from the leader's.
fn beside_a_replaced_leader(
    sim: &mut Sim,
    voters: usize,
    follower_of: impl Fn(usize) -> usize,
) -> Result<(), String> {
    let old = grant(sim)?;
    let follower = follower_of(old);
    let others = Vec::from_iter((0..voters).filter(|number| ![old, follower].contains(number)));
    replace_leader_unnoticed(sim, old, follower, &others)?;

    let all = nodes(sim);
    let load = Load::default();
    call(sim, revoke(all[others[0]].clone()))?;
    load.send(sim, "uninformed follower", renew(all[follower].clone()));
    load.send(sim, "later term", renew_at(all[old].clone(), all[others[0]].clone()));

    sim.run_until(sim.kernel.now() + TICK, |_| false);
    sim.net.restore_links();
    load.finish(sim);
    load.outcomes().errors.pop().map_or(Ok(()), Err)
}

/// The next of three voters to lead has the revocation, but does not know that it is committed.
fn before_the_first_commit(sim: &mut Sim) -> Result<(), String> {
    let old = grant(sim)?;
    let all = nodes(sim);
    let [next, follower] = [1, 2].map(|offset| (old + offset) % 3);

    // Only `next` stores the entry, so only it can be elected.
    sim.net.cut(old, follower);
    let before = all[old].raft().last;
    let is_revoked = Arc::new(AtomicBool::new(false));
    let (revoking, flag) = (revoke(all[old].clone()), Arc::clone(&is_revoked));
    sim.spawn(Box::pin(async move { flag.store(revoking.await.is_ok(), Ordering::Relaxed) }));
    expect(sim, SERVE_TIMEOUT, "a follower gets the entry", |_| all[next].raft().last > before)?;
    sim.net.cut(old, next);

    // Rarely, that entry was another one, such as a checkpoint.
    if !sim.run_until(sim.kernel.now() + ELECTION / 2, |_| is_revoked.load(Ordering::Relaxed)) {
        return Ok(());
    }
    sim.terminate(old, Exit::Killed);
    expect(sim, SERVE_TIMEOUT, "that follower leads", |_| all[next].raft().is_leader)?;

    // The first commit needs this follower's sync.
    sim.pause_part(follower, Worker::Log, ELECTION / 2);
    call(sim, renew(all[follower].clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::Lines;

    /// The violations of the phase among these many seeds.
    fn violations(seeds: u64) -> Vec<String> {
        let mut violations = Vec::new();
        for seed in 0..seeds {
            let plan = Plan::of(seed);
            let sim = &mut Sim::new(seed, plan.options(), Lines::Last(0));
            run(sim, &plan);
            let found = sim.oracles.violations().iter();
            violations.extend(found.map(|violation| format!("seed {seed}: {violation}")));
        }
        violations
    }

    #[test]
    fn revoked_lease_is_not_renewed_on_a_followers_term() {
        assert_eq!(violations(crate::count("OXETCD_SEEDS", 8)), [""; 0]);
    }

    #[cfg(feature = "planted-bugs")]
    #[test]
    fn each_planted_bug_renews_a_revoked_lease() {
        if harness::ran_in_child() {
            return;
        }
        for (bug, request) in [
            ("learner-confirms-renewal", "uninformed follower"),
            ("renewal-before-first-commit", "request"),
            ("renewal-ignores-term", "later term"),
            ("two-of-five-renew", "uninformed follower"),
        ] {
            env::planted::plant(Some(bug));
            let expected = format!("renewals: {request}: ");
            let found = violations(8);
            let is_expected = |it: &String| it.contains(&expected) && it.ends_with("is renewed");
            assert!(found.iter().any(is_expected), "{bug}: {found:?}");
        }
    }
}

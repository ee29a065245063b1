//! Starts removed members again while faults are injected, and reports their removal as a peer's
//! transport does.
//!
//! From that report on, a member must be out of service, commit no new request, win no election, and
//! exit. What an old majority does before any contact is no fault.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use node::Node;
use peer_api::Incoming;
use proto::etcdserverpb::{AlarmRequest, InternalRaftRequest};
use proto::outage::Outage;
use types::{MemberId, Term};

use crate::kernel::Owner;
use crate::members::Role;
use crate::network::number_of;
use crate::plan::ELECTION;
use crate::sim::{Exit, Sim};

const DIAL_INTERVAL: Duration = Duration::from_millis(400);
/// The removed members start at one in this many dials.
const START_ODDS: u64 = 40;
/// The doubt and the delay take four election timeouts, and may first wait for a slow disk.
const EXIT_TIMEOUT: Duration = ELECTION.saturating_mul(70);

/// The first report that a process has received.
struct Report {
    owner: Owner,
    at: Monotonic,
    term: Term,
}

/// Runs until the faults stop. `is_restored` tells whether the cluster's past has a restore.
pub(super) fn begin(sim: &mut Sim, is_restored: bool) {
    dial(sim, is_restored, BTreeMap::new(), true);
}

fn dial(sim: &mut Sim, is_restored: bool, mut reports: BTreeMap<usize, Report>, starts: bool) {
    for number in 0..sim.machines.len() {
        let machine = &sim.machines[number];
        if !matches!(machine.role, Role::Removed | Role::Stranded) {
            continue;
        }
        reports.retain(|of, report| *of != number || report.owner == machine.owner());
        match sim.node(number) {
            _ if sim.faults_stopped => sim.terminate(number, Exit::Killed),
            Some(node) => {
                if let Some(report) = reports.get(&number) {
                    check(sim, number, &node, report);
                } else if let Some(sender) = reporter(sim, number, &node) {
                    let report = report(sim, number, &node, sender);
                    // A member that has replaced the sender may not have recorded the restore yet.
                    // It then looks like one from before the restore, whose report proves nothing.
                    let may_be_foreign = is_restored && is_replaced(sim, sender);
                    if !may_be_foreign || node.outages().has(Outage::Removed) {
                        reports.insert(number, report);
                    }
                }
                write(sim, number, node, reports.contains_key(&number));
            }
            None if starts => sim.start_process(number, 0, 0),
            None => {}
        }
    }
    if !sim.faults_stopped {
        let starts = sim.kernel.below(START_ODDS) == 0;
        sim.kernel.after(DIAL_INTERVAL, move |sim| dial(sim, is_restored, reports, starts));
    }
}

/// A reachable peer that lists the member as removed.
fn reporter(sim: &Sim, number: usize, node: &Node) -> Option<MemberId> {
    let reports = |peer: usize| {
        peer != number
            && !sim.net.is_cut(number, peer)
            && !sim.net.is_cut(peer, number)
            && sim.node(peer).is_some_and(|it| it.view().cluster.is_removed(node.member_id()))
    };
    let view = node.view();
    let mut peers = view.cluster.members();
    Some(peers.find(|it| it.peer_urls.iter().filter_map(|url| number_of(url)).any(reports))?.id)
}

fn is_replaced(sim: &Sim, member: MemberId) -> bool {
    sim.newest_cluster().is_some_and(|cluster| cluster.is_removed(member))
}

fn report(sim: &Sim, number: usize, node: &Node, sender: MemberId) -> Report {
    let (kernel, owner, exiting) = (sim.kernel.clone(), sim.machines[number].owner(), node.clone());
    kernel.trace(&sim.machines[number].name(), format_args!("is removed, says {sender}"));
    if node.raft().is_leader && sim.machines[number].role == Role::Stranded {
        kernel.event("past: an old majority's leader learns of its removal");
    }
    node.receive(Incoming::RemovedBy(sender));
    let exit = async move {
        exiting.removed().await;
        kernel.event("past: a removed member exits");
        kernel.after(Duration::ZERO, move |sim| sim.terminate(number, Exit::Killed));
    };
    sim.kernel.spawn(owner, Box::pin(exit));
    Report { owner, at: sim.kernel.now(), term: node.raft().term }
}

fn check(sim: &mut Sim, number: usize, node: &Node, report: &Report) {
    // Only a stranded member is never paused.
    let is_stranded = sim.machines[number].role == Role::Stranded;
    let violation = if node.outages().current().is_none() {
        "is in service"
    } else if node.raft().is_leader && node.raft().term > report.term {
        "wins an election"
    } else if is_stranded && sim.kernel.now().since(report.at) > EXIT_TIMEOUT {
        "does not exit"
    } else {
        return;
    };
    sim.oracles.report(format!("m{} {violation} after the report of its removal", number + 1));
}

/// Proposes a request that changes nothing. It bypasses the API, so only raft can keep it back.
fn write(sim: &Sim, number: usize, node: Node, is_reported: bool) {
    let kernel = sim.kernel.clone();
    let request =
        InternalRaftRequest { alarm: Some(AlarmRequest::default()), ..Default::default() };
    let write = async move {
        if node.propose_as_root(request).await.is_ok() && is_reported {
            let violation = format!("m{} commits after the report of its removal", number + 1);
            kernel.after(Duration::ZERO, |sim| sim.oracles.report(violation));
        }
    };
    sim.kernel.spawn(sim.machines[number].owner(), Box::pin(write));
}

//! The past of a run's cluster: it was restored, or forced and grown again, or both, or it is old.
//!
//! A simulation of its own plays that past without faults, and the run begins on its disks. The past
//! writes no key, so the clients' history starts on an empty store. `returning` starts the removed members.

mod aged;
mod returning;

pub(crate) use aged::count_crossing;

use std::time::Duration;

use checker::Base;
use env::{Monotonic, WallTime};
use membership::{Change, Member};
use node::{ClusterState, Options};
use offline::restore::NewCluster;
use proto::etcdserverpb::{InternalRaftRequest, LeaseGrantRequest};

use crate::backups::directory;
use crate::load::SERVE_TIMEOUT;
use crate::machine::Machine;
use crate::members::Role;
use crate::network::url;
use crate::plan::{Past, Plan};
use crate::side_cluster::{call, expect};
use crate::sim::{Exit, Sim};
use crate::trace::Lines;

/// The members that `--force-new-cluster` removes. They are a majority of the old cluster.
const STRANDED: usize = 2;
/// The offset of the wall clocks, in nanoseconds. Request IDs must not repeat in the run.
const LONG_AGO: i64 = -30 * 86_400_000_000_000;
/// A lease makes the restored data differ from an empty store, so that a quorum must confirm it.
const LEASE: LeaseGrantRequest = LeaseGrantRequest { id: i64::MAX - 8, ttl: 3 };

/// Gives the members the disks of the plan's past, and adds the machines of the stranded members.
/// Returns the state on which the clients' history starts.
pub(crate) fn inherit(sim: &mut Sim, plan: &Plan) -> Option<Base> {
    let Some(past) = plan.past else { return Some(Base::default()) };
    let hosts = sim.machines.len();
    let is_forced = matches!(past, Past::Forced | Past::RestoredAndForced);
    let stranded = hosts..hosts + if is_forced { STRANDED } else { 0 };
    let options = Plan { spares: plan.spares + stranded.len(), ..plan.clone() }.options();
    let lines = if sim.kernel.lines() == Lines::Printed { Lines::Printed } else { Lines::Last(0) };
    let old = &mut Sim::new(plan.seed, options.clone(), lines);
    // Without a bump, the added members replay the forced entries instead of receiving a snapshot.
    old.machines[0].options.force_new_cluster_bump = is_without_bump(plan).then_some(0);
    let played = play(old, past, plan.members, stranded.clone());
    if let Some(violation) = old.oracles.violations().first().cloned().or(played.err()) {
        sim.oracles.report(format!("the cluster's past: {violation}"));
        return None;
    }
    let hand_over = |machine: &mut Machine| {
        let former = &old.machines[machine.number];
        let end = old.kernel.now().max(former.disk.time());
        machine.set_disk(former.disk.crash_at(end).nothing(), Monotonic(0));
        if past != Past::Restored {
            (machine.id, machine.has_run) = (former.id, true);
            machine.options.cluster_state = ClusterState::Existing;
        }
    };
    sim.machines[..plan.members].iter_mut().for_each(hand_over);
    for number in stranded {
        let mut machine = Machine::new(number, options[number].clone());
        hand_over(&mut machine);
        machine.role = Role::Stranded;
        sim.machines.push(machine);
    }
    returning::begin(sim, past != Past::Forced);
    if past == Past::Aged {
        for machine in &mut sim.machines {
            machine.initial_uptime = aged::UPTIME;
        }
    }

    let bumped = old.node(0).and_then(|node| node.view().read.bumped_compact_revision());
    let base = |revision| Base { revision, compact_revision: revision, kvs: Vec::new() };
    Some(bumped.map(base).unwrap_or_default())
}

/// A third of the seeds give `--force-new-cluster` the amount 0, and the others none.
pub(crate) const fn is_without_bump(plan: &Plan) -> bool {
    plan.seed.is_multiple_of(3)
}

fn play(
    sim: &mut Sim,
    past: Past,
    members: usize,
    stranded: impl Iterator<Item = usize>,
) -> Result<(), String> {
    let all = Vec::from_iter(0..members);
    if past == Past::Restored {
        return restore(sim, past, &all);
    }
    if past == Past::Aged {
        restore(sim, past, &all)?;
        return start(sim, &all);
    }
    let first = Vec::from_iter([0].into_iter().chain(stranded));
    if past == Past::RestoredAndForced {
        restore(sim, past, &first)?;
    }
    start(sim, &first)?;
    first.iter().for_each(|number| sim.terminate(*number, Exit::PowerCut));
    sim.oracles.fork();
    let options = &mut sim.machines[0].options;
    (options.force_new_cluster, options.settings.strict_reconfig_check) = (true, false);
    start(sim, &[0])?;
    (1..members).try_for_each(|number| add(sim, number))?;
    // The removals must be in the database, or the next start would listen to the removed members.
    let node = sim.node(0).ok_or("the survivor has exited")?;
    call(sim, async move { node.maintenance().committed_snapshot().await.map(drop) })
}

/// Restores `members` from the directory of a sole member.
fn restore(sim: &mut Sim, past: Past, members: &[usize]) -> Result<(), String> {
    start(sim, &[0])?;
    let node = sim.node(0).ok_or("the first member has exited")?;
    call(sim, async move {
        let grant = InternalRaftRequest { lease_grant: Some(LEASE), ..Default::default() };
        node.propose_as_root(grant).await?;
        node.maintenance().committed_snapshot().await.map(drop)
    })?;
    sim.terminate(0, Exit::Killed);
    sim.oracles.fork();
    let (source, source_paths) =
        (sim.machines[0].disk.clone(), sim.machines[0].options.paths.clone());
    let initial = initial_cluster(members).parse().expect("the URLs are valid");
    for &number in members {
        sim.erase(number);
        let Machine { disk, options, .. } = &sim.machines[number];
        let Options { name, peer_urls, initial_cluster_token: token, paths, .. } = options;
        let restored = directory::build(disk, paths, |to| {
            let cluster = NewCluster::new(name, peer_urls, &initial, token)?;
            if past == Past::Aged {
                directory::from_survivor(
                    &source,
                    &source_paths,
                    &cluster,
                    aged::REVISION_BUMP,
                    to,
                )?;
                aged::advance_raft_state(&cluster, to)
            } else {
                directory::from_survivor(&source, &source_paths, &cluster, 0, to)
            }
        });
        restored.map_err(|error| error.message().to_owned())?;
    }
    let done = sim.machines.iter().map(|machine| machine.disk.time()).max();
    sim.run_until(done.unwrap_or_default() + Duration::from_millis(1), |_| false);
    Ok(())
}

/// Adds a voter to the members before it.
fn add(sim: &mut Sim, number: usize) -> Result<(), String> {
    let options = &mut sim.machines[number].options;
    options.cluster_state = ClusterState::Existing;
    let id = membership::ids::added_member_id(&options.peer_urls, WallTime(0));
    let change = Change::Add(Member { id, peer_urls: vec![url(number)], ..Member::default() });
    let node = sim.node(0).ok_or("the survivor has exited")?;
    call(sim, async move { node.cluster().change_members(change).await.map(drop) })?;
    let knows = |sim: &Sim, it| sim.node(it).is_some_and(|it| it.view().cluster.is_member(id));
    expect(sim, SERVE_TIMEOUT, "all know the new member", |sim| {
        (0..number).all(|it| knows(sim, it))
    })?;
    start(sim, &Vec::from_iter(0..=number))
}

/// Starts those of `members` that are down, and waits until all are in service as one cluster.
fn start(sim: &mut Sim, members: &[usize]) -> Result<(), String> {
    for &number in members {
        sim.machines[number].options.initial_cluster = initial_cluster(members);
        sim.start(number, 0, LONG_AGO);
    }
    let serves = |node: node::Node| {
        let cluster = &node.view().cluster;
        let published = cluster.members().filter(|it| !it.attributes.client_urls.is_empty());
        published.count() == members.len()
            && node.has_leader()
            && node.outages().current().is_none()
    };
    expect(sim, SERVE_TIMEOUT, "all members serve", |sim| {
        members.iter().all(|number| sim.node(*number).is_some_and(serves))
    })
}

fn initial_cluster(members: &[usize]) -> String {
    Vec::from_iter(members.iter().map(|it| format!("m{}={}", it + 1, url(*it)))).join(",")
}

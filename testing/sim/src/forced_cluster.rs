//! A late phase of a run: all members crash amid writes and a membership change, and one
//! continues with `--force-new-cluster`. It must become the sole voter and keep every write in its
//! WAL, also if that start crashes, and after a restart without the flag.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use env::{Rng as _, SeededRng};
use membership::{Change, Member};
use proto::etcdserverpb::{InternalRaftRequest, PutRequest, RangeRequest};
use proto::raftpb::EntryType;
use types::MemberId;

use crate::members::Role;
use crate::past::is_without_bump;
use crate::persisted::Persisted;
use crate::plan::Plan;
use crate::run::within;
use crate::servers::ServerHandle;
use crate::sim::{Exit, Sim};

const PREFIX: &str = "forced/";
/// The puts before the membership change, and again after it.
const PUTS: u64 = 6;
/// The longest pause between two steps of this phase.
const PAUSE_MICROS: u64 = 8000;
/// Long enough for the strict reconfiguration check to trust the peer connections.
const SETTLE_TIME: Duration = Duration::from_secs(6);
const START_TIMEOUT: Duration = Duration::from_secs(90);

/// The keys whose puts were acknowledged.
#[derive(Clone, Default)]
struct Acknowledged(Arc<Mutex<BTreeSet<Bytes>>>);

impl Acknowledged {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<Bytes>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs the phase on a converged cluster.
pub(crate) fn run(sim: &mut Sim, plan: &Plan, rng: &mut SeededRng) -> Option<()> {
    sim.run_until(sim.kernel.now() + SETTLE_TIME, |_| false);
    let mut all = sim.servers.all();
    // Without peers, corruption that is still undetected could not be repaired.
    all.retain(|one| {
        sim.machines[one.number].role == Role::Member && sim.oracles.corrupted != Some(one.number)
    });
    let survivor = &all[rng.below(all.len() as u64) as usize];
    let (number, acknowledged) = (survivor.number, Acknowledged::default());
    for put in 0..2 * PUTS {
        if put == PUTS {
            change_members(sim, survivor, rng);
        }
        write(sim, &all[rng.below(all.len() as u64) as usize], put, &acknowledged);
        pause(sim, rng);
    }
    // The coverage counters describe the fault phase.
    let counters = (sim.exits, sim.oracles.compared);
    for other in 0..sim.machines.len() {
        crash(sim, other, rng);
        sim.machines[other].role = if other == number { Role::Member } else { Role::Removed };
    }
    sim.oracles.fork();
    let mut keys = logged_keys(sim, number)?;
    // A put may have been rejected for lack of space.
    keys.retain(|key| !plan.flags.has_small_quota() || acknowledged.lock().contains(key));

    sim.machines[number].options.force_new_cluster = true;
    sim.machines[number].options.force_new_cluster_bump = is_without_bump(plan).then_some(0);
    for _ in 0..rng.below(4) {
        sim.start(number, 0, 0);
        pause(sim, rng);
        crash(sim, number, rng);
    }
    serves_alone(sim, number, &keys)?;
    crash(sim, number, rng);
    sim.machines[number].options.force_new_cluster = false;
    serves_alone(sim, number, &keys)?;
    (sim.exits, sim.oracles.compared) = counters;
    Some(())
}

fn pause(sim: &mut Sim, rng: &mut SeededRng) {
    sim.run_until(sim.kernel.now() + Duration::from_micros(rng.below(PAUSE_MICROS)), |_| false);
}

fn crash(sim: &mut Sim, number: usize, rng: &mut SeededRng) {
    sim.terminate(number, if rng.below(2) == 0 { Exit::Killed } else { Exit::PowerCut });
}

fn write(sim: &mut Sim, through: &ServerHandle, number: u64, acknowledged: &Acknowledged) {
    let (node, acknowledged) = (through.node.clone(), acknowledged.clone());
    let key = Bytes::from(format!("{PREFIX}{number}"));
    let put = Some(PutRequest { key: key.clone(), ..PutRequest::default() });
    sim.spawn(Box::pin(async move {
        if node.propose_as_root(InternalRaftRequest { put, ..Default::default() }).await.is_ok() {
            acknowledged.lock().insert(key);
        }
    }));
}

/// Proposes a change. Often the leader receives nothing from then on, so that it stays uncommitted.
fn change_members(sim: &mut Sim, survivor: &ServerHandle, rng: &mut SeededRng) {
    let leader = sim.servers.all().into_iter().find(|one| one.node.raft().is_leader);
    let Some(leader) = leader else { return };
    let (cluster, me) = (leader.node.view().cluster.clone(), survivor.node.member_id());
    let stays_uncommitted = cluster.voters().count() > 1 && rng.below(3) > 0;
    let change = match (rng.below(4), cluster.members().find(|member| member.id != me)) {
        (0 | 1, _) if stays_uncommitted => Change::Remove(me),
        (2, Some(other)) => Change::Remove(other.id),
        _ => Change::Add(Member {
            id: MemberId(1),
            peer_urls: vec!["http://nowhere.invalid:2380".to_owned()],
            is_learner: rng.below(2) == 0,
            ..Member::default()
        }),
    };
    sim.kernel.trace("all", format_args!("{change:?} precedes the loss of the quorum"));
    let ServerHandle { node, number, .. } = leader;
    sim.spawn(Box::pin(async move { drop(node.cluster().change_members(change).await) }));
    if stays_uncommitted {
        // After the leader has checked its connections, and before any follower responds.
        sim.kernel.after(Duration::from_nanos(1), move |sim| {
            (0..sim.machines.len()).for_each(|from| sim.net.cut(from, number));
        });
    }
}

/// The keys that this phase's puts have in the synced part of a member's WAL. A power cut may still
/// lose the rest, which the member never acknowledged.
fn logged_keys(sim: &mut Sim, number: usize) -> Option<Vec<Bytes>> {
    let machine = &sim.machines[number];
    let synced = machine.disk.crash_at(sim.kernel.now()).nothing();
    let Some(persisted) = Persisted::of(&synced, &machine.options.paths) else {
        sim.oracles.report(format!("{} has no readable WAL", machine.name()));
        return None;
    };
    let entries = persisted.log.entries.into_iter();
    let keys = entries
        .filter(|entry| entry.entry_type == EntryType::Normal)
        .filter_map(|entry| Some(proto::decode::<InternalRaftRequest>(entry.data).ok()?.put?.key));
    Some(keys.filter(|key| key.starts_with(PREFIX.as_bytes())).collect())
}

/// Starts the survivor, and checks that it leads alone and has `keys`.
fn serves_alone(sim: &mut Sim, number: usize, keys: &[Bytes]) -> Option<()> {
    sim.start(number, 0, 0);
    within(sim, START_TIMEOUT, "the forced cluster has one member, which leads", |sim| {
        sim.node(number).is_some_and(|node| {
            let (raft, view) = (node.raft(), node.view());
            raft.is_leader && view.term == raft.term && view.cluster.members().count() == 1
        })
    })?;
    let view = sim.node(number)?.view();
    for key in keys {
        let found = view.read.range(&RangeRequest { key: key.clone(), ..RangeRequest::default() });
        if !found.is_ok_and(|found| found.kvs.len() == 1) {
            let key = key.escape_ascii();
            sim.oracles.report(format!("the forced cluster has lost the put of {key}"));
            return None;
        }
    }
    Some(())
}

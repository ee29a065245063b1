//! Plants a difference in a running member. It must go out of service in time, stay out across a
//! crash, give up the leadership, and return after a resync, also if that crashes. Of two voters,
//! both must go out of service.
//!
//! The difference is an entry that arrives altered. A backup would upload it, so this phase has a
//! cluster of its own, with the seed's settings.

use std::time::Duration;

use env::{Rng as _, SeededRng};
use node::Node;
use proto::authpb::UserAddOptions;
use proto::etcdserverpb::{self as pb, InternalRaftRequest};
use proto::outage::Outage;
use proto::oxetcd::v1::ResyncRequest;

use crate::load::{Load, SERVE_TIMEOUT, nodes, wait_until_all_serve};
use crate::oracle::agreement::MARKER;
use crate::plan::{ELECTION, Plan};
use crate::side_cluster::{self, call, expect};
use crate::sim::{Exit, Sim};

/// How long a member may serve with other keys, leases or users. A value may take a scrub longer.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// A resync takes about this long, so a crash at a random time can hit each of its steps.
const RESYNC_MICROS: u64 = 30_000;

/// What differs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Part {
    Key,
    Value,
    Lease,
    User,
}

const PARTS: [Part; 4] = [Part::Key, Part::Value, Part::Lease, Part::User];

/// Runs the phase for every other seed, and reports to `sim`.
pub(crate) fn run(sim: &mut Sim, plan: &Plan) -> Option<()> {
    let Some(part) = PARTS.get(plan.seed as usize % (2 * PARTS.len())) else { return Some(()) };
    let name = format!("with a planted {part:?}");
    side_cluster::run(
        sim,
        &Plan { members: plan.members.max(3), spares: 0, ..*plan },
        &name,
        |own| diverges_and_resyncs(own, *part),
    )?;

    if plan.members > 2 {
        return Some(());
    }
    let pair = Plan { members: 2, spares: 0, ..*plan };
    side_cluster::run(sim, &pair, &format!("two voters {name}"), |own| {
        splits_and_resyncs(own, *part)
    })
}

/// Neither of two voters may serve, also while the other is down, until one has the other's data.
fn splits_and_resyncs(sim: &mut Sim, part: Part) -> Result<(), String> {
    let rng = &mut sim.kernel.rng();
    let victim = plant(sim, part)?;
    let other = 1 - victim;
    let split = |sim: &Sim| members_with(sim, |node| node.outages().has(Outage::NoMajority));
    let timeout = detection_timeout(sim, part);
    expect(sim, timeout, "both are out of service", |sim| split(sim) == [0, 1])?;

    // On an empty database, the member would restart as `unconfirmed`.
    let node = nodes(sim).swap_remove(victim);
    call(sim, async move { node.maintenance().committed_snapshot().await.map(drop) })?;
    sim.terminate(victim, Exit::Killed);
    if expect(sim, DETECTION_TIMEOUT, "", |sim| split(sim) != [other]).is_ok() {
        return Err("the peer's silence ends the outage".to_owned());
    }
    start(sim, victim)?;
    expect(sim, SERVE_TIMEOUT, "both are out of service again", |sim| split(sim) == [0, 1])?;

    let from = nodes(sim)[other].member_id().get();
    resync(sim, victim, from, rng)?;
    all_agree(sim)
}

fn detection_timeout(sim: &Sim, part: Part) -> Duration {
    let scrubs = sim.machines.iter().map(|machine| machine.options.scrub_interval);
    DETECTION_TIMEOUT + scrubs.filter(|_| part == Part::Value).max().unwrap_or_default()
}

fn diverges_and_resyncs(sim: &mut Sim, part: Part) -> Result<(), String> {
    let rng = &mut sim.kernel.rng();
    let victim = plant(sim, part)?;
    let timeout = detection_timeout(sim, part);
    expect(sim, timeout, "only that member is out of service", |sim| outages(sim) == [victim])?;
    Load::default().run(sim, ELECTION);

    sim.terminate(victim, Exit::PowerCut);
    returns_to_service(sim, victim, rng)
}

/// Starts a diverged member, which must not serve or stay the leader until its database is replaced.
/// A raft snapshot does that if the member lags beyond the leader's log, and otherwise a resync.
fn returns_to_service(sim: &mut Sim, victim: usize, rng: &mut SeededRng) -> Result<(), String> {
    if !start(sim, victim)?.outages().has(Outage::Diverged) {
        return Err("a restart ends the outage".to_owned());
    }
    lead(sim, victim)?;
    // A new leader has caught up, so it has installed any snapshot.
    if !has_kept_database(sim, victim) {
        expect(sim, DETECTION_TIMEOUT, "another member leads", |sim| {
            leader(sim).is_some_and(|leader| leader != victim) && outages(sim) == [victim]
        })?;
        resync(sim, victim, 0, rng)?;
    }
    all_agree(sim)
}

/// Makes a follower apply another request than its peers. Returns that follower.
fn plant(sim: &mut Sim, part: Part) -> Result<usize, String> {
    wait_until_all_serve(sim)?;
    expect(sim, SERVE_TIMEOUT, "all are in service", |sim| outages(sim).is_empty())?;

    // Members compare the second entry of each term, and would report a log conflict instead.
    let node = nodes(sim).swap_remove(0);
    let alarm = Some(pb::AlarmRequest::default());
    let unchanging = InternalRaftRequest { alarm, ..Default::default() };
    call(sim, async move { node.propose_as_root(unchanging).await.map(drop) })?;

    let victim = (leader(sim).ok_or("no leader")? + 1) % sim.machines.len();
    sim.oracles.diverged = Some(victim);
    let put = |key: &'static str, value: &'static str| {
        Some(pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() })
    };
    let mut request = InternalRaftRequest::default();
    match part {
        Part::Key => request.put = put(MARKER, "value"),
        Part::Value => request.put = put("key", MARKER),
        Part::Lease => {
            let id = proto::varint::take(&mut MARKER.as_bytes()).expect("the marker is a varint");
            request.lease_grant = Some(pb::LeaseGrantRequest { id: id as i64, ttl: 3600 });
        }
        Part::User => {
            let (name, options) = (MARKER.to_owned(), Some(UserAddOptions { no_password: true }));
            request.auth_user_add =
                Some(pb::AuthUserAddRequest { name, options, ..Default::default() });
        }
    }
    let node = nodes(sim).swap_remove(victim);
    call(sim, async move { node.propose_as_root(request).await.map(drop) })?;
    Ok(victim)
}

/// Transfers the leadership to a member, and waits until it leads.
fn lead(sim: &mut Sim, number: usize) -> Result<(), String> {
    wait_until_all_serve(sim)?;
    let all = nodes(sim);
    let (old, to) = (all[leader(sim).ok_or("no leader")?].clone(), all[number].member_id());
    sim.spawn(Box::pin(async move { _ = old.cluster().move_leader(to).await }));
    expect(sim, SERVE_TIMEOUT, "the leadership moves", |sim| leader(sim) == Some(number))
}

/// Resyncs a member through crashes, and checks that it has kept a database.
fn resync(sim: &mut Sim, number: usize, from: u64, rng: &mut SeededRng) -> Result<(), String> {
    let node = nodes(sim).swap_remove(number);
    let request = ResyncRequest { member: node.member_id().get(), from };
    // This allows the member to exit, and to request a copy.
    sim.oracles.corrupted = Some(number);
    call(sim, async move { node.agreement().resync(request).await.map(drop) })?;
    expect(sim, SERVE_TIMEOUT, "the member exits", |sim| sim.machines[number].is_down())?;
    for _ in 0..rng.below(4) {
        sim.start(number, 0, 0);
        sim.run_until(sim.kernel.now() + Duration::from_micros(rng.below(RESYNC_MICROS)), |_| {
            false
        });
        sim.terminate(number, Exit::PowerCut);
    }
    start(sim, number)?;
    has_kept_database(sim, number).then_some(()).ok_or("the database is not kept".to_owned())
}

/// Whether a database with the marker, altered or not, is set aside.
fn has_kept_database(sim: &Sim, number: usize) -> bool {
    let (disk, marker) = (&sim.machines[number].disk, &MARKER.as_bytes()[..MARKER.len() - 1]);
    let kept = disk.files().into_iter().filter(|it| it.to_string_lossy().contains("db.replaced-"));
    kept.filter_map(|path| disk.content(&path))
        .any(|it| it.windows(marker.len()).any(|it| it == marker))
}

/// Waits until all serve, and has the oracles compare their states.
fn all_agree(sim: &mut Sim) -> Result<(), String> {
    expect(sim, SERVE_TIMEOUT, "all agree", |sim| {
        outages(sim).is_empty() && nodes(sim).iter().all(|node| !node.agreement().has_mismatch())
    })?;
    sim.oracles.diverged = None;
    wait_until_all_serve(sim)
}

fn start(sim: &mut Sim, number: usize) -> Result<Node, String> {
    sim.start(number, 0, 0);
    sim.run_until(sim.kernel.now() + SERVE_TIMEOUT, |sim| sim.node(number).is_some());
    sim.node(number).ok_or("the member does not start".to_owned())
}

fn members_with(sim: &Sim, property: impl Fn(Node) -> bool) -> Vec<usize> {
    (0..sim.machines.len()).filter(|number| sim.node(*number).is_some_and(&property)).collect()
}

fn leader(sim: &Sim) -> Option<usize> {
    members_with(sim, |node| node.raft().is_leader).pop()
}

/// The running members that are out of service.
fn outages(sim: &Sim) -> Vec<usize> {
    members_with(sim, |node| node.outages().current().is_some())
}

#[cfg(test)]
#[path = "divergence_test.rs"]
mod tests;

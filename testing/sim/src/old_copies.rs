//! A quorum starts on old copies of its disks, as reverted virtual machines do. The other members
//! then hold the only copy of some acknowledged writes.
//!
//! They must keep those writes, and give the reason if they cannot serve. A resync in either
//! direction must end the conflict.

use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use env::{Rng as _, SeededRng};
use node::Node;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest};
use proto::outage::Outage;
use proto::oxetcd::v1::ResyncRequest;
use simenv::SimDisk;

use crate::load::{SERVE_TIMEOUT, wait_until_all_serve};
use crate::plan::{ELECTION, Plan};
use crate::run::content;
use crate::side_cluster::{self, call, expect};
use crate::sim::{Exit, Sim};

/// The write that the old copies lack.
const ACKNOWLEDGED: &str = "<acknowledged>";
/// The entries that a leader keeps for a lagging follower. A busy quorum writes more.
const LOG_ENTRIES: u64 = 8;
/// How long a member may take to find the conflict, once it reaches the quorum.
const DETECTION_TIMEOUT: Duration = ELECTION.saturating_mul(10);

/// How the members that are ahead meet the quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Return {
    /// They start with the quorum, so one of them may be elected.
    Together,
    /// They start once the quorum has written.
    Late,
    /// The same, after the quorum has restarted. Its WALs no longer show where its term began.
    AfterRestart,
    /// They have kept running behind a partition.
    Reconnected,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    members: usize,
    /// All members are stopped for the copy, so both histories elect a leader at the same index.
    is_copied_cold: bool,
    /// The quorum writes until it can only send a snapshot.
    is_busy: bool,
    meeting: Return,
    /// The operator chooses the history of the members that are ahead.
    keeps_minority: bool,
}

impl Case {
    fn new(members: usize, rng: &mut SeededRng) -> Self {
        let meetings = [Return::Together, Return::Late, Return::AfterRestart, Return::Reconnected];
        Self {
            members,
            is_copied_cold: rng.below(2) == 0,
            is_busy: rng.below(3) != 0,
            meeting: meetings[rng.below(4) as usize],
            keeps_minority: rng.below(2) == 0,
        }
    }

    /// The machines that keep their disks, and those that get old copies.
    fn sides(&self) -> (Vec<usize>, Vec<usize>) {
        (0..self.members).partition(|number| *number < self.members / 2)
    }
}

/// Runs the phase for one seed in four.
pub(crate) fn run(sim: &mut Sim, plan: &Plan) -> Option<()> {
    if plan.seed % 4 != 1 {
        return Some(());
    }
    let members = if plan.members > 3 { 5 } else { 3 };
    run_case(sim, plan, Case::new(members, &mut SeededRng::new(plan.seed)))
}

fn run_case(sim: &mut Sim, plan: &Plan, case: Case) -> Option<()> {
    let mut plan = Plan { members: case.members, spares: 0, ..*plan };
    plan.flags.snapshot_count = plan.flags.snapshot_count.min(LOG_ENTRIES);
    plan.flags.catchup_entries = plan.flags.catchup_entries.min(LOG_ENTRIES);
    // No election may interrupt a write.
    plan.flags.pre_vote = true;
    plan.flags.has_priorities = false;

    side_cluster::run(sim, &plan, &format!("a quorum on old copies, {case:?}"), |sim| {
        revert_quorum(sim, case)?;
        let has_conflict = meet(sim, case)?;
        if has_conflict { resolve(sim, case) } else { Ok(()) }
    })
}

/// Copies the quorum's disks, acknowledges a write, and starts the quorum on the copies.
fn revert_quorum(sim: &mut Sim, case: Case) -> Result<(), String> {
    let (ahead, quorum) = case.sides();
    wait_until_all_serve(sim)?;
    await_service(sim, &Vec::from_iter(0..case.members))?;

    if case.is_copied_cold {
        (0..case.members).for_each(|number| sim.terminate(number, Exit::Killed));
    }
    let now = sim.kernel.now();
    let copies: Vec<SimDisk> =
        quorum.iter().map(|it| sim.machines[*it].disk.killed_at(now)).collect();
    if case.is_copied_cold {
        (0..case.members).for_each(|number| sim.start(number, 0, 0));
        await_service(sim, &Vec::from_iter(0..case.members))?;
    }

    // A member knows only of the commits that it has stored, and it has stored those in its database.
    put(sim, 0, ACKNOWLEDGED)?;
    for &number in &ahead {
        let node = running(sim, number)?;
        call(sim, async move {
            node.linearize().await?;
            node.maintenance().committed_snapshot().await.map(drop)
        })?;
    }

    // The terms up to a snapshot are stored within a second of it.
    pass(sim, 2 * ELECTION);

    sim.oracles.allows_forks = true;
    for &number in &ahead {
        if case.meeting == Return::Reconnected {
            for &other in &quorum {
                sim.net.cut(number, other);
                sim.net.cut(other, number);
            }
        } else {
            sim.terminate(number, Exit::Killed);
        }
    }

    quorum.iter().for_each(|number| sim.terminate(*number, Exit::Killed));
    // A leader among the others steps down, and the old processes' messages are gone.
    pass(sim, 5 * ELECTION);
    for (&number, copy) in quorum.iter().zip(copies) {
        sim.machines[number].set_disk(copy, sim.kernel.now());
        sim.start(number, 0, 0);
    }
    Ok(())
}

/// Lets the two sides meet, and checks that the write is kept. Returns whether they conflict.
fn meet(sim: &mut Sim, case: Case) -> Result<bool, String> {
    let (ahead, quorum) = case.sides();
    let all = Vec::from_iter(0..case.members);
    let is_out = |sim: &Sim, number: usize| {
        sim.node(number).is_some_and(|node| node.outages().has(Outage::LogConflict))
    };

    if case.meeting == Return::Together {
        ahead.iter().for_each(|number| sim.start(*number, 0, 0));
        expect(sim, SERVE_TIMEOUT, "each member serves or has found the conflict", |sim| {
            all.iter().all(|number| serves(sim, *number) || is_out(sim, *number))
        })?;
        let writer = all.iter().copied().find(|number| serves(sim, *number));
        write_more(sim, case, writer.ok_or("no member serves")?)?;
    } else {
        await_service(sim, &quorum)?;
        write_more(sim, case, quorum[0])?;
        if case.meeting == Return::AfterRestart {
            pass(sim, 3 * ELECTION);
            quorum.iter().for_each(|number| sim.terminate(*number, Exit::Killed));
            quorum.iter().for_each(|number| sim.start(*number, 0, 0));
            await_service(sim, &quorum)?;
        }

        sim.net.restore_links();
        if case.meeting != Return::Reconnected {
            ahead.iter().for_each(|number| sim.start(*number, 0, 0));
        }
        expect(sim, DETECTION_TIMEOUT, "the members that are ahead find the conflict", |sim| {
            ahead.iter().all(|number| is_out(sim, *number))
        })?;
    }

    pass(sim, 5 * ELECTION);
    if let Some(number) = ahead.iter().find(|number| !has_write(sim, **number)) {
        return Err(format!("m{} has lost the acknowledged write", number + 1));
    }
    if case.meeting != Return::Together {
        await_service(sim, &quorum)?;
    }
    Ok(all.iter().any(|number| is_out(sim, *number)))
}

/// Resyncs one side from the other. The write must then be served, or be in the files set aside.
fn resolve(sim: &mut Sim, case: Case) -> Result<(), String> {
    let all = Vec::from_iter(0..case.members);
    let (with, without): (Vec<usize>, Vec<usize>) = all.iter().partition(|it| has_write(sim, **it));
    let (kept, replaced) = if case.keeps_minority { (with, without) } else { (without, with) };

    let from = running(sim, kept[0])?.member_id().get();
    for &number in &replaced {
        resync(sim, number, from)?;
    }
    await_service(sim, &all)?;
    wait_until_all_serve(sim)?;

    for number in all {
        let node = running(sim, number)?;
        if node.agreement().has_mismatch() || has_write(sim, number) != case.keeps_minority {
            return Err(format!("m{} lacks the chosen data", number + 1));
        }
    }
    match replaced.iter().find(|number| !case.keeps_minority && !has_write_aside(sim, **number)) {
        Some(number) => Err(format!("the resync of m{} has discarded the write", number + 1)),
        None => Ok(()),
    }
}

fn resync(sim: &mut Sim, number: usize, from: u64) -> Result<(), String> {
    let node = running(sim, number)?;
    let request = ResyncRequest { member: node.member_id().get(), from };
    // This allows the member to request a copy.
    sim.oracles.corrupted = Some(number);
    call(sim, async move { node.agreement().resync(request).await.map(drop) })?;
    expect(sim, SERVE_TIMEOUT, "the member exits", |sim| sim.machines[number].is_down())?;

    sim.start(number, 0, 0);
    expect(sim, SERVE_TIMEOUT, "the member is back", |sim| sim.node(number).is_some())?;
    pass(sim, 3 * ELECTION);
    Ok(())
}

fn write_more(sim: &mut Sim, case: Case, number: usize) -> Result<(), String> {
    let count = if case.is_busy { 6 * LOG_ENTRIES } else { 0 };
    (0..count).try_for_each(|_| put(sim, number, "later"))
}

fn put(sim: &mut Sim, number: usize, key: &'static str) -> Result<(), String> {
    let node = running(sim, number)?;
    let put = Some(PutRequest { key: key.into(), ..Default::default() });
    let request = InternalRaftRequest { put, ..Default::default() };
    call(sim, async move { node.propose_as_root(request).await.map(drop) })
}

fn has_write(sim: &Sim, number: usize) -> bool {
    let found = sim.node(number).and_then(|node| content(number, &node.view()).ok());
    found.is_some_and(|found| found.kvs.iter().any(|kv| kv.key == ACKNOWLEDGED))
}

fn has_write_aside(sim: &Sim, number: usize) -> bool {
    let disk = &sim.machines[number].disk;
    let aside = disk.files().into_iter().filter(|it| it.to_string_lossy().contains("replaced-"));
    let key = ACKNOWLEDGED.as_bytes();
    aside.filter_map(|path| disk.content(&path)).any(|it| it.windows(key.len()).any(|it| it == key))
}

fn running(sim: &Sim, number: usize) -> Result<Node, String> {
    sim.node(number).ok_or_else(|| format!("m{} does not run", number + 1))
}

fn serves(sim: &Sim, number: usize) -> bool {
    let Some(node) = sim.node(number) else { return false };
    // Only the server's process sets the outage `not_ready`.
    let is_ready = pin!(node.ready()).poll(&mut Context::from_waker(Waker::noop())).is_ready();
    is_ready && node.has_leader() && node.outages().current().is_none()
}

fn await_service(sim: &mut Sim, members: &[usize]) -> Result<(), String> {
    expect(sim, SERVE_TIMEOUT, &format!("the machines {members:?} serve"), |sim| {
        members.iter().all(|number| serves(sim, *number))
    })
    .map_err(|error| {
        let state = |number: &usize| match sim.node(*number) {
            Some(node) => format!("{:?}, {:?}", node.outages().current(), node.raft()),
            None => sim.machines[*number].failure.clone(),
        };
        format!("{error}; {:?}", Vec::from_iter(members.iter().map(state)))
    })
}

fn pass(sim: &mut Sim, time: Duration) {
    sim.run_until(sim.kernel.now() + time, |_| false);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::Lines;

    #[test]
    fn member_that_is_ahead_of_its_quorum_keeps_its_writes() {
        let report = &mut Sim::new(0, Vec::new(), Lines::Last(0));
        let meetings = [Return::Together, Return::Late, Return::AfterRestart, Return::Reconnected];
        let first = crate::number("OXETCD_SEED", 0);
        for seed in first..first + crate::count("OXETCD_SEEDS", 8) {
            let case = Case {
                is_copied_cold: seed / 4 % 2 == 1,
                meeting: meetings[seed as usize % 4],
                ..Case::new(if seed % 3 == 2 { 5 } else { 3 }, &mut SeededRng::new(seed))
            };
            let passed = run_case(report, &Plan::of(seed), case);
            assert!(passed.is_some(), "seed {seed}: {:?}", report.oracles.violations());
        }
    }
}

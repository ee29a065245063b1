//! Rolls a member's disk back to an earlier state, as reverting a VM snapshot does.
//!
//! Raft guarantees nothing for a member that takes part without knowing of its loss. So the member
//! receives only heartbeats that reveal the loss, until it has recorded it. If none arrives in time,
//! it gets its real disk back.

use std::time::Duration;

use env::{Rng as _, SeededRng};
use proto::raftpb::{Message, MessageType};
use simenv::SimDisk;
use types::{Index, MemberId};

use crate::sim::{Exit, Sim};

/// The longest wait before a disk may return to its image.
const AGE_MAX_MILLIS: u64 = 8000;
/// How long the member has to notice.
const NOTICE_MAX: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// An earlier state of a member's disk.
struct Image {
    disk: SimDisk,
    number: usize,
    id: Option<MemberId>,
    /// The end of the member's log at some later time.
    last: Option<Index>,
}

/// A rollback that its member has not noticed yet.
pub(crate) struct Unnoticed {
    number: usize,
    real_disk: SimDisk,
}

/// Takes an image of a member's disk, and reverts to it later. The others must be a majority.
pub(crate) fn inject(sim: &Sim, number: usize, rng: &mut SeededRng) {
    let disk = sim.machines[number].disk.killed_at(sim.kernel.now());
    let image = Image { disk, number, id: sim.machines[number].id, last: None };
    let age = Duration::from_millis(rng.below(AGE_MAX_MILLIS));
    sim.kernel.after(age, move |sim| revert_when_outdated(sim, image));
}

/// Waits until the member follows a leader and has committed entries that the image lacks.
fn revert_when_outdated(sim: &mut Sim, mut image: Image) {
    let number = image.number;
    if sim.faults_stopped || sim.rollback.is_some() || sim.machines[number].id != image.id {
        return;
    }
    let status = sim.node(number).filter(node::Node::has_leader).map(|node| node.raft());
    if !status
        .is_some_and(|it| it.committed > *image.last.get_or_insert(it.last.1) && !it.is_leader)
    {
        return sim.kernel.after(POLL_INTERVAL, move |sim| revert_when_outdated(sim, image));
    }
    let real_disk = swap_disk(sim, number, image.disk, "is rolled back");
    sim.rollback = Some(Unnoticed { number, real_disk });
    sim.kernel.after(NOTICE_MAX, undo);
}

/// Returns the real disk to a member that has not noticed its rollback.
pub(crate) fn undo(sim: &mut Sim) {
    if let Some(Unnoticed { number, real_disk }) = sim.rollback.take() {
        swap_disk(sim, number, real_disk, "has not noticed, and gets its disk back");
    }
}

/// Restarts a member on `disk`, and returns its previous one.
fn swap_disk(sim: &mut Sim, number: usize, disk: SimDisk, event: &str) -> SimDisk {
    sim.terminate(number, Exit::Killed);
    let (machine, now) = (&mut sim.machines[number], sim.kernel.now());
    sim.kernel.trace(&machine.name(), format_args!("{event}"));
    let previous = machine.disk.clone();
    machine.set_disk(disk, now);
    machine.clear_faults(now);
    machine.closed = None;
    sim.start(number, 0, 0);
    previous
}

/// Whether a message must not reach a member, because it has not noticed its rollback.
pub(crate) fn withholds(sim: &Sim, to: usize, message: &Message) -> bool {
    let reveals = |node: node::Node| {
        // The last index is 0 until raft's first step.
        let is_beyond = (1..message.commit).contains(&node.raft().last.1.get());
        message.message_type == MessageType::Heartbeat && is_beyond
    };
    sim.rollback.as_ref().is_some_and(|it| it.number == to) && !sim.node(to).is_some_and(reveals)
}

/// Releases a member that has stopped for `reason`, if that is its rollback.
pub(crate) fn on_failure(sim: &mut Sim, number: usize, reason: &str, old_disk: &SimDisk) {
    if !reason.starts_with("exits") || !reason.ends_with(&node::Error::RolledBack.to_string()) {
        return;
    }
    let machine = &sim.machines[number];
    let marker = machine.options.paths.snap.with_file_name("rolled-back");
    match old_disk.content(&marker) {
        // The process syncs the file before it exits, however long that takes.
        Some(content) => machine.disk.put_file(&marker, &content),
        None => sim.oracles.report(format!("{} has not recorded its rollback", machine.name())),
    }
    sim.injected.rollbacks += u64::from(sim.rollback.take_if(|it| it.number == number).is_some());
}

//! A seed's fault schedule. It is generated before the run, so that it can be minimized.
//!
//! The `nemesis` module injects the faults.

use std::time::Duration;

use env::{Rng as _, SeededRng};

use crate::network::NetworkFaults;

/// The relative weight of each kind of fault (0 disables it), and related settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Faults {
    /// Maximum interval between two faults.
    pub pause: Duration,
    /// A process is killed.
    pub kill: u64,
    /// A machine loses power.
    pub power: u64,
    /// All machines lose power.
    pub power_all: u64,
    /// A process is shut down gracefully.
    pub stop: u64,
    /// A process is killed during start-up.
    pub kill_in_start: u64,
    /// A process, or one of its threads, is paused.
    pub stall: u64,
    /// The network is partitioned.
    pub cut: u64,
    /// The network drops, duplicates, reorders and delays messages for a while.
    pub network_faults: u64,
    /// A disk has slow syncs, or all disks have.
    pub slow: u64,
    /// A disk returns errors.
    pub error: u64,
    /// A member is defragmented, or leadership is transferred.
    pub maintenance: u64,
    /// The current leader is killed, muted or frozen, or seems to have exited.
    pub leader: u64,
    /// The membership changes.
    pub members: u64,
    /// The cluster is downgraded or upgraded.
    pub version: u64,
    /// The wall clock jumps.
    pub jump: u64,
    /// A member loses its data. Without `--join` that happens once, and it restarts with its old id.
    pub wipe: u64,
    /// A file is corrupted, always on the same member.
    pub corrupt: u64,
    /// Probability that a snapshot transfer is interrupted, in parts per million.
    pub interrupt: u64,
    /// Whether clocks drift.
    pub drift: bool,
    /// Whether wall clocks get a random offset at each start.
    pub wall: bool,
    /// Probability that a response to a client is lost, in parts per million.
    pub loss: u64,
}

/// Counters of injected faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FaultCounts {
    /// Power cuts of all machines at once.
    pub power_all: u64,
    /// Process and thread pauses.
    pub stalls: u64,
    /// Partitions. A one-way cut and a full partition each count as one.
    pub cuts: u64,
    /// Periods of message loss, duplication, reordering and delay.
    pub bad_networks: u64,
    /// Disks that were made slow for a while.
    pub slow_disks: u64,
    /// Disks on which one change was made to fail.
    pub disk_errors: u64,
    /// Disks that were full for one change or for a while.
    pub full_disks: u64,
    /// Disks on which a write was made to fail halfway.
    pub half_writes: u64,
    /// Disks whose reads were made to fail for a while.
    pub read_errors: u64,
    /// Requested defragmentations.
    pub defragmentations: u64,
    /// Requested leadership transfers.
    pub moves: u64,
    /// Leaders killed in quick succession.
    pub leader_kills: u64,
    /// Leaders whose outgoing links were cut while responses to them were in flight.
    pub muted_leaders: u64,
    /// Leaders that were frozen for several election timeouts.
    pub frozen_leaders: u64,
    /// Running leaders that seemed to some members to have exited.
    pub refused_dials: u64,
    /// Requested membership changes.
    pub changes: u64,
    /// Requested downgrades.
    pub downgrades: u64,
    /// Restarts of a member at another version.
    pub version_changes: u64,
    /// Jumps of a wall clock while its process ran.
    pub jumps: u64,
    /// Member starts with a drifting clock.
    pub drifts: u64,
    /// Times that a majority was restored while the other members stayed broken.
    pub majority_recoveries: u64,
    /// Members that lost their data.
    pub wipes: u64,
    /// Corrupted files.
    pub corruptions: u64,
    /// Rolled-back disks that their members noticed.
    pub rollbacks: u64,
}

impl Faults {
    /// No faults.
    pub const NONE: Self = Self {
        pause: Duration::from_secs(3600),
        kill: 0,
        power: 0,
        power_all: 0,
        kill_in_start: 0,
        stall: 0,
        cut: 0,
        network_faults: 0,
        slow: 0,
        error: 0,
        maintenance: 0,
        leader: 0,
        members: 0,
        version: 0,
        stop: 0,
        jump: 0,
        wipe: 0,
        corrupt: 0,
        interrupt: 0,
        drift: false,
        wall: false,
        loss: 0,
    };

    /// Random weights. Each seed enables only a subset of the kinds.
    #[must_use]
    pub fn of(rng: &mut SeededRng) -> Self {
        let mut weight = |limit: u64| if rng.below(3) == 0 { 0 } else { rng.below(limit) };
        Self {
            kill: weight(10),
            power: weight(10),
            power_all: weight(5),
            kill_in_start: weight(10),
            stall: weight(6),
            cut: weight(10),
            network_faults: weight(10),
            slow: weight(4),
            error: weight(4),
            maintenance: weight(8),
            leader: weight(8),
            members: weight(8),
            stop: weight(6),
            jump: weight(4),
            interrupt: weight(600_000),
            loss: weight(20_000),
            drift: weight(2) == 1,
            wall: weight(2) == 1,
            pause: Duration::from_millis(500 + weight(8_000)),
            wipe: weight(10),
            version: weight(12),
            corrupt: 0,
        }
    }

    /// The network faults that apply outside the periods of bad network.
    pub(crate) const fn baseline_network(&self) -> NetworkFaults {
        NetworkFaults { interrupt: self.interrupt, ..NetworkFaults::NONE }
    }

    /// Chooses a kind of fault by weight.
    fn choose(&self, rng: &mut SeededRng) -> Option<FaultKind> {
        let all = [
            (self.kill, FaultKind::Kill),
            (self.power, FaultKind::Power),
            (self.power_all, FaultKind::PowerAll),
            (self.kill_in_start, FaultKind::KillInStart),
            (self.stall, FaultKind::Stall),
            (self.cut, FaultKind::Cut),
            (self.network_faults, FaultKind::NetworkFaults),
            (self.slow, FaultKind::Slow),
            (self.error, FaultKind::Error),
            (self.maintenance, FaultKind::Maintenance),
            (self.leader, FaultKind::Leader),
            (self.members, FaultKind::Members),
            (self.version, FaultKind::Version),
            (self.stop, FaultKind::Stop),
            (self.jump, FaultKind::Jump),
            (self.wipe, FaultKind::Wipe),
            (self.corrupt, FaultKind::Corrupt),
        ];
        let mut left = rng.below(all.iter().map(|(weight, _)| weight).sum());
        for (weight, kind) in all {
            if left < weight {
                return Some(kind);
            }
            left -= weight;
        }
        None
    }
}

/// One entry of a fault schedule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FaultEvent {
    /// The time since the start of the run.
    pub at: Duration,
    /// Bit mask of the machines to start first, if they are down.
    pub starts: u64,
    /// The fault to inject, if any.
    pub kind: Option<FaultKind>,
    /// The target machine.
    pub number: usize,
    /// Seeds the fault's remaining random choices.
    pub seed: u64,
}

impl Faults {
    /// Generates the schedule for `machines` machines and a run of length `time`.
    #[must_use]
    pub fn schedule(
        &self,
        machines: usize,
        time: Duration,
        rng: &mut SeededRng,
    ) -> Vec<FaultEvent> {
        let mut schedule = Vec::new();
        let mut at = self.pause;
        while at < time {
            let starts = rng.next_u64();
            let kind = self.choose(rng);
            let number = rng.below(machines as u64) as usize;
            schedule.push(FaultEvent { at, starts, kind, number, seed: rng.next_u64() });
            let limit = u64::try_from(self.pause.as_millis()).unwrap_or(u64::MAX);
            at += Duration::from_millis(rng.below(limit) + 1);
        }
        schedule
    }
}

/// A kind of fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "each is documented at its weight in `Faults`")]
pub enum FaultKind {
    Kill,
    Power,
    PowerAll,
    KillInStart,
    Stall,
    Cut,
    NetworkFaults,
    Slow,
    Error,
    Maintenance,
    Leader,
    Members,
    Version,
    Stop,
    Jump,
    Wipe,
    Corrupt,
}

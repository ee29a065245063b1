//! Faults aimed at the current leader, which combine stale terms, late responses and leader loss.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use env::{Rng as _, SeededRng};
use proto::etcdserverpb::RangeRequest;
use service::{Caller, Service as _};

use crate::clients::login::{ROOT, log_in};
use crate::sim::{Exit, Sim};

/// The maximum number of leaders killed in succession, and the maximum interval between kills.
const KILLS_MAX: u64 = 4;
const KILL_INTERVAL_MAX: Duration = Duration::from_millis(3000);
/// The maximum time for which the delay of messages to the leader grows, and its maximum growth in
/// seconds per second.
const LATE_MAX: Duration = Duration::from_secs(4);
const GROWTH_MAX: u64 = 4;
/// The maximum time for which a leader is muted.
const MUTED_MAX: Duration = Duration::from_secs(15);
/// The interval between reads from the muted leader.
const READ_INTERVAL: Duration = Duration::from_millis(100);

/// Injects a fault into the current leader, and possibly its successors.
pub(crate) fn inject(sim: &mut Sim, rng: &mut SeededRng) {
    match rng.below(6) {
        0 | 1 => kill_leaders(sim, 1 + rng.below(KILLS_MAX), rng),
        2 | 3 => mute_leader(sim, rng),
        4 => freeze_leader(sim, rng),
        _ => refuse_dials(sim, rng),
    }
}

/// Freezes the leader for long enough that it is replaced while proposals to it are queued.
fn freeze_leader(sim: &mut Sim, rng: &mut SeededRng) {
    let Some(number) = leader(sim) else { return };
    sim.injected.frozen_leaders += 1;
    sim.pause(number, Duration::from_millis(2000 + rng.below(4000)));
}

/// Makes some members take a running leader for exited, as a firewall that rejects them would.
fn refuse_dials(sim: &mut Sim, rng: &mut SeededRng) {
    let Some(number) = leader(sim) else { return };
    sim.injected.refused_dials += 1;
    let refused = rng.next_u64();
    for other in (0..sim.machines.len()).filter(|other| refused >> other & 1 == 1) {
        sim.refuse_dial(other, number);
    }
}

/// The machine of a member that considers itself the leader.
pub(crate) fn leader(sim: &Sim) -> Option<usize> {
    let all = sim.servers.all();
    Some(all.iter().find(|handle| handle.node.raft().is_leader)?.number)
}

/// Kills successive leaders, quickly enough that their last entries reach only some followers.
fn kill_leaders(sim: &mut Sim, count: u64, rng: &mut SeededRng) {
    let mut wait = Duration::ZERO;
    for _ in 0..count {
        let (how, starts) = (rng.below(2), rng.below(2) == 0);
        wait += Duration::from_millis(rng.below(KILL_INTERVAL_MAX.as_millis() as u64));
        sim.kernel.after(wait, move |sim| {
            let Some(number) = leader(sim).filter(|_| !sim.faults_stopped) else { return };
            sim.injected.leader_kills += 1;
            sim.terminate(number, if how == 0 { Exit::Killed } else { Exit::PowerCut });
            for number in 0..sim.machines.len() {
                if starts && sim.machines[number].is_down() {
                    sim.start(number, 0, 0);
                }
            }
        });
    }
}

/// Cuts the leader's outgoing links while it still receives delayed responses.
fn mute_leader(sim: &mut Sim, rng: &mut SeededRng) {
    let Some(number) = leader(sim) else { return };
    sim.injected.muted_leaders += 1;
    let late = Duration::from_millis(rng.below(LATE_MAX.as_millis() as u64));
    let growth = 1 + rng.below(GROWTH_MAX) as u32;
    sim.kernel.trace(&format!("m{}", number + 1), format_args!("receives with a growing delay"));
    sim.net.add_growing_delay(number, growth);
    let caller = Arc::new(OnceLock::new());
    log_in_at(sim, number, Arc::clone(&caller));
    sim.kernel.after(late, move |sim| {
        if !sim.faults_stopped {
            sim.kernel.trace(&format!("m{}", number + 1), format_args!("is muted"));
            (0..sim.machines.len()).for_each(|other| sim.net.cut(number, other));
        }
    });
    let end = late + Duration::from_millis(rng.below(MUTED_MAX.as_millis() as u64));
    let mut at = Duration::ZERO;
    while at < end {
        let caller = Arc::clone(&caller);
        sim.kernel.after(at, move |sim| read(sim, number, caller.get()));
        at += READ_INTERVAL;
    }
    sim.kernel.after(end, |sim| {
        if !sim.faults_stopped {
            sim.kernel.trace("network", format_args!("is restored"));
            sim.net.restore_links();
        }
    });
}

/// Logs in beforehand, because a muted leader cannot authenticate clients.
fn log_in_at(sim: &mut Sim, number: usize, caller: Arc<OnceLock<Caller>>) {
    let Some(handle) = sim.servers.get(number) else { return };
    sim.spawn(Box::pin(async move {
        let logged_in = log_in(&handle.server, ROOT).await;
        let _ = caller.set(logged_in);
    }));
}

/// Reads from a member that may still consider itself leader. The response must include every write
/// acknowledged before.
fn read(sim: &mut Sim, number: usize, caller: Option<&Caller>) {
    let (Some(handle), Some(caller)) = (sim.servers.get(number), caller.cloned()) else { return };
    let (kernel, newest) = (sim.kernel.clone(), sim.oracles.receipts.newest());
    sim.spawn(Box::pin(async move {
        let request = RangeRequest { key: "probe".into(), ..RangeRequest::default() };
        let Ok(reply) = handle.server.range(&caller, request).await else { return };
        let Ok(response) = reply.into_whole().await else { return };
        let revision = response.header.map_or(0, |header| header.revision);
        if revision < newest {
            let actor = number + 1;
            let message =
                format!("m{actor} serves revision {revision}, but {newest} was acknowledged");
            kernel.after(Duration::ZERO, move |sim| sim.oracles.report(message));
        }
    }));
}

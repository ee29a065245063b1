//! Members without `--join` that lose their data, and restart with their usual flags.
//!
//! Invariant: such a member never opens as its former self, whichever peers it reaches.

use std::time::Duration;

use backend::Bucket;
use env::{Rng as _, SeededRng};
use membership::Member;
use proto::outage::Outage;

use crate::load::{SERVE_TIMEOUT, wait_until_all_serve};
use crate::machine::Machine;
use crate::members::Role;
use crate::network::url;
use crate::plan::Plan;
use crate::side_cluster::{self, expect};
use crate::sim::{Exit, Sim};

/// Longer than any election.
const PAUSE: Duration = Duration::from_secs(12);
/// How often the real transport dials a peer.
const DIAL_INTERVAL: Duration = Duration::from_millis(100);

/// Deletes all of a member's data amid other faults. The others form a majority without it.
pub(crate) fn inject(sim: &mut Sim, number: usize) {
    if sim.hosts().len() >= 3 && sim.wiped.is_empty() && is_published(sim, number) {
        sim.injected.wipes += 1;
        wipe(sim, number);
    }
}

fn wipe(sim: &mut Sim, number: usize) {
    sim.wiped.push(number);
    sim.kernel.trace(&sim.machines[number].name(), format_args!("loses its data"));
    sim.erase(number);
    sim.machines[number].closed = None;
}

/// Whether the member's client URLs are in the databases of a quorum, also after a power cut. The
/// member itself counts as one of them.
fn is_published(sim: &Sim, number: usize) -> bool {
    let Some(id) = sim.machines[number].id else { return false };
    let knows = |peer: &&Machine| {
        let synced = peer.disk.crash_at(sim.kernel.now()).nothing();
        let database = backend::open_read_only(&synced, &peer.options.paths.database());
        let rows = database.and_then(|database| database.rows(Bucket::Members)).unwrap_or_default();
        let mut members = rows.iter().filter_map(|(_, row)| Member::from_json(row).ok());
        members.any(|member| member.id == id && !member.attributes.client_urls.is_empty())
    };
    let peers = sim.hosts().iter().filter(|peer| peer.number != number);
    2 * (peers.filter(knows).count() + 1) > sim.hosts().len()
}

/// Runs the directed cases for one seed in four.
pub(crate) fn run(sim: &mut Sim, plan: &Plan) -> Option<()> {
    if plan.seed % 4 != 3 {
        return Some(());
    }
    let plan = Plan { members: 3, spares: 0, ..*plan };
    let rng = &mut SeededRng::new(plan.seed);
    side_cluster::run(sim, &plan, "wiped members", |sim| start_first_after_a_power_cut(sim, rng))?;
    side_cluster::run(sim, &plan, "wiped sole member", restart_with_only_itself)
}

fn wait_until_all_are_published(sim: &mut Sim) -> Result<(), String> {
    wait_until_all_serve(sim)?;
    // Longer than the longest interval between two commits of a database.
    pause(sim, PAUSE);
    let are_published = (0..3).all(|number| is_published(sim, number));
    are_published.then_some(()).ok_or_else(|| "a member is not published".to_owned())
}

fn pause(sim: &mut Sim, time: Duration) {
    sim.run_until(sim.kernel.now() + time, |_| false);
}

/// One or two members come back empty, long before the others. They must exit then.
fn start_first_after_a_power_cut(sim: &mut Sim, rng: &mut SeededRng) -> Result<(), String> {
    wait_until_all_are_published(sim)?;
    (0..3).for_each(|number| sim.terminate(number, Exit::PowerCut));
    let wiped = 0..1 + rng.below(2) as usize;
    wiped.clone().for_each(|number| wipe(sim, number));

    for number in 0..3 {
        sim.start(number, 0, 0);
        pause(sim, PAUSE);
    }
    let is_refused = |it: &Machine| it.is_down() && it.failure.contains("its data is not here");
    let are_refused = sim.machines[wiped].iter().all(is_refused);
    are_refused.then_some(()).ok_or_else(|| "a wiped member is not refused".to_owned())
}

/// A member comes back empty with kubeadm's flags, and so bootstraps a cluster of its own.
fn restart_with_only_itself(sim: &mut Sim) -> Result<(), String> {
    wait_until_all_are_published(sim)?;
    let second = sim.node(1).ok_or("m2 is down")?;
    let cluster = second.cluster_id();
    let peer = second.member_id();
    sim.oracles.fork();
    sim.erase(0);
    sim.machines[0].options.initial_cluster = format!("m1={}", url(0));
    sim.machines[0].role = Role::Stranded;
    // The real transport rejects the raft messages of another cluster.
    (1..3).for_each(|number| sim.terminate(number, Exit::Killed));

    let is_claimed = |sim: &Sim| sim.node(0).is_some_and(|it| it.outages().has(Outage::Claimed));
    for is_restart in [false, true] {
        sim.terminate(0, Exit::PowerCut);
        sim.start_process(0, 0, 0);
        expect(sim, SERVE_TIMEOUT, "the member runs", |sim| sim.node(0).is_some())?;
        if is_restart && !is_claimed(sim) {
            return Err("a restart ends the outage".to_owned());
        }

        let node = sim.node(0).ok_or("m1 is down")?;
        for _ in 0..PAUSE.as_millis() / DIAL_INTERVAL.as_millis() {
            node.cluster().note_stream_request(cluster, peer, &url(1));
            pause(sim, DIAL_INTERVAL);
            if !is_claimed(sim) {
                return Err("the member serves while its former peer dials it".to_owned());
            }
        }
    }

    pause(sim, PAUSE);
    is_claimed(sim).then_some(()).ok_or_else(|| "the peers' silence ends the outage".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::cluster;

    #[test]
    fn wiped_members_that_start_first_wait_and_exit() {
        for seed in 0..3 {
            let sim = &mut cluster(3);
            let result = start_first_after_a_power_cut(sim, &mut SeededRng::new(seed));
            assert_eq!((result, sim.oracles.violations()), (Ok(()), &[][..]));
        }
    }

    #[test]
    fn wiped_member_that_lists_only_itself_stays_out_of_service() {
        restart_with_only_itself(&mut cluster(3)).unwrap();
    }
}

//! Members with `--join`: the real [`empty_start::Joiner`] bootstraps, grows, repairs and restores a cluster.
//!
//! `process`, `host` and `store` connect it to the simulation, `faults` aims crashes at its steps, and
//! `churn` is a phase with many of them. Besides the usual oracles, which notice a second cluster or a
//! lost write, a run checks that:
//! - no member ID is used by two data directories;
//! - no member that has its data is removed;
//! - two wiped voters of three wait for ever;
//! - a cluster that kept a quorum gets all its voters back once the faults stop.

pub(crate) mod churn;
pub(crate) mod faults;
mod host;
mod process;
mod store;

use std::collections::BTreeSet;
use std::time::Duration;

use startup::empty_start::{self, Policy};
use types::MemberId;

use crate::kernel::Owner;
use crate::sim::Sim;

pub(crate) use process::{Joining, REMOVED};

/// The server's timeouts at the default election timeout.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// What a run knows of its members with `--join`.
#[derive(Default)]
pub(crate) struct Joins {
    /// How many machines, from the first on, are to be voters.
    voters: usize,
    /// The only member that may be wiped until the cluster is complete again.
    pub(crate) victim: Option<usize>,
    /// The machines that have requested a removal since the cluster was last found complete. An
    /// initial member that has never run replaces itself without a wipe.
    replacing: BTreeSet<usize>,
    /// The IDs that data directories have had.
    pub(crate) ids: BTreeSet<MemberId>,
}

/// Gives all machines `--join` with the URLs of the first `voters`. The first `initial` may bootstrap,
/// and have `--restore-from-backup=auto` if the run has a store.
pub(crate) fn enable(sim: &mut Sim, initial: usize, voters: usize) {
    (sim.joins.voters, sim.joins.victim) = (voters, None);
    sim.joins.replacing.clear();
    for number in 0..sim.machines.len() {
        let is_initial = number < initial;
        set_flags(sim, number, voters, is_initial, is_initial.then_some(Policy::Auto));
    }
}

/// Gives a machine `--join` with the URLs of the first `voters`, its `--initial-cluster` if it
/// `is_initial`, and `--restore-from-backup`. They take effect at its next start.
pub(crate) fn set_flags(
    sim: &mut Sim,
    number: usize,
    voters: usize,
    is_initial: bool,
    policy: Option<Policy>,
) {
    let urls = sim.machines[..voters].iter().flat_map(|machine| &machine.options.client_urls);
    let options = &sim.machines[number].options;
    let cluster = options.initial_cluster.parse().ok().filter(|_| is_initial);
    let settings = empty_start::Settings {
        urls: urls.filter_map(|url| url.parse().ok()).collect(),
        as_learner: false,
        has_store: false,
        restore: None,
        initial_cluster: cluster.map(|it| (it, options.initial_cluster_token.clone())),
        probe_timeout: PROBE_TIMEOUT,
    };
    sim.machines[number].joining = Some(Joining {
        settings,
        kernel: sim.kernel.clone(),
        restore: policy.map(Some).zip(sim.bucket.clone()),
        removed: None,
        owner: Owner::External,
        joiner: Default::default(),
    });
}

/// Whether a bootstrap or a replacement may be unfinished.
pub(crate) fn is_pending(sim: &Sim) -> bool {
    sim.joins.victim.is_some() || sim.machines[..sim.joins.voters].iter().any(|it| !it.has_run)
}

/// Whether all intended voters run, and each knows them all as the cluster's only members and as
/// voters.
pub(crate) fn is_complete(sim: &Sim) -> bool {
    let machines = &sim.machines[..sim.joins.voters];
    machines.iter().all(|machine| {
        let Some(running) = machine.running() else { return false };
        let cluster = &running.node().view().cluster;
        let is_voter = |id| cluster.member(id).is_some_and(|member| !member.is_learner);
        cluster.members().count() == machines.len()
            && machines.iter().all(|other| other.id.is_some_and(is_voter))
    })
}

/// Checks the ID with which a member starts, before its machine records it.
pub(crate) fn check_id(sim: &mut Sim, number: usize, id: MemberId) {
    let machine = &sim.machines[number];
    if !sim.oracles.allows_forks
        && machine.id != Some(id)
        && !sim.joins.ids.insert(id)
        && machine.joining.is_some()
    {
        sim.oracles.report(format!("{} reuses the member ID {id}", machine.name()));
    }
}

/// Wipes a member, if the others are certain to keep a quorum.
pub(crate) fn wipe_one(sim: &mut Sim, number: usize) {
    let is_complete = is_complete(sim);
    if is_complete {
        sim.joins.replacing.clear();
    }

    let mut missing = sim.joins.victim.iter().chain(&sim.joins.replacing);
    let is_safe = is_complete || missing.all(|missing| *missing == number);
    if sim.joins.voters >= 3 && is_safe {
        sim.kernel.event("join: wipe among other faults");
        wipe(sim, number);
    }
}

fn wipe(sim: &mut Sim, number: usize) {
    let machine = &sim.machines[number];
    sim.kernel.trace(&machine.name(), format_args!("is wiped"));
    // Sometimes the record survives the loss of the WAL and the database.
    let path = machine.options.paths.snap.with_file_name("join");
    let keeps_record = machine.running().is_some() && sim.kernel.below(4) == 0;
    let record = machine.disk.content(&path).filter(|_| keeps_record);
    sim.erase(number);
    let machine = &mut sim.machines[number];
    record.iter().for_each(|record| machine.disk.put_file(&path, record));
    (machine.id, machine.closed, sim.joins.victim) = (None, None, Some(number));
}

//! Members go down to older versions of etcd and up again, one after the other, as `downgrade` and
//! `--max-cluster-version` have it.
//!
//! Invariant: a member steps down only when it knows that the cluster has.

use api::Service as _;
use env::{Rng as _, SeededRng};
use node::MaxClusterVersion;
use proto::etcdserverpb::DowngradeRequest;
use proto::etcdserverpb::downgrade_request::DowngradeAction;
use proto::version::{self, Version};

use crate::clients::login::{ROOT, log_in};
use crate::machine::Machine;
use crate::sim::{End, Sim};

/// The next thing that somebody does who brings the cluster down or up.
pub(crate) fn change(sim: &mut Sim, number: usize, rng: &mut SeededRng) {
    let Some(cluster) = sim.newest_cluster() else { return };
    let Some(version) = cluster.version().filter(|version| *version > version::MIN_CLUSTER) else {
        return;
    };
    let are_level = sim.machines.iter().all(|machine| level(machine, version) == version);
    let target = cluster.downgrade().target_version();
    sim.downgrade_known = target.and(sim.downgrade_known.or(sim.newest_index()));
    match target {
        Some(target) => step_down(sim, number, target),
        None if are_level && version > version::V3_5 && rng.below(3) > 0 => {
            ask(sim, number, Version::new(version.major, version.minor - 1, 0));
        }
        None if version < version::V3_7 => {
            restart_at(sim, number, Version::new(version.major, version.minor + 1, 0));
        }
        None => {}
    }
}

fn level(machine: &Machine, cluster: Version) -> Version {
    machine.options.settings.max_cluster_version.ceiling(Some(cluster))
}

/// Asks for a downgrade.
fn ask(sim: &mut Sim, number: usize, target: Version) {
    let Some(served) = sim.servers.get(number) else { return };
    sim.struck.downgrades += 1;
    let (kernel, name) = (sim.kernel.clone(), sim.machines[number].name());
    sim.spawn(Box::pin(async move {
        let caller = log_in(&served.server, ROOT).await;
        let action = DowngradeAction::Enable.into();
        let request = DowngradeRequest { action, version: target.to_string() };
        let done = served.server.downgrade(&caller, request).await;
        let came = if done.is_ok() { "begins" } else { "does not begin" };
        kernel.note(&name, format_args!("{came} a downgrade to {target}"));
    }));
}

fn step_down(sim: &mut Sim, number: usize, target: Version) {
    let machine = &sim.machines[number];
    let Some(view) = machine.running().map(|running| running.node().view()) else { return };
    // Before that the version may be the one from which the cluster had gone up.
    let knows = Some(view.index) >= sim.downgrade_known;
    if knows && view.cluster.version() == Some(target) && level(machine, target) != target {
        restart_at(sim, number, target);
    }
}

fn restart_at(sim: &mut Sim, number: usize, to: Version) {
    sim.struck.levels += 1;
    let machine = &mut sim.machines[number];
    machine.options.settings.max_cluster_version = MaxClusterVersion::At(to);
    sim.kernel.note(&machine.name(), format_args!("is {to} from its next start on"));
    sim.end(number, End::Killed);
}

/// A member was killed before its database knew of the downgrade: it has to be started at the former
/// version again. Whether that was it.
pub(crate) fn was_hasty(sim: &mut Sim, number: usize, reason: &str) -> bool {
    let machine = &mut sim.machines[number];
    // The entries that end it may be applied in one go with those of the downgrade.
    let index = machine.running().map(|_| machine.opened_at);
    let comes_later = index.is_some() && index < sim.downgrade_known;
    let is_it = reason.contains("invalid downgrade")
        || comes_later && reason.contains("held at") && reason.contains("--max-cluster-version");
    if is_it {
        machine.options.settings.max_cluster_version = MaxClusterVersion::Auto;
    }
    is_it
}

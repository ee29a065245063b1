//! Rolling downgrades and upgrades, using `downgrade` and `--max-cluster-version`.
//!
//! Invariant: a member restarts at a lower version only once it knows that the cluster version was
//! lowered.

use env::{Rng as _, SeededRng};
use node::MaxClusterVersion;
use proto::etcdserverpb::DowngradeRequest;
use proto::etcdserverpb::downgrade_request::DowngradeAction;
use proto::version::{self, Version};
use service::Service as _;

use crate::clients::login::{ROOT, log_in};
use crate::machine::Machine;
use crate::sim::{Exit, Sim};

/// Takes an operator's next step in downgrading or upgrading the cluster.
pub(crate) fn change(sim: &mut Sim, number: usize, rng: &mut SeededRng) {
    let Some(cluster) = sim.newest_cluster() else { return };
    let Some(version) = cluster.version().filter(|version| *version > version::MIN_CLUSTER) else {
        return;
    };
    let are_uniform =
        sim.hosts().iter().all(|machine| advertised_version(machine, version) == version);
    let target = cluster.downgrade().target_version();
    sim.downgrade_known = target.and(sim.downgrade_known.or(sim.newest_index()));
    match target {
        Some(target) => downgrade_member(sim, number, target),
        None if are_uniform && version > version::V3_5 && rng.below(3) > 0 => {
            request_downgrade(sim, number, Version::new(version.major, version.minor - 1, 0));
        }
        None if version < version::V3_7 => {
            restart_at(sim, number, Version::new(version.major, version.minor + 1, 0));
        }
        None => {}
    }
}

fn advertised_version(machine: &Machine, cluster: Version) -> Version {
    match machine.running() {
        Some(running) => running.node().cluster().advertised_version().without_patch(),
        None => machine.options.settings.max_cluster_version.ceiling(Some(cluster)),
    }
}

/// Requests a downgrade, unless a member has yet to join: as in Go, the downgrade would refuse it.
fn request_downgrade(sim: &mut Sim, number: usize, target: Version) {
    if crate::joining::is_pending(sim) {
        return;
    }
    let Some(handle) = sim.servers.get(number) else { return };
    sim.injected.downgrades += 1;
    let (kernel, name) = (sim.kernel.clone(), sim.machines[number].name());
    sim.spawn(Box::pin(async move {
        let caller = log_in(&handle.server, ROOT).await;
        let action = DowngradeAction::Enable.into();
        let request = DowngradeRequest { action, version: target.to_string() };
        let done = handle.server.downgrade(&caller, request).await;
        let result = if done.is_ok() { "begins" } else { "fails to begin" };
        kernel.trace(&name, format_args!("{result} a downgrade to {target}"));
    }));
}

fn downgrade_member(sim: &mut Sim, number: usize, target: Version) {
    let machine = &sim.machines[number];
    let Some(view) = machine.running().map(|running| running.node().view()) else { return };
    // Before that index, the version may be the one from before an earlier upgrade.
    let knows = Some(view.index) >= sim.downgrade_known;
    if knows
        && view.cluster.version() == Some(target)
        && advertised_version(machine, target) != target
    {
        restart_at(sim, number, target);
    }
}

fn restart_at(sim: &mut Sim, number: usize, to: Version) {
    sim.injected.version_changes += 1;
    let machine = &mut sim.machines[number];
    machine.options.settings.max_cluster_version = MaxClusterVersion::At(to);
    sim.kernel.trace(&machine.name(), format_args!("restarts at version {to}"));
    sim.terminate(number, Exit::Killed);
}

/// Detects a member that was killed before its database recorded the downgrade, and resets it to
/// start at the previous version. Returns whether that explains the failure.
pub(crate) fn was_premature(sim: &mut Sim, number: usize, reason: &str) -> bool {
    let machine = &mut sim.machines[number];
    // The entries that make the member exit may be applied in one batch with those of the
    // downgrade.
    let index = machine.running().map(|_| machine.opened_at);
    let comes_later = index.is_some() && index < sim.downgrade_known;
    let is_premature = reason.contains("invalid downgrade")
        || comes_later && reason.contains("held at") && reason.contains("--max-cluster-version");
    if is_premature {
        machine.options.settings.max_cluster_version = MaxClusterVersion::Auto;
    }
    is_premature
}

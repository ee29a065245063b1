//! The members' `--quota-file`. The tenant client reaches its limits, and the other clients' keys
//! are only counted. After all restarts, snapshots and compactions, each count must equal a scan.

use std::sync::Arc;
use std::time::Duration;

use api::Quotas;
use flow::quota::{Limits, Quota};
use mvcc::UsageScan;
use node::Node;

use crate::kernel::Kernel;
use crate::machine::Machine;
use crate::members::Role;
use crate::servers::ServerHandle;
use crate::sim::Sim;

/// The tenant's prefix with a limit of [`KEYS_MAX`] keys.
pub(crate) const FEW_KEYS: &str = "t/keys/";
pub(crate) const KEYS_MAX: u64 = 12;
/// The tenant's prefix with a limit on bytes and on the rate.
pub(crate) const FEW_BYTES: &str = "t/bytes/";
const COUNTED: [&str; 5] = [FEW_KEYS, FEW_BYTES, "t/", "k/", "registry/"];

/// A prefix far below its limit is scanned at about 1,000 records a second.
const COUNT_POLLS: u32 = 240;
const COUNT_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Gives a new process its quotas.
pub(crate) fn start(kernel: &Kernel, machine: &Machine, node: &Node) -> Arc<Quotas> {
    let file = [
        ("*/", Limits { bytes: Some(1 << 40), ..Limits::default() }),
        ("t/*/", Limits { bytes: Some(1500), writes_per_second: Some(2), keys: None }),
        (FEW_KEYS, Limits { keys: Some(KEYS_MAX), ..Limits::default() }),
    ];
    let file = file.map(|(prefix, limits)| Quota { prefix: prefix.to_owned(), limits });
    let quotas = Quotas::new(node, "quotas.yaml", file.into(), &telemetry::Registry::new());
    kernel.spawn(machine.owner(), Box::pin(Arc::clone(&quotas).count()));
    quotas
}

/// Waits until the counts of every member are exact.
pub(crate) fn wait_for_counts(sim: &mut Sim) -> Option<()> {
    let mut pending = Vec::from_iter(0..sim.machines.len());
    let mut difference = String::new();
    for _ in 0..COUNT_POLLS {
        pending.retain(|number| sim.machines[*number].role == Role::Member);
        pending.retain(|number| {
            let handle = sim.servers.get(*number).ok_or_else(|| "does not run".to_owned());
            let compared = handle.and_then(|handle| compare(&handle));
            compared.map_err(|error| difference = format!("m{} {error}", number + 1)).is_err()
        });
        if pending.is_empty() {
            return Some(());
        }
        sim.run_until(sim.kernel.now() + COUNT_POLL_INTERVAL, |_| false);
        if sim.oracles.has_violations() {
            return None;
        }
    }
    sim.oracles.report(format!("quotas: {difference}"));
    None
}

fn compare(handle: &ServerHandle) -> Result<(), String> {
    let (quotas, view) = (handle.quotas.as_ref().ok_or("has no quotas")?, handle.node.view());
    for prefix in COUNTED {
        let mut scan = UsageScan::new(prefix.into(), 0, 0);
        // As with any other reader, injected corruption makes the member exit and repair itself.
        let fail = |error: mvcc::Error| {
            handle.node.fail(error.to_string());
            error.to_string()
        };
        while scan.step(&view.read).map_err(fail)? {}
        let (total, counted) = (scan.finish().0, quotas.counted_bytes(prefix.as_bytes()));
        if counted != total.live_bytes + total.history_bytes {
            return Err(format!("counts {counted} bytes for {total:?}"));
        }
    }
    Ok(())
}

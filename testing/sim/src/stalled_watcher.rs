//! A watcher whose client stops reading. It slows a writer at first, but not after a second.

use std::time::Duration;

use node::Node;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest};
use types::KeyRange;
use watch::Create;

use crate::load::wait_until_all_serve;
use crate::plan::Plan;
use crate::side_cluster::{self, call};
use crate::sim::Sim;
use crate::tasks::SimTasks;

/// The phase runs for one in this many seeds.
const SEED_STRIDE: u64 = 3;
/// The size of a value, and the room of a stream.
const VALUE_BYTES: usize = 600;
/// The time between two writes.
const INTERVAL: Duration = Duration::from_millis(30);
/// A write that takes this long has waited for the window.
const SLOW: Duration = Duration::from_millis(120);

pub(crate) fn run(sim: &mut Sim, plan: &Plan) -> Option<()> {
    if !plan.seed.is_multiple_of(SEED_STRIDE) {
        return Some(());
    }
    let mut plan = Plan { members: 1, spares: 0, ..*plan };
    let limits = &mut plan.flags.limits;
    // One held permit stops the writer.
    limits.window_bytes = flow::ENTRY_BYTES;
    limits.watch.stream_bytes = VALUE_BYTES;
    limits.watch.stream_bytes_min = VALUE_BYTES;
    side_cluster::run(sim, &plan, "stalled watcher", write_beside_watcher)
}

fn write_beside_watcher(sim: &mut Sim) -> Result<(), String> {
    wait_until_all_serve(sim)?;
    let node = sim.node(0).ok_or("the member is down")?;
    let (requests, _unread) = node.open_watch();
    let create = Create {
        watch_id: 0,
        range: KeyRange::All,
        start_revision: 0,
        filters: Vec::new(),
        prev_kv: false,
        progress_notify: false,
        fragment: false,
    };
    call(sim, async move {
        requests.create(create).await;
        Ok(())
    })?;

    if slowest_write(sim, &node)? < SLOW {
        return Err("the full stream has slowed no write".to_owned());
    }
    let slowest = slowest_write(sim, &node)?;
    if slowest >= SLOW {
        return Err(format!("a write took {slowest:?} after a stall of a second"));
    }
    Ok(())
}

/// Writes for a second, and returns the highest latency.
fn slowest_write(sim: &mut Sim, node: &Node) -> Result<Duration, String> {
    let node = node.clone();
    let kernel = sim.kernel.clone();
    let tasks = SimTasks::external(&kernel);
    let (sender, result) = std::sync::mpsc::sync_channel(1);
    call(sim, async move {
        let end = kernel.now() + Duration::from_secs(1);
        let mut slowest = Duration::ZERO;
        while kernel.now() < end {
            let start = kernel.now();
            let value = vec![0; VALUE_BYTES].into();
            let put = Some(PutRequest { key: "k".into(), value, ..Default::default() });
            node.propose_as_root(InternalRaftRequest { put, ..Default::default() }).await?;
            slowest = slowest.max(kernel.now().since(start));
            tasks.sleep(INTERVAL).await;
        }
        // The receiver is gone if the call has timed out.
        let _ = sender.send(slowest);
        Ok(())
    })?;
    result.try_recv().map_err(|_| "the writes do not finish".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::Lines;

    #[test]
    fn watcher_that_has_stalled_for_a_second_slows_no_writer() {
        let report = &mut Sim::new(0, Vec::new(), Lines::Last(0));
        for seed in (0..crate::count("OXETCD_TEST_SEEDS", 2)).map(|run| run * SEED_STRIDE) {
            run(report, &Plan::of(seed));
            assert_eq!(report.oracles.violations(), [""; 0], "seed {seed}");
        }
    }
}

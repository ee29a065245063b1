//! Restores points of the backup with the code of `etcdutl`, in a temporary directory of the host.

use std::sync::Arc;
use std::time::Duration;

use backup::store::Location;
use backup::{Catalog, Target};
use checker::Final;
use env::{Clock as _, Monotonic, Rng as _, SeededRng};
use offline::continuous::replay;
use offline::continuous::source::Source;
use simenv::Clocks;

use super::{Bucket, Client};
use crate::plan::Plan;
use crate::run::content;
use crate::sim::Sim;

/// Without faults, the backup catches up within this many log intervals. That includes the wait
/// after failed full snapshots.
const CATCH_UP_INTERVALS: u32 = 100;

/// The store as a restore reads it.
pub(crate) fn source(store: Client) -> Source {
    Source::over(Box::new(store), Location::Directory("/simulated".into()))
}

/// Waits until the newest timeline restores every request that the members have applied by now.
/// Returns that timeline.
pub(crate) fn caught_up(sim: &mut Sim) -> Option<Catalog> {
    let (bucket, nodes) = (sim.bucket.clone()?, crate::load::nodes(sim));
    let index = nodes.iter().map(|node| node.view().index.get()).max()?;
    let is_current = |catalog: &Catalog| {
        let head = catalog.head.as_ref();
        let is_member = |id| nodes.iter().any(|node| node.member_id().get() == id);
        head.is_ok_and(|it| is_member(it.member) && it.applied >= index)
            && catalog.plan(Target::Newest).is_some()
    };
    for _ in 0..2 * CATCH_UP_INTERVALS {
        if let Some(catalog) = bucket.catalogs().into_iter().rfind(is_current) {
            return Some(catalog);
        }
        sim.run_until(sim.kernel.now() + bucket.flags.log_interval / 2, |_| false);
        if sim.oracles.has_violations() {
            return None;
        }
    }
    let heads: Vec<_> = bucket.catalogs().into_iter().map(|it| (it.timeline, it.head)).collect();
    sim.oracles.report(format!("the backup does not reach index {index}: {heads:?}"));
    None
}

/// Restores the clients' last revision, `settled`, and a random earlier point. Returns their keys,
/// for the comparison with the history.
pub(crate) fn points(
    sim: &mut Sim,
    plan: &Plan,
    settled: i64,
    rng: &mut SeededRng,
) -> Option<Vec<Final>> {
    let (newest, bucket) = (caught_up(sim)?, sim.bucket.clone()?);
    let mut targets = vec![(&newest, Target::Revision(settled), settled..=settled)];
    let all = bucket.catalogs();
    let ranges = all.iter().flat_map(|it| it.ranges().into_iter().map(move |range| (it, range)));
    let ranges: Vec<_> = ranges.collect();
    let (catalog, range) = ranges[rng.below(ranges.len() as u64) as usize];
    let time = Monotonic(rng.below(plan.time.as_nanos() as u64));
    let at_time = Target::Time(Clocks::true_time().clock(time, 0).wall().unix_millis());
    // A member can notice a jump of its clock, but not an offset that it starts with.
    let is_dated = !plan.faults.wall && !plan.faults.drift && at_time.offset(range.first) <= 0;
    if is_dated && catalog.plan(at_time).is_some() {
        let latest = bucket.revision_at(time + Duration::from_millis(1));
        targets.push((catalog, at_time, 1..=latest));
    } else {
        let (first, last) = (range.first.revision, range.last.revision);
        let revision = first + rng.below((last - first + 1) as u64) as i64;
        targets.push((catalog, Target::Revision(revision), revision..=revision));
    }
    let mut restored = Vec::new();
    // After a gap, the backup may start with a write whose client has given up.
    let has_late_start = newest.ranges().last().is_some_and(|it| it.first.revision > settled);
    for (catalog, target, expected) in targets.into_iter().skip(has_late_start.into()) {
        match restore(&bucket, catalog, target) {
            Ok(found) if expected.contains(&found.revision) => restored.push(found),
            other => {
                let found = other.map(|found| found.revision);
                sim.oracles.report(format!("{target:?} restores {found:?}, not {expected:?}"));
                return None;
            }
        }
    }
    restored.retain(|found| found.revision <= settled);
    Some(restored)
}

/// The keys of a timeline at `target`.
pub(crate) fn restore(
    bucket: &Arc<Bucket>,
    catalog: &Catalog,
    target: Target,
) -> Result<Final, String> {
    let kind = if matches!(target, Target::Time(_)) { "time" } else { "revision" };
    bucket.kernel.event(&format!("backup: restored to a {kind}"));
    let plan = catalog.plan(target).ok_or_else(|| format!("only {:?}", catalog.ranges()))?;
    let dir = tempfile::tempdir().map_err(|error| error.to_string())?;
    let replayed = replay::run(&source(bucket.reader()), catalog, &plan, &dir.path().join("db"));
    content(0, &replayed.map_err(|error| error.message().to_owned())?.state.view())
}

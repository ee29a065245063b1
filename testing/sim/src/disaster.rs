//! The last phase of a run: all volumes are lost, and `--restore-from-backup=auto` must bring back one
//! cluster with the same keys and users, under new IDs and at a higher revision.

use std::time::Duration;

use backup::layout::Choice;
use backup::{StateHash, newest};
use env::{Rng as _, SeededRng};
use node::Node;
use proto::etcdserverpb::AlarmType;
use proto::mvccpb::KeyValue;

use crate::backups::restore::caught_up;
use crate::joining::churn::Churn;
use crate::load::nodes;
use crate::plan::Plan;
use crate::run::content;
use crate::sim::Sim;

/// After this long, a restore does not watch the head first, so it runs while faults are injected.
const DOWNTIME: Duration = Duration::from_secs(75);

/// What a restore must bring back.
#[derive(PartialEq)]
struct Contents {
    /// The keys without a lease; the others may expire at any time.
    kvs: Vec<KeyValue>,
    /// The hash of users and roles.
    auth: u32,
}

impl Contents {
    /// Leaves out the keys that were created after `revision`.
    fn of(node: &Node, revision: i64) -> Result<Self, String> {
        let view = node.view();
        let mut kvs = content(0, &view)?.kvs;
        kvs.retain(|kv| kv.lease == 0 && kv.create_revision <= revision);
        Ok(Self { kvs, auth: StateHash::of(&view).map_err(|error| error.to_string())?.auth })
    }
}

/// Runs the phase on a cluster without clients.
pub(crate) fn run(sim: &mut Sim, plan: &Plan, rng: &mut SeededRng) -> Option<()> {
    // The coverage counters describe the fault phase.
    let counters = (sim.exits, sim.oracles.compared);
    let (usual, larger) =
        (if plan.members == 1 { 1 } else { 3 }, [3, 3, 4, 5][rng.below(4) as usize]);
    let lost = backed_up(sim, plan)?;
    match rng.below(5) {
        // The members first start without their backup, and bootstrap with the first cluster's IDs.
        0 => {
            let bucket = sim.bucket.take();
            sim.joins.ids.clear();
            Churn::after_total_loss(sim, plan, larger).wipe_members();
            sim.bucket = bucket;
            restore(sim, plan, usual, &lost)?;
        }
        // The restored cluster loses single volumes, and then all of them again.
        1 => {
            if restore(sim, plan, larger, &lost)?.wipe_members() {
                let lost = backed_up(sim, plan)?;
                restore(sim, plan, usual, &lost)?;
            }
        }
        _ => _ = restore(sim, plan, usual, &lost)?,
    }
    (sim.exits, sim.oracles.compared) = counters;
    (!sim.oracles.has_violations()).then_some(())
}

/// The cluster's revision and contents, once the backup has them.
fn backed_up(sim: &mut Sim, plan: &Plan) -> Option<(i64, Contents)> {
    let node = nodes(sim).swap_remove(0);
    let revision = node.view().read.revision();
    let contents = Contents::of(&node, revision).map_err(|error| sim.oracles.report(error)).ok()?;
    let (own, bucket) = (caught_up(sim)?, sim.bucket.as_ref()?);
    // Among several timelines, a restore chooses by their times and by what they continue. Where the
    // faults have spoiled those, it rightly waits for an operator.
    let has_wrong_clocks = plan.faults.wall || plan.faults.drift || plan.faults.jump > 0;
    let may_wait = has_wrong_clocks || own.head.is_ok_and(|head| head.continues.is_none());
    let choice = Choice::read(&bucket.reader()).expect("a reader does not fail");
    if may_wait && newest::choose(&bucket.catalogs(), choice.as_ref()).is_err() {
        sim.kernel.trace("all", format_args!("the operator chooses {}", own.timeline));
        bucket.keep_only(own.timeline);
    }
    Some((revision, contents))
}

fn restore<'a>(
    sim: &'a mut Sim,
    plan: &Plan,
    voters: usize,
    (revision, lost): &(i64, Contents),
) -> Option<Churn<'a>> {
    let mut churn = Churn::after_total_loss(sim, plan, voters);
    if churn.sim.kernel.below(4) > 0 {
        churn.sim.run_until(churn.sim.kernel.now() + DOWNTIME, |_| false);
    }
    if !churn.start() {
        return None;
    }
    for node in nodes(churn.sim) {
        let view = node.view();
        let problem = match Contents::of(&node, *revision) {
            Err(error) => error,
            Ok(found) if found != *lost => format!("differs from revision {revision}"),
            Ok(_) if view.read.compact_revision() <= *revision => "repeats revisions".to_owned(),
            Ok(_) if view.alarms.is_active(AlarmType::Nospace) => "takes no writes".to_owned(),
            Ok(_) => continue,
        };
        churn.sim.oracles.report(format!("the restored cluster: {problem}"));
        return None;
    }
    churn.sim.kernel.event("join: a restored cluster is complete");
    Some(churn)
}

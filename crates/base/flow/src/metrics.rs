//! The metrics of flow control, which are computed at scrape time.

use std::sync::Arc;

use activity::Activity;
use telemetry::{Kind, Registry};

use crate::{Budget, MemoryPlan};

/// Registers the metrics. They report nothing once `plan` and `activity` are dropped.
pub fn register_metrics(registry: &Registry, plan: &Arc<MemoryPlan>, activity: &Arc<Activity>) {
    let by_share = |name, help, value: fn(&MemoryPlan, Budget) -> usize| {
        let plan = Arc::downgrade(plan);
        registry.collect(name, help, Kind::Gauge, move |samples| {
            let Some(plan) = plan.upgrade() else { return };
            for share in Budget::ALL.chunk_by(|a, b| a.share() == b.share()) {
                if share.iter().any(|budget| plan.used(*budget).is_some()) {
                    let bytes = share.iter().map(|budget| value(&plan, *budget) as f64).sum();
                    samples.add("", &[("share", share[0].share())], bytes);
                }
            }
        });
    };
    by_share("oxetcd_memory_planned_bytes", "The size of a share of memory.", MemoryPlan::bytes);
    by_share("oxetcd_memory_used_bytes", "The use of a share of memory.", |plan, budget| {
        plan.used(budget).unwrap_or(0)
    });

    let activity = Arc::downgrade(activity);
    let help = "Requests that waited for their turn or were refused, of the clients with such a \
                request in the last minute.";
    registry.collect("etcd_server_client_held_back_total", help, Kind::Counter, move |samples| {
        let Some(activity) = activity.upgrade() else { return };
        for row in activity.held_back() {
            for (outcome, count) in [("delayed", row.delayed), ("refused", row.refused)] {
                let labels =
                    [("cause", row.cause.name()), ("client", &row.client), ("outcome", outcome)];
                samples.add("", &labels, count as f64);
            }
        }
    });
}

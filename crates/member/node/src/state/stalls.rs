//! Connects the member's stalls to its metrics, and gives their causes the names of the voters.

use std::sync::Arc;

use activity::{Counter, Recent, STALL_KINDS, THREADS};
use proto::oxetcd::v1::Voter;
use telemetry::{Kind, Registry, Samples};

use super::peers::KnownPeers;
use super::published::PublishedState;

pub(super) fn register(registry: &Registry, state: &Arc<PublishedState>, peers: &Arc<KnownPeers>) {
    let activity = state.context().activity();
    let counter = |name, help, add: fn(&Recent, &mut Samples)| {
        let activity = Arc::clone(activity);
        let collect = move |out: &mut Samples| add(&activity.stalls().recent(), out);
        registry.collect(name, help, Kind::Counter, collect);
    };

    counter("oxetcd_stall_seconds_total", "Time in which a part held up others.", |it, out| {
        for (kind, time) in STALL_KINDS.into_iter().zip(it.totals) {
            out.add("", &[("kind", kind)], time.as_secs_f64());
        }
    });
    counter("oxetcd_cpu_wait_seconds_total", "Time that a thread waited for a CPU.", |it, out| {
        for (thread, waited) in THREADS.into_iter().zip(it.cpu.last().1) {
            waited.inspect(|nanos| out.add("", &[("thread", thread)], *nanos as f64 / 1e9));
        }
    });
    counter("oxetcd_cpu_throttled_seconds_total", "Throttled time of the cgroup.", |it, out| {
        let throttled = it.cpu.last().1[Counter::Throttled as usize];
        throttled.inspect(|nanos| out.add("", &[], *nanos as f64 / 1e9));
    });

    // The state owns the activity, so a strong reference would be a cycle.
    let state = Arc::downgrade(state);
    let peers = Arc::downgrade(peers);
    activity.find_voters_with(move || {
        let Some((state, peers)) = state.upgrade().zip(peers.upgrade()) else { return Vec::new() };
        let view = state.view();
        let voters = view.cluster.members().filter(|member| !member.is_learner).map(|member| {
            let round_trip = peers.transport().round_trip(member.id).unwrap_or_default();
            let name = state.name_of(member.id);
            Voter { id: member.id.get(), name, round_trip_nanos: round_trip.as_nanos() as u64 }
        });
        voters.collect()
    });
}

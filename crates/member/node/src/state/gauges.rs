//! Gauges that are computed from the published state at scrape time.

use std::sync::{Arc, Weak};

use flow::Budget;
use proto::etcdserverpb::AlarmType;
use proto::version;
use telemetry::{Kind, Registry, Samples};

use super::peers::KnownPeers;
use super::published::PublishedState;

/// Registers the gauges. They hold the state weakly, and report nothing once the member is dropped.
pub(crate) fn register_gauges(
    registry: &Registry,
    state: &Arc<PublishedState>,
    peers: &Arc<KnownPeers>,
) {
    numbers(registry, state);
    leader_unreachable(registry, state, peers);
    sizes(registry, state);
    labelled(registry, state);
    super::stalls::register(registry, state, peers);

    let memory = state.context().memory();
    let sizes = state.sizes().clone();
    flow::register_metrics(registry, memory, state.context().activity());
    memory.meter(Budget::WriteBuffers, move || sizes.buffered() as usize);
    let state = Arc::downgrade(state);
    let meter = |budget, bytes: fn(&backend::Committed) -> usize| {
        let state = state.clone();
        memory.meter(budget, move || {
            state.upgrade().map_or(0, |state| bytes(state.view().read.committed()))
        });
    };
    meter(Budget::PageCache, backend::Committed::cached_bytes);
    meter(Budget::Locations, |committed| committed.pages().location_bytes());
}

fn numbers(registry: &Registry, state: &Arc<PublishedState>) {
    number(
        registry,
        state,
        "etcd_server_proposals_applied_total",
        "The last entry applied.",
        |state| state.view().index.get() as f64,
    );
    number(
        registry,
        state,
        "etcd_server_proposals_committed_total",
        "The last entry committed.",
        |state| state.raft_status().committed.get() as f64,
    );
    number(
        registry,
        state,
        "etcd_debugging_mvcc_current_revision",
        "The store's revision.",
        |state| state.view().read.revision() as f64,
    );
    number(
        registry,
        state,
        "etcd_debugging_mvcc_compact_revision",
        "The revision that the store is compacted at; -1 for none.",
        |state| state.view().read.compact_revision() as f64,
    );
    number(registry, state, "etcd_debugging_mvcc_keys_total", "Keys in the store.", |state| {
        state.view().read.visible_keys() as f64
    });
    number(
        registry,
        state,
        "etcd_debugging_auth_revision",
        "The revision of users and roles.",
        |state| state.view().auth.revision() as f64,
    );
    number(
        registry,
        state,
        "oxetcd_heartbeat_interval_seconds",
        "The value of --heartbeat-interval.",
        |state| state.context().settings().tick.as_secs_f64(),
    );
    number(
        registry,
        state,
        "oxetcd_watch_lag_revisions",
        "Revisions by which the slowest watcher lags.",
        |state| state.context().metrics().watches.lag(state.view().read.revision()) as f64,
    );
    number(
        registry,
        state,
        "etcd_server_is_learner",
        "1 while this member is a learner.",
        |state| {
            let view = state.view();
            let me = view.cluster.member(state.context().member_id());
            f64::from(u8::from(me.is_some_and(|member| member.is_learner)))
        },
    );
}

fn leader_unreachable(registry: &Registry, state: &Arc<PublishedState>, peers: &Arc<KnownPeers>) {
    let state = Arc::downgrade(state);
    let peers = Arc::downgrade(peers);
    let help = "1 while this member has a leader, but cannot dial it.";
    registry.collect("oxetcd_leader_unreachable", help, Kind::Gauge, move |samples| {
        if let (Some(state), Some(peers)) = (state.upgrade(), peers.upgrade()) {
            let is_unreachable = peers.transport().has_failed_probe(state.raft_status().leader);
            samples.add("", &[], f64::from(u8::from(is_unreachable)));
        }
    });
}

fn sizes(registry: &Registry, state: &Arc<PublishedState>) {
    number(
        registry,
        state,
        "etcd_mvcc_db_total_size_in_bytes",
        "The size of the database file.",
        |state| state.sizes().reported() as f64,
    );
    number(
        registry,
        state,
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "Bytes of the database file that are in use.",
        |state| state.sizes().reported_in_use() as f64,
    );
    number(
        registry,
        state,
        "etcd_mvcc_db_open_read_transactions",
        "Database snapshots held by readers.",
        // The published view, plus the references that readers hold.
        |state| (Arc::strong_count(&state.view()) - 1) as f64,
    );
    number(
        registry,
        state,
        "etcd_server_quota_backend_bytes",
        "How large the database may get.",
        |state| match state.context().settings().quota {
            apply::Quota::Bytes(bytes) => bytes as f64,
            apply::Quota::Unlimited => -1.0,
        },
    );
}

fn labelled(registry: &Registry, state: &Arc<PublishedState>) {
    samples(
        registry,
        state,
        "etcd_cluster_version",
        "1 for the cluster's version.",
        |state, samples| {
            if let Some(version) = state.view().cluster.version() {
                let version = format!("{}.{}", version.major, version.minor);
                samples.add("", &[("cluster_version", &version)], 1.0);
            }
        },
    );
    samples(registry, state, "etcd_server_version", "1 for the server's version.", |_, samples| {
        samples.add("", &[("server_version", &version::SERVER.to_string())], 1.0);
    });
    samples(registry, state, "etcd_server_id", "1 for the member's id.", |state, samples| {
        samples.add("", &[("server_id", &state.context().member_id().to_string())], 1.0);
    });
    samples(
        registry,
        state,
        "etcd_debugging_server_alarms",
        "1 for each alarm.",
        |state, samples| {
            for alarm in state.view().alarms.of_kind(AlarmType::None.into()) {
                let kind = AlarmType::try_from(alarm.alarm);
                let kind = kind.map_or("UNKNOWN", |kind| kind.as_str_name());
                let member = types::MemberId(alarm.member_id).to_string();
                samples.add("", &[("alarm_type", kind), ("server_id", &member)], 1.0);
            }
        },
    );
}

fn number(
    registry: &Registry,
    state: &Arc<PublishedState>,
    name: &'static str,
    help: &'static str,
    value: fn(&PublishedState) -> f64,
) {
    let state = Arc::downgrade(state);
    registry.collect(name, help, Kind::Gauge, move |samples| {
        if let Some(state) = Weak::upgrade(&state) {
            samples.add("", &[], value(&state));
        }
    });
}

fn samples(
    registry: &Registry,
    state: &Arc<PublishedState>,
    name: &'static str,
    help: &'static str,
    collect: fn(&PublishedState, &mut Samples),
) {
    let state = Arc::downgrade(state);
    registry.collect(name, help, Kind::Gauge, move |samples| {
        if let Some(state) = Weak::upgrade(&state) {
            collect(&state, samples);
        }
    });
}

//! A member's metrics, under etcd's names.

mod distribution;
mod requests;
mod storage;
mod store;

pub(crate) use self::distribution::Distribution;
pub use self::requests::{ReadKind, Requests, Slow};
pub use self::storage::Storage;
pub use self::store::{Sent, StoreMetrics, Watches};

use member_base::Settings;
use telemetry::{Counter, Gauge, Labelled, Registry};
use types::MemberId;

use self::store::Leases;

/// The registered metrics.
pub struct Metrics {
    /// Request latencies and failures.
    pub requests: Requests,
    /// Store operations and compactions.
    pub store: StoreMetrics,
    /// Watch streams and their events.
    pub watches: Watches,
    /// Disk latencies.
    pub storage: Storage,
    pub(crate) leases: Leases,
    has_leader: Gauge,
    is_leader: Gauge,
    leader_changes: Counter,
    late_heartbeats: Counter,
    installing: Gauge,
    promotions: Counter,
    failed_promotions: Labelled<Counter>,
}

impl Metrics {
    pub(crate) fn new(registry: &Registry, settings: &Settings) -> Self {
        let gauge = |name, help| registry.gauge(name, help);
        Self {
            requests: Requests::new(registry, settings.warning_apply),
            store: StoreMetrics::new(registry),
            watches: Watches::new(registry),
            storage: Storage::new(registry),
            leases: Leases::new(registry),
            has_leader: gauge("etcd_server_has_leader", "1 while there is a leader."),
            is_leader: gauge("etcd_server_is_leader", "1 while this member leads."),
            leader_changes: registry.counter(
                "etcd_server_leader_changes_seen_total",
                "How often another leader was seen.",
            ),
            late_heartbeats: registry.counter(
                "etcd_server_heartbeat_send_failures_total",
                "Heartbeats that this member sent late as the leader.",
            ),
            installing: gauge(
                "etcd_server_snapshot_apply_in_progress_total",
                "1 while another member's database is installed.",
            ),
            promotions: registry.counter(
                "etcd_server_learner_promote_successes",
                "Learners that this member promoted as the leader.",
            ),
            failed_promotions: registry.counters(
                "etcd_server_learner_promote_failures",
                "Learners that this member did not promote as the leader.",
                &["Reason"],
            ),
        }
    }

    pub(crate) fn leader(&self, before: MemberId, now: MemberId, is_leader: bool) {
        let has_leader = now != MemberId(0);
        self.has_leader.set(f64::from(u8::from(has_leader)));
        self.is_leader.set(f64::from(u8::from(is_leader)));
        if has_leader && before != now {
            self.leader_changes.inc();
        }
    }

    pub(crate) fn late_heartbeat(&self) {
        self.late_heartbeats.inc();
    }

    pub(crate) fn install_started(&self) {
        self.installing.set(1.0);
    }

    pub(crate) fn install_finished(&self) {
        self.installing.set(0.0);
    }

    pub(crate) fn promoted(&self) {
        self.promotions.inc();
    }

    pub(crate) fn not_promoted(&self, reason: &str) {
        self.failed_promotions.with(&[reason]).inc();
    }
}

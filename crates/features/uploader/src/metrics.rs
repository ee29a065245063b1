//! The backup's metrics. The alerts use them, and they follow from the same report as the status.

use std::sync::Arc;

use proto::backup_state::BackupState;
use telemetry::Registry;

use super::Source;

impl Source {
    /// Adds the backup's metrics.
    pub fn register(self: &Arc<Self>, registry: &Registry) {
        // Weak, so that the registry does not keep the member's files open.
        let sampler = |value: fn(&Self) -> f64| {
            let source = Arc::downgrade(self);
            move || source.upgrade().map_or(0.0, |source| value(&source))
        };

        registry.gauge_fn(
            "oxetcd_backup_age_seconds",
            "Time since the newest restorable point, or since the start while there is none.",
            sampler(|source| source.report().age_ms as f64 / 1e3),
        );
        registry.gauge_fn(
            "oxetcd_backup_full_age_seconds",
            "Time since the newest full snapshot, or since the start while there is none.",
            sampler(|source| source.report().full_age_ms as f64 / 1e3),
        );
        registry.gauge_fn(
            "oxetcd_backup_stale",
            "Whether the newest point or full snapshot is overdue for its interval. 1 if so, 0 otherwise.",
            sampler(|source| u8::from(source.report().stale).into()),
        );
        registry.gauge_fn(
            "oxetcd_backup_failing",
            "Whether `etcdctl backup status` fails for this member. 1 if so, 0 otherwise.",
            sampler(|source| u8::from(BackupState::of(&source.report()) != BackupState::Ok).into()),
        );
        registry.gauge_fn(
            "oxetcd_backup_revision",
            "The newest restorable revision.",
            sampler(|source| source.report().revision as f64),
        );
        registry.gauge_fn(
            "oxetcd_backup_is_uploader",
            "Whether this member made the last upload. 1 if so, 0 otherwise.",
            sampler(|source| u8::from(source.report().uploader == source.member()).into()),
        );
        registry.gauge_fn(
            "oxetcd_backup_replaced",
            "Whether the backup shows that the cluster's history was replaced. 1 if so, 0 otherwise.",
            sampler(|source| u8::from(!source.report().replaced.is_empty()).into()),
        );
        registry.counter_fn(
            "oxetcd_backup_failures_total",
            "Failed attempts of this member to read or write the backup.",
            sampler(|source| source.status().failures as f64),
        );
    }
}

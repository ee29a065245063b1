//! Converts the configuration to the options of the member and of its API.

use std::sync::Arc;

use auth::password::Cost;
use config::{AutoCompaction, ClusterState, Config, MaxClusterVersion, Quota};
use env::Disk;
use node::{Keep, Options, Retention, Settings};
use proto::version;

/// Whether the member has no WAL yet.
pub fn is_first_start(config: &Config, disk: &dyn Disk) -> bool {
    startup::is_first_start(disk, &config.paths())
}

/// Whether the server may start its member again. A restart reuses the configuration, so
/// `--force-new-cluster` would remove all peers again.
pub const fn may_restart(config: &Config) -> bool {
    !config.force_new_cluster
}

/// The flags that the API layer needs.
pub fn api_settings(config: &Config) -> api::Settings {
    api::Settings {
        txn_ops_max: usize::try_from(config.max_txn_ops).unwrap_or(usize::MAX),
        request_bytes_max: usize::try_from(config.max_request_bytes).unwrap_or(usize::MAX),
        bcrypt_cost: Cost::new(config.bcrypt_cost).unwrap_or(Cost::DEFAULT),
        election: config.election,
    }
}

/// Names every field, so that a new option does not compile until its flag is connected.
pub fn options(config: &Config) -> Options {
    let files =
        |count: Option<u64>| count.map(|count| usize::try_from(count).unwrap_or(usize::MAX));
    let gate = |gate| config.feature_gates.is_on(gate);
    let defaults = Options::default();
    let unless_zero = |count, default| if count == 0 { default } else { count };

    Options {
        name: config.name.clone(),
        paths: config.paths(),
        initial_cluster: config.initial_cluster.clone(),
        peer_urls: config.advertise_peer_urls.clone(),
        listen_peer_urls: config.listen_peer_urls.clone(),
        initial_cluster_token: discovery::token(config).to_owned(),
        cluster_state: match config.cluster_state {
            ClusterState::New => node::ClusterState::New,
            ClusterState::Existing => node::ClusterState::Existing,
        },
        // `joining::prepare` sets these two.
        added: None,
        confirmed: None,
        allow_empty_start: config.allow_empty_start,
        has_root_password: config.root_password.is_some(),
        client_urls: config.advertise_client_urls.iter().map(ToString::to_string).collect(),
        election_ticks: u32::try_from(config.election_ticks()).unwrap_or(u32::MAX),
        pre_vote: config.pre_vote,
        slow_leader_handover: config.slow_leader_handover,
        enforce_agreement: config.enforce_agreement,
        snapshot_count: unless_zero(config.snapshot_count, defaults.snapshot_count),
        catchup_entries: unless_zero(config.snapshot_catchup_entries, defaults.catchup_entries),
        keep: Keep { wals: files(config.max_wals), snapshots: files(config.max_snapshots) },
        batch_interval: config.batching.commit_interval,
        batch_age: config.batching.commit_age,
        batch_limit: usize::try_from(config.batching.commit_limit).unwrap_or(usize::MAX),
        segment_bytes: node::SEGMENT_BYTES,
        limits: node::Limits::default(),
        unsafe_no_fsync: config.unsafe_no_fsync,
        retention: match config.auto_compaction {
            None => Retention::Off,
            Some(AutoCompaction::Periodic(period)) => Retention::Period(period),
            Some(AutoCompaction::Revision(keep)) => Retention::Revisions(keep),
        },
        auto_defrag: config.auto_defrag,
        has_backup: !config.backup_url.is_empty(),
        compaction_batch: usize::try_from(config.batching.compaction_limit).unwrap_or(usize::MAX),
        compaction_sleep: config.batching.compaction_sleep,
        watch_progress_interval: config.watch_progress_notify_interval,
        auth_token: config.auth_token.clone(),
        auth_token_ttl: config.auth_token_ttl,
        lease_checkpoints: gate(config::Gate::LeaseCheckpoint),
        persist_checkpoints: gate(config::Gate::LeaseCheckpointPersist),
        checks: node::Checks {
            initial: gate(config::Gate::InitialCorruptCheck),
            period: config.check_intervals.corruption,
            compaction: gate(config::Gate::CompactHashCheck)
                .then_some(config.check_intervals.compact_hash),
        },
        scrub_interval: node::SCRUB_INTERVAL,
        downgrade_check: config.check_intervals.downgrade,
        force_new_cluster: config.force_new_cluster,
        force_new_cluster_bump: config.force_new_cluster_bump_amount,
        repair_began: Arc::default(),
        skip_first_ticks: config.initial_election_tick_advance,
        settings: settings(config),
    }
}

pub const fn max_cluster_version(config: &Config) -> node::MaxClusterVersion {
    match config.max_cluster_version {
        MaxClusterVersion::Auto => node::MaxClusterVersion::Auto,
        MaxClusterVersion::V3_5 => node::MaxClusterVersion::At(version::V3_5),
        MaxClusterVersion::V3_6 => node::MaxClusterVersion::At(version::V3_6),
        MaxClusterVersion::V3_7 => node::MaxClusterVersion::At(version::V3_7),
    }
}

fn settings(config: &Config) -> Settings {
    Settings {
        request_timeout: config.request_timeout(),
        tick: config.heartbeat,
        election: config.election,
        request_bytes_max: usize::try_from(config.max_request_bytes).unwrap_or(usize::MAX),
        // Depends on the machine, so `member::start` resolves it.
        memory_bytes: Settings::default().memory_bytes,
        quota: match config.quota {
            Quota::Unlimited => apply::Quota::Unlimited,
            Quota::Bytes(bytes) => apply::Quota::Bytes(bytes),
        },
        strict_reconfig_check: config.strict_reconfig_check,
        learners_max: config.max_learners,
        enable_v2: config.enable_v2,
        leader_priority: config.leader_priority,
        max_cluster_version: max_cluster_version(config),
        warning_apply: config.warning_apply_duration,
        warning_unary: config.warning_unary_request_duration,
        gates: node::Gates {
            stop_grpc_on_defrag: config.feature_gates.is_on(config::Gate::StopGRPCServiceOnDefrag),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_forced_a_new_cluster_is_not_restarted() {
        assert!(may_restart(&config::from_flags(["--name=a"]).unwrap()));
        assert!(!may_restart(&config::from_flags(["--force-new-cluster"]).unwrap()));
    }

    #[test]
    fn default_options_match_default_flags() {
        let config = config::from_flags(Vec::<String>::new()).unwrap();
        assert_eq!(options(&config), Options::default());
    }

    #[test]
    fn zero_selects_the_default_snapshot_intervals() {
        let config = config::from_flags(["--snapshot-count=0", "--snapshot-catchup-entries=0"]);
        assert_eq!(options(&config.unwrap()), Options::default());
    }
}

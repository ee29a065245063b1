//! Derives a run's configuration from its seed: cluster size, flags, clients and faults.

use std::path::PathBuf;
use std::time::Duration;

use data_dir::Paths;
use env::{Rng as _, SeededRng};
use node::Retention;
use node::{Checks, Limits, Options, Settings, WatchLimits};

use crate::backups::BackupFlags;
use crate::clients::ClientMix;
use crate::faults::{FaultEvent, Faults};
use crate::network::url;

/// `--heartbeat-interval`, and the election timeout in ticks.
pub const TICK: Duration = Duration::from_millis(100);
const ELECTION_TICKS: u32 = 10;
/// The election timeout.
pub const ELECTION: Duration = Duration::from_secs(1);

/// The number of keys that writers share: few, to cause conflicts, or enough for an index with many
/// leaves. Key numbers, including range ends, must fit in three digits.
const KEYS: u64 = 20;
const MANY_KEYS: u64 = 990;
/// A `--quota-backend-bytes` that no run reaches.
pub(crate) const QUOTA: u64 = 2 << 30;
/// A quota that a run's history reaches but its live keys do not: a base, plus an amount per writer
/// key.
const SMALL_QUOTA: u64 = 112 << 10;
const SMALL_QUOTA_OF_KEY: u64 = 512;
/// The approximate size of a record in the database.
const RECORD_BYTES: u64 = 128;
/// Each limit is made small in one of this many seeds.
const SMALL: u64 = 3;
/// A weight with which about a third of the faults are steps of a downgrade or an upgrade.
const FREQUENT_VERSION_CHANGES: u64 = 20;

/// The configuration of one run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed from which all other fields are derived.
    pub seed: u64,
    /// The number of initial members.
    pub members: usize,
    /// The number of machines for members that are added later.
    pub spares: usize,
    /// The length of the fault phase.
    pub time: Duration,
    /// The kinds and numbers of clients.
    pub clients: ClientMix,
    /// The fault weights.
    pub faults: Faults,
    /// The members' flags.
    pub flags: Flags,
    /// Whether each process of the fault phase deviates from those flags.
    pub varies_settings: bool,
    /// The flags of their continuous backup.
    pub backup: BackupFlags,
    /// Whether the members have `--join` from the start, so that a wiped one replaces itself.
    pub joins: bool,
    /// Whether every other member gets only unbound proposals, as an earlier release does.
    pub has_unbound_members: bool,
    /// What the cluster has been through; `None` if the run bootstraps it.
    pub past: Option<Past>,
}

/// The history that precedes a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Past {
    /// All members were restored, and have not started since.
    Restored,
    /// One of three members continued with `--force-new-cluster`, and the others were added to it.
    Forced,
    /// The same, after those three were restored.
    RestoredAndForced,
    /// The revision, index and term are just below 2^32, and the monotonic clocks show 500 days.
    Aged,
}

/// The flags of a cluster's members, unless [`Plan::varies_settings`].
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "named after the flags")]
pub struct Flags {
    pub snapshot_count: u64,
    pub catchup_entries: u64,
    pub segment_bytes: u64,
    pub batch_interval: Duration,
    pub batch_age: Duration,
    pub batch_limit: usize,
    pub compaction_batch: usize,
    pub compaction_sleep: Duration,
    pub pre_vote: bool,
    /// Whether the members differ in `--leader-priority`.
    pub has_priorities: bool,
    pub lease_checkpoints: bool,
    pub checks: Checks,
    pub retention: Retention,
    pub progress_interval: Duration,
    pub auth_token_ttl: Duration,
    /// `--quota-backend-bytes`.
    pub quota: u64,
    /// `--max-memory-bytes`.
    pub memory_bytes: u64,
    /// Internal limits that have no flag.
    pub limits: Limits,
}

impl Plan {
    /// Derives the plan of a seed.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        let mut rng = SeededRng::new(seed);
        // Reseed, so that the first values of adjacent seeds are uncorrelated.
        let rng = &mut SeededRng::new(rng.next_u64());
        let members = [1, 3, 3, 3, 3, 5, 5, 2, 4, 7][rng.below(10) as usize];
        let mut clients = ClientMix {
            writers: 1 + rng.below(4) as u32,
            keys: KEYS,
            lease_clients: rng.below(4) as u32,
            kubernetes: rng.below(3) as u32,
            watchers: rng.below(5) as u32,
            compactors: [1, 1, 2, 3][rng.below(4) as usize],
            compacts_anywhere: rng.below(2) == 0,
            administrator: rng.below(3) == 0,
            // Five is coprime with the strides below, so these seeds meet each of their choices.
            varies_reads: seed % 5 == 4,
            pause: Duration::from_millis(20 + rng.below(400)),
            compaction: Duration::from_millis(500 + rng.below(10_000)),
        };
        let mut flags = Flags::of(rng);
        let mut faults = Faults::of(rng);
        // A downgrade takes many steps, so random weights leave some runs of 200 seeds with few.
        // Sixteen seeds in a row, so that frequent steps meet the choices below.
        if seed % 128 >= 112 {
            faults.version = FREQUENT_VERSION_CHANGES;
        }
        // A leader with a fast clock expires leases early by the checker's clock.
        faults.drift &= clients.lease_clients == 0;
        let mut spares = if faults.members > 0 { rng.below(4) as usize } else { 0 };
        // `--join` replaces the operator where membership changes would be rare.
        if members >= 3 && (1..=2).contains(&faults.members) {
            (faults.members, faults.version, faults.wipe, spares) = (0, 0, 5, 0);
        }
        // A member that joins during a downgrade would need a starting version.
        let joins = members > 1 && faults.members == 0 && (faults.wipe == 0 || faults.version == 0);
        // A corrupted member and a wiped one would be too many failures at once.
        let is_steady = members >= 3 && faults.members == 0 && faults.wipe == 0;
        faults.corrupt = if is_steady { 6 } else { 0 };
        flags.limits = random_limits(rng);
        // In two of three runs, even a small store has an index file.
        flags.limits.index_file_bytes_min = if seed.is_multiple_of(3) { u64::MAX } else { 0 };
        // In three of five runs, even short records of a small store are read at their locations.
        if seed % 5 < 3 {
            let locations = &mut flags.limits.locations;
            locations.value_bytes_min = 0;
            locations.file_bytes_min = 0;
            locations.list_bytes_min = 0;
        }
        // In every other run, each budget is at its minimum and the third proposal in flight waits.
        if seed % 2 == 1 {
            (flags.memory_bytes, flags.limits.window_bytes) = (0, flow::ENTRY_BYTES / 2);
        }
        if flags.batch_interval == Options::default().batch_interval {
            flags.batch_age = Options::default().batch_age;
        }
        flags.has_priorities = seed % 4 == 2;
        clients.keys = if rng.below(4) == 0 { MANY_KEYS } else { KEYS };
        let small = SMALL_QUOTA + clients.keys * SMALL_QUOTA_OF_KEY;
        flags.quota = if rng.below(4) == 0 { small } else { QUOTA };
        let (time, backup) = (Duration::from_secs(120), BackupFlags::of(rng));
        // Four seeds in a row, so that each past meets the choices above.
        let pasts = [Past::Forced, Past::RestoredAndForced, Past::Restored];
        let past = if seed % 8 >= 4 {
            Some(pasts[(seed / 8 % 3) as usize])
        } else if seed / 8 % 4 == 2 {
            Some(Past::Aged)
        } else {
            None
        };
        // Every seventh seed has equal flags, and so reaches the default `--max-learners`.
        let varies_settings = seed % 7 != 3;
        Self {
            seed,
            members,
            spares,
            time,
            clients,
            faults,
            flags,
            varies_settings,
            backup,
            joins,
            has_unbound_members: seed % 9 < 2,
            past,
        }
    }

    /// The seed's fault schedule.
    #[must_use]
    pub fn schedule(&self) -> Vec<FaultEvent> {
        let mut rng = SeededRng::new(!self.seed);
        self.faults.schedule(self.members + self.spares, self.time, &mut rng)
    }

    /// The options of all initial members and spares.
    #[must_use]
    pub fn options(&self) -> Vec<Options> {
        let urls = (0..self.members).map(|number| format!("m{}={}", number + 1, url(number)));
        let initial = urls.collect::<Vec<_>>().join(",");
        let all = 0..self.members + self.spares;
        all.map(|number| options(number, &initial, &self.flags)).collect()
    }
}

impl Flags {
    /// Whether a run may reach the quota.
    pub(crate) const fn has_small_quota(&self) -> bool {
        self.quota < QUOTA
    }

    /// The total time that a compaction of a full database sleeps between batches with these flags.
    pub(crate) fn compaction_sleep_total(&self) -> Duration {
        let records = if self.has_small_quota() { self.quota / RECORD_BYTES } else { 0 };
        self.compaction_sleep * (records / self.compaction_batch as u64) as u32
    }

    pub(crate) fn of(rng: &mut SeededRng) -> Self {
        let mut one_of = |choices: &[u64]| choices[rng.below(choices.len() as u64) as usize];
        Self {
            snapshot_count: one_of(&[1, 10, 50, 200, 1000, 10_000]),
            catchup_entries: one_of(&[1, 5, 50, 5000]),
            segment_bytes: one_of(&[32 << 10, 128 << 10, 1 << 20, 64 << 20]),
            batch_interval: Duration::from_millis(one_of(&[10, 100, 100, 1000])),
            batch_age: Duration::ZERO,
            batch_limit: one_of(&[1, 10, 10_000, 10_000]) as usize,
            compaction_batch: one_of(&[1, 10, 1000]) as usize,
            compaction_sleep: Duration::from_millis(one_of(&[0, 10])),
            pre_vote: one_of(&[0, 1, 1]) == 1,
            has_priorities: false,
            lease_checkpoints: one_of(&[0, 1]) == 1,
            checks: Checks {
                initial: one_of(&[0, 1]) == 1,
                period: (one_of(&[0, 1]) == 1).then_some(Duration::from_secs(10)),
                compaction: (one_of(&[0, 1]) == 1).then_some(Duration::from_secs(5)),
            },
            retention: match one_of(&[0, 0, 1]) {
                0 => Retention::Off,
                _ => Retention::Revisions(200),
            },
            progress_interval: Duration::from_secs(one_of(&[1, 10, 600])),
            auth_token_ttl: Duration::from_secs(one_of(&[5, 300])),
            quota: QUOTA,
            memory_bytes: Settings::default().memory_bytes,
            limits: Limits::default(),
        }
    }
}

/// Makes some limits small enough for a run to reach. A follower's limits must fit at least one
/// append, or replication would stall.
fn random_limits(rng: &mut SeededRng) -> Limits {
    let all = Limits::default();
    let mut one_of = |small: u64, usual: u64| if rng.below(SMALL) == 0 { small } else { usual };
    let append_bytes = one_of(700, all.append_bytes);
    let mut watch = |small: usize, usual: usize| one_of(small as u64, usual as u64) as usize;
    let stream_bytes = watch(600, all.watch.stream_bytes);
    let watch = WatchLimits {
        stream_bytes,
        stream_bytes_min: watch(200, all.watch.stream_bytes_min.min(stream_bytes)),
        total_bytes: watch(2000, all.watch.total_bytes),
        read_bytes: watch(3000, all.watch.read_bytes),
        events: watch(5, all.watch.events),
        fragment_bytes: watch(600, all.watch.fragment_bytes),
        ..all.watch
    };
    Limits {
        raft_log_bytes: one_of(4000, all.raft_log_bytes),
        append_bytes,
        inflight_appends: one_of(2, all.inflight_appends as u64) as usize,
        inflight_bytes: one_of(2 * append_bytes, all.inflight_bytes),
        unstored_bytes: one_of(2 * append_bytes, all.unstored_bytes),
        // A run reaches this limit while a disk is slow.
        buffer_bytes: 4 << 20,
        compacted_leaves: one_of(1, all.compacted_leaves as u64) as usize,
        lease_checkpoint_interval: Duration::from_secs(one_of(1, 300)),
        lease_revoke_batch: one_of(1, all.lease_revoke_batch as u64) as usize,
        disk_reserve_bytes: all.disk_reserve_bytes,
        index_file_bytes_min: all.index_file_bytes_min,
        locations: all.locations,
        password_threads: all.password_threads,
        window_bytes: all.window_bytes,
        watch,
    }
}

fn options(number: usize, initial: &str, flags: &Flags) -> Options {
    let data = PathBuf::from(format!("/m{}/data", number + 1));
    Options {
        name: format!("m{}", number + 1),
        paths: Paths::new(&data, None),
        initial_cluster: initial.to_owned(),
        peer_urls: url(number).parse().into_iter().collect(),
        client_urls: vec![format!("http://10.0.0.{}:2379", number + 1)],
        election_ticks: ELECTION_TICKS,
        pre_vote: flags.pre_vote,
        snapshot_count: flags.snapshot_count,
        catchup_entries: flags.catchup_entries,
        batch_interval: flags.batch_interval,
        batch_age: flags.batch_age,
        batch_limit: flags.batch_limit,
        segment_bytes: flags.segment_bytes,
        retention: flags.retention,
        compaction_batch: flags.compaction_batch,
        compaction_sleep: flags.compaction_sleep,
        watch_progress_interval: flags.progress_interval,
        auth_token_ttl: flags.auth_token_ttl,
        lease_checkpoints: flags.lease_checkpoints,
        persist_checkpoints: flags.lease_checkpoints,
        checks: flags.checks,
        limits: flags.limits,
        scrub_interval: Duration::from_secs(10),
        settings: Settings {
            request_timeout: Duration::from_secs(5) + 2 * ELECTION,
            tick: TICK,
            election: ELECTION,
            quota: apply::Quota::Bytes(flags.quota),
            warning_apply: TICK,
            memory_bytes: flags.memory_bytes,
            leader_priority: if flags.has_priorities { number as u32 % 3 } else { 1 },
            ..Settings::default()
        },
        ..Options::default()
    }
}

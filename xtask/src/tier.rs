//! The three test tiers: the tests that each runs, and their counts.
//!
//! The quick tier builds the default members. The others build all, and include the `#[ignore]`d
//! tests: those that need root or third-party programs, and long variants of others.
//!
//! A test's name is its package and its path, such as `e2e::api::sequences::match_go`. The lists
//! hold prefixes of such names.

use crate::schedule::Queue;
use harness::GoRelease;

/// A level of testing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tier {
    /// The default members, with small counts. Needs only Rust and a C compiler.
    Quick,
    /// The linters and all tests but [`FULL_ONLY`], with fixed seeds.
    Landing,
    /// Everything, with larger counts, from this first seed on.
    Full { seed: u64 },
}

/// Variables that size tests.
const QUICK_COUNTS: &[(&str, u64)] = &[
    ("OXETCD_RAFT_SEEDS", 100),
    ("OXETCD_TEST_SEEDS", 2),
    ("OXETCD_WATCH_SEEDS", 20),
    ("WAL_CRASH_SEEDS", 2),
];
/// The same for the landing tier and the full tier. A smaller stride tests more.
const COUNTS: &[(&str, u64, u64)] = &[
    ("OXETCD_BACKUP_KILLS", 2, 2),
    ("OXETCD_BUILD_KUBERNETES", 0, 1),
    ("OXETCD_CATCHUP_MIB", 64, 64),
    ("OXETCD_CHECK_STRIDE", 47, 3),
    ("OXETCD_CONCURRENT_RUNS", 2, 4),
    ("OXETCD_FLAG_STRIDE", 10, 5),
    ("OXETCD_FLOOD", 5000, 5000),
    ("OXETCD_IMAGES", 1250, 1250),
    ("OXETCD_INJURIES", 80, 80),
    ("OXETCD_JOB_PAIRS", 4, 144),
    ("OXETCD_KILL_ROUNDS", 4, 8),
    ("OXETCD_LOAD_SECONDS", 5, 5),
    ("OXETCD_NUMBER_SLIPS", 3, 1000),
    ("OXETCD_RAFT_SEEDS", 200, 400),
    ("OXETCD_SEEDS", 100, 200),
    ("OXETCD_SEQUENCES", 12, 40),
    ("OXETCD_STOP_STATES", 3, 100),
    ("OXETCD_TEST_SEEDS", 6, 6),
    ("OXETCD_V2_SEQUENCES", 6, 6),
    ("OXETCD_WATCH_SEEDS", 30, 100),
    ("OXETCD_WRITE_PAUSE_MS", 0, 0),
    ("WAL_CRASH_SEEDS", 6, 6),
];

/// Ignored tests that the landing tier skips: other projects' own suites, long runs, and variants with
/// third-party programs of features that keep another end-to-end test.
const FULL_ONLY: &[&str] = &[
    "e2e::cluster::mixed::beside_",
    "e2e::cluster::swap_releases::newest_go_3_5",
    "e2e::cluster::two_sites::larger_layout",
    "e2e::cluster::network_faults::whole_table",
    "e2e::cluster::unhealthy::catching_up_",
    "e2e::operations::console::browser::",
    "e2e::operations::restore::revisions_restore_from_s3_after_an_outage",
    "e2e::third_party::clients::",
    "e2e::third_party::etcd3gw::etcd3gw_passes_its_tests",
    "e2e::third_party::kubeadm::go_3_5_returns_after",
    "e2e::third_party::kubeadm::new_cluster_",
    "e2e::third_party::kubernetes::flood_of_events",
    "e2e::third_party::kubernetes::no_object_or_event_is_lost",
    "e2e::third_party::kubernetes_storage::",
    "e2e::third_party::moved_resource::",
    "e2e::third_party::patroni::older_patroni_fails_over",
    "e2e::third_party::patroni::patroni_fails_over_on_the_v2_api",
    "e2e::third_party::patroni_procedures::",
    "e2e::third_party::prune_undo::",
    "e2e::third_party::python_etcd::python_etcd_passes_its_tests",
    "peer::probes::open_connections_do_not_hide_failing_dials",
    "soak::live_bytes_stop_growing",
];

/// Modules that load the whole machine, or need members that never stall. Each is one job.
const EXCLUSIVE: &[&str] = &[
    "e2e::cluster::catchup::",
    "e2e::cluster::faults::",
    "e2e::cluster::incidents::",
    "e2e::cluster::load::",
    "e2e::cluster::mixed::beside_3_5::",
    "e2e::cluster::mixed::beside_3_6::",
    "e2e::cluster::mixed::beside_3_7::",
    "e2e::cluster::mixed::mixed_clusters_stay_consistent",
    "e2e::cluster::network_faults::whole_table",
    "e2e::operations::console::browser::",
    "e2e::startup::process_limits::",
    "e2e::third_party::kubernetes_storage::",
    "e2e::third_party::outages::",
    "etcdctl::check::",
];

/// Tests that share costly fixtures within a process. Each prefix is one job.
const SHARED_FIXTURES: &[&str] = &["etcdutl::"];

/// Tests that only compute, so that a delay cannot change their results.
const COMPUTING: &[&str] = &["checker::", "fitness::", "raft::", "sim::", "smoke::seeds::"];

/// The simulator's tests that take the full tier's seed. Its other tests are directed.
const RANDOM_SIMULATIONS: &[&str] = &[LONGEST, "sim::starts::selected_starts_pass"];

/// The job that starts first.
pub const LONGEST: &str = "sim::seeds::seeds_pass";

/// etcd-raft's scenarios, which are not in this repository.
const RAFT_SCENARIOS: &str = "raft::scenarios::";
/// The variable that names their folder.
pub const SCENARIOS_VARIABLE: &str = "OXETCD_RAFT_SCENARIOS";

impl Tier {
    /// The full tier, from `OXETCD_SEED` on, or else from a new seed.
    pub fn full() -> anyhow::Result<Self> {
        let seed = match std::env::var("OXETCD_SEED") {
            Ok(text) => {
                text.parse().map_err(|_| anyhow::anyhow!("OXETCD_SEED={text:?} is not a number"))?
            }
            Err(_) => std::time::UNIX_EPOCH.elapsed()?.subsec_nanos().into(),
        };
        Ok(Self::Full { seed })
    }

    /// The command that runs this tier again, with the same seeds.
    pub fn command(self) -> String {
        match self {
            Self::Quick => "cargo xtask test".to_owned(),
            Self::Landing => "cargo xtask test --landing".to_owned(),
            Self::Full { seed } => format!("OXETCD_SEED={seed} cargo xtask test --full"),
        }
    }

    /// The environment of a job.
    pub fn variables(self, job: &str) -> Vec<(&'static str, u64)> {
        match self {
            Self::Quick => QUICK_COUNTS.to_vec(),
            Self::Landing => COUNTS.iter().map(|&(name, count, _)| (name, count)).collect(),
            Self::Full { seed } => {
                let counts = COUNTS.iter().map(|&(name, _, count)| (name, count));
                let is_directed = job.starts_with("sim::") && !RANDOM_SIMULATIONS.contains(&job);
                counts.chain((!is_directed).then_some(("OXETCD_SEED", seed))).collect()
            }
        }
    }

    /// Whether a job includes its ignored tests.
    pub fn runs_ignored(self, job: &str) -> bool {
        match self {
            _ if job.starts_with(RAFT_SCENARIOS) => std::env::var_os(SCENARIOS_VARIABLE).is_some(),
            Self::Quick => false,
            Self::Landing => prefix(FULL_ONLY, job).is_none(),
            Self::Full { .. } => true,
        }
    }

    /// The releases of Go etcd that this tier builds from source.
    pub const fn go_releases(self) -> &'static [GoRelease] {
        match self {
            Self::Quick => &[],
            Self::Landing => &[GoRelease::V3_6, GoRelease::V3_7],
            Self::Full { .. } => &GoRelease::BUILT,
        }
    }

    /// The queue of a job.
    pub fn queue(self, job: &str) -> Queue {
        match self {
            Self::Quick => Queue::Shared,
            _ if EXCLUSIVE.contains(&job) => Queue::Exclusive,
            _ if prefix(COMPUTING, job).is_some() => Queue::Computing,
            _ => Queue::Shared,
        }
    }
}

/// The name of the job that runs a test, which is usually the test's own.
pub fn job_of(test: &str) -> &str {
    prefix(EXCLUSIVE, test).or(prefix(SHARED_FIXTURES, test)).unwrap_or(test)
}

/// All listed prefixes. Each must match a test, so that a renamed test keeps its treatment.
pub fn listed() -> Vec<&'static str> {
    [FULL_ONLY, EXCLUSIVE, SHARED_FIXTURES, COMPUTING, RANDOM_SIMULATIONS, &[RAFT_SCENARIOS]]
        .concat()
}

fn prefix(list: &[&'static str], name: &str) -> Option<&'static str> {
    list.iter().copied().find(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_full_tier_runs_every_test_and_sets_a_seed() {
        let tiers = [Tier::Quick, Tier::Landing, Tier::Full { seed: 7 }];
        let runs = |test| tiers.map(|tier| tier.runs_ignored(job_of(test)));
        assert_eq!(runs("e2e::cluster::faults::x"), [false, true, true]);
        assert_eq!(runs("e2e::operations::console::browser::x"), [false, false, true]);
        let has_seed =
            tiers.map(|tier| tier.variables("raft::seeds::x").contains(&("OXETCD_SEED", 7)));
        assert_eq!(has_seed, [false, false, true]);
    }

    #[test]
    fn only_the_full_tier_builds_kubernetes_and_the_newest_go_3_5() {
        for (tier, builds) in [(Tier::Landing, false), (Tier::Full { seed: 7 }, true)] {
            let variables = tier.variables("e2e::third_party::kubernetes::x");
            assert_eq!(variables.contains(&("OXETCD_BUILD_KUBERNETES", 1)), builds);
            assert_eq!(tier.runs_ignored("e2e::third_party::kubernetes_storage::"), builds);
            assert_eq!(tier.runs_ignored("e2e::cluster::swap_releases::newest_go_3_5"), builds);
            assert_eq!(tier.go_releases().contains(&GoRelease::V3_5Newest), builds);
        }
    }
}

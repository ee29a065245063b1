//! The two test tiers: the tests that each runs, their counts and their order.
//!
//! The quick tier builds only some targets. The full tier builds all, and includes the `#[ignore]`d
//! tests: those that need root or third-party programs, and long variants of others.

use crate::programs::{Build, Program};
use crate::schedule::Job;
use anyhow::{Result, ensure};
use std::collections::BTreeMap;
use std::path::Path;

/// A level of testing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tier {
    /// The core crates and `smoke`, with small counts. Needs only Rust and a C compiler.
    Quick,
    /// Every test, with larger counts.
    Full,
}

/// Variables that size tests.
const QUICK_COUNTS: &[(&str, &str)] = &[
    ("OXETCD_RAFT_SEEDS", "100"),
    ("OXETCD_TEST_SEEDS", "2"),
    ("OXETCD_WATCH_SEEDS", "20"),
    ("WAL_CRASH_SEEDS", "2"),
];
const FULL_COUNTS: &[(&str, &str)] = &[
    ("OXETCD_BACKUP_KILLS", "2"),
    ("OXETCD_CATCHUP_MIB", "64"),
    ("OXETCD_FLAG_STRIDE", "10"),
    ("OXETCD_FLOOD", "5000"),
    ("OXETCD_IMAGES", "1250"),
    ("OXETCD_INJURIES", "80"),
    ("OXETCD_KILL_ROUNDS", "4"),
    ("OXETCD_LOAD_SECONDS", "5"),
    ("OXETCD_RAFT_SEEDS", "200"),
    ("OXETCD_SEEDS", "100"),
    ("OXETCD_SEQUENCES", "12"),
    ("OXETCD_TEST_SEEDS", "6"),
    ("OXETCD_V2_SEQUENCES", "6"),
    ("OXETCD_WATCH_SEEDS", "30"),
    ("OXETCD_WRITE_PAUSE_MS", "0"),
    ("WAL_CRASH_SEEDS", "6"),
];

/// The longest jobs, which start first. Names of jobs that a tier does not have are ignored.
const FIRST: &[&str] = &[
    "e2e third_party clients",
    "e2e operations doctor",
    "e2e third_party patroni",
    "e2e third_party kubernetes",
    "e2e api everyday",
    "e2e api etcdctl",
    "e2e storage golden",
    "e2e cluster golden",
    "e2e security tls",
    "e2e security authorization",
    "smoke seeds",
    "etcdctl differential",
    "node wiped",
    "e2e cluster downgrade",
];

/// Jobs that load the whole machine in the full tier, where they run alone.
const EXCLUSIVE: &[&str] = &[
    "e2e cluster catchup",
    "e2e cluster faults",
    "e2e cluster incidents",
    "e2e cluster load",
    "e2e cluster mixed",
    "e2e operations console",
    "e2e startup process_limits",
    "e2e third_party outages",
    "etcdctl check",
];

/// The job that runs etcd-raft's scenarios, which are not in this repository.
const RAFT_SCENARIOS: &str = "raft scenarios";

impl Tier {
    /// The jobs for a build of the workspace, in the order in which they start.
    pub fn jobs(self, build: &Build) -> Result<Vec<Job>> {
        let mut jobs = Vec::new();
        for program in &build.programs {
            // The full tier runs the simulator in an optimized build.
            if program.package() != "sim" {
                jobs.extend(self.program_jobs(program)?);
            }
        }
        for name in EXCLUSIVE.iter().filter(|_| self == Self::Full) {
            ensure!(jobs.iter().any(|job| job.name == *name), "there is no test job {name:?}");
        }
        if std::env::var_os("OXETCD_BIN").is_none() {
            for job in &mut jobs {
                job.command.env("OXETCD_BIN", &build.binaries);
            }
        }
        jobs.sort_by_key(|job| {
            FIRST.iter().position(|name| *name == job.name).unwrap_or(usize::MAX)
        });
        Ok(jobs)
    }

    /// The full tier's jobs for an optimized build of the simulator. Each uses all cores.
    pub fn simulator_jobs(build: &Build) -> Result<Vec<Job>> {
        let mut jobs = Vec::new();
        for program in &build.programs {
            jobs.extend(Self::Full.program_jobs(program)?);
        }
        Ok(jobs.into_iter().map(|job| Job { is_exclusive: true, ..job }).collect())
    }

    /// One job for a crate's unit tests, or one for each module of its integration program.
    fn program_jobs(self, program: &Program) -> Result<Vec<Job>> {
        let package = program.package();
        if program.name == package {
            return Ok(vec![self.job(package, program)]);
        }
        // The end-to-end modules are grouped by subject.
        let depth = if package == "e2e" { 2 } else { 1 };
        let jobs = by_module(program.tests()?, depth).into_iter().map(|(module, tests)| {
            let name =
                if module.is_empty() { &program.name } else { &format!("{package} {module}") };
            let mut job = self.job(name, program);
            job.command.arg("--exact").args(tests);
            job
        });
        Ok(jobs.collect())
    }

    fn job(self, name: &str, program: &Program) -> Job {
        let mut command = program.command();
        let counts = if self == Self::Full { FULL_COUNTS } else { QUICK_COUNTS };
        command.envs(counts.iter().copied());
        let includes_ignored =
            if name == RAFT_SCENARIOS { has_raft_scenarios() } else { self == Self::Full };
        if includes_ignored {
            command.arg("--include-ignored");
        }
        Job {
            is_exclusive: self == Self::Full && EXCLUSIVE.contains(&name),
            ..Job::new(name, command)
        }
    }
}

fn has_raft_scenarios() -> bool {
    let folder = std::env::var_os("OXETCD_SHARED");
    folder.is_some_and(|folder| Path::new(&folder).join("raft-scenarios").is_dir())
}

/// Groups test names by the first `depth` modules of their paths, which are joined with spaces.
fn by_module(tests: Vec<String>, depth: usize) -> BTreeMap<String, Vec<String>> {
    let mut modules = BTreeMap::<_, Vec<_>>::new();
    for test in tests {
        let path = test.rsplit_once("::").map_or("", |(path, _)| path);
        let module = path.split("::").take(depth).collect::<Vec<_>>().join(" ");
        modules.entry(module).or_default().push(test);
    }
    modules
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_are_grouped_by_module() {
        let tests = ["a::x", "b::a::y", "a::z", "w"].map(str::to_owned);
        assert_eq!(by_module(tests.to_vec(), 2).keys().collect::<Vec<_>>(), ["", "a", "b a"]);
        let modules = by_module(tests.to_vec(), 1);
        assert_eq!(modules.keys().collect::<Vec<_>>(), ["", "a", "b"]);
        assert_eq!(modules["a"], ["a::x", "a::z"]);
    }
}

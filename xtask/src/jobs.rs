//! Turns the tests of a build into jobs, in the order in which they start.

use crate::programs::Build;
use crate::schedule::Job;
use crate::tier::{self, Tier};
use anyhow::{Result, ensure};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

/// The package of the end-to-end tests. It is no default member, so all its tests may use Go etcd.
const END_TO_END: &str = "e2e";

/// The folder of Go etcd for other tests that are not ignored, so that one that needs it fails.
/// `cargo test` runs them, and must download nothing.
const NO_REFERENCE: &str = "/a test that needs Go etcd must have #[ignore]";

/// The origin of the `etcd`, `etcdctl` and `etcdutl` under test, unless `OXETCD_BIN` is set.
pub enum Binaries {
    /// A test that needs them builds them.
    OnDemand,
    /// They were built with the tests.
    Built,
    /// The same, but the end-to-end tests use the optimized ones in this folder.
    Optimized(PathBuf),
}

impl Binaries {
    fn pass_to(&self, command: &mut Command, package: &str, build: &Build) {
        let folder = match self {
            Self::OnDemand => return,
            Self::Optimized(folder) if package == END_TO_END => folder,
            Self::Optimized(_) | Self::Built => &build.binaries,
        };
        // The tests of `xtask bench` also need `benchmark`, which the packages lack.
        if package == "xtask" || std::env::var_os("OXETCD_BIN").is_none() {
            command.env("OXETCD_BIN", folder);
        }
        command.env("OXETCD_FAULTY_BIN", &build.binaries);
    }
}

/// A process for each test whose name starts with `filter`.
pub fn of(build: &Build, binaries: &Binaries, tier: Tier, filter: &str) -> Result<Vec<Job>> {
    let (mut jobs, mut unmatched) = (Vec::new(), tier::listed());
    for program in &build.programs {
        let ignored = program.list(&["--ignored"])?;
        let mut groups = BTreeMap::<(String, bool), Vec<String>>::new();
        for test in program.list(&[])? {
            let name = format!("{}::{test}", program.package());
            unmatched.retain(|prefix| !name.starts_with(prefix));
            if name.starts_with(filter) {
                let may_use_go = program.package() == END_TO_END || ignored.contains(&test);
                groups.entry((tier::job_of(&name).to_owned(), may_use_go)).or_default().push(test);
            }
        }
        for ((name, may_use_go), tests) in groups {
            let mut command = program.command();
            command.arg("--exact").args(&tests);
            command.args(tier.runs_ignored(&name).then_some("--include-ignored"));
            command
                .envs(tier.variables(&name).iter().map(|(name, count)| (name, count.to_string())));
            binaries.pass_to(&mut command, program.package(), build);
            if !may_use_go {
                command.env("OXETCD_REFERENCE", NO_REFERENCE);
            }
            let is_long = tests.len() > 1 || ignored.contains(&tests[0]);
            jobs.push((is_long, Job::new(&name, tier.queue(&name), command)));
        }
    }
    ensure!(
        tier == Tier::Quick || unmatched.is_empty(),
        "tier.rs lists unknown tests: {unmatched:?}"
    );
    jobs.sort_by_key(|(is_long, _)| !is_long);
    let mut jobs = interleaved(jobs.into_iter().map(|(_, job)| job).collect());
    jobs.sort_by_key(|job| job.name != tier::LONGEST);
    Ok(jobs)
}

/// Lets the modules take turns. The tests of one module need the same resource, such as the CPU or
/// the disk, so a mix overlaps best.
fn interleaved(mut jobs: Vec<Job>) -> Vec<Job> {
    let mut turns = BTreeMap::<String, usize>::new();
    jobs.sort_by_cached_key(|job| {
        let module = job.name.rsplit_once("::").map_or("", |(module, _)| module);
        *turns.entry(module.to_owned()).and_modify(|turn| *turn += 1).or_default()
    });
    jobs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::Queue;

    #[test]
    fn modules_take_turns() {
        let job = |name| Job::new(name, Queue::Shared, Command::new("true"));
        let jobs = interleaved(["a::x", "a::y", "a::b::z", "w"].map(job).into());
        let names: Vec<_> = jobs.into_iter().map(|job| job.name).collect();
        assert_eq!(names, ["a::x", "a::b::z", "w", "a::y"]);
    }
}

//! Turns the tests of a build into jobs, in the order in which they start.

use crate::programs::Build;
use crate::schedule::Job;
use crate::tier::{self, Tier};
use anyhow::{Result, ensure};
use std::collections::BTreeMap;

/// A process for each test whose name starts with `filter`.
pub fn of(build: &Build, tier: Tier, filter: &str) -> Result<Vec<Job>> {
    let (mut jobs, mut unmatched) = (Vec::new(), tier::listed());
    for program in &build.programs {
        let ignored = program.list(&["--ignored"])?;
        let mut groups = BTreeMap::<String, Vec<String>>::new();
        for test in program.list(&[])? {
            let name = format!("{}::{test}", program.package());
            unmatched.retain(|prefix| !name.starts_with(prefix));
            if name.starts_with(filter) {
                groups.entry(tier::job_of(&name).to_owned()).or_default().push(test);
            }
        }
        for (name, tests) in groups {
            let mut command = program.command();
            command.arg("--exact").args(&tests);
            command.args(tier.runs_ignored(&name).then_some("--include-ignored"));
            command
                .envs(tier.variables(&name).iter().map(|(name, count)| (name, count.to_string())));
            if std::env::var_os("OXETCD_BIN").is_none() {
                command.env("OXETCD_BIN", &build.binaries);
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
    use std::process::Command;

    #[test]
    fn modules_take_turns() {
        let job = |name| Job::new(name, Queue::Shared, Command::new("true"));
        let jobs = interleaved(["a::x", "a::y", "a::b::z", "w"].map(job).into());
        let names: Vec<_> = jobs.into_iter().map(|job| job.name).collect();
        assert_eq!(names, ["a::x", "a::b::z", "w", "a::y"]);
    }
}

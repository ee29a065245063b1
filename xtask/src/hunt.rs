//! `cargo xtask hunt`: plants each bug in turn, and measures how soon the simulator or a test
//! detects it.
//!
//! There are three phases: a short simulator run, the tests of the crates that contain the bug, and
//! the simulator again for the remaining time. No knowledge of which check is likely to find which
//! bug is used.
//!
//! Invariants: a test counts as detecting a bug only if it fails a second time with the bug and
//! passes without it. Every phase terminates, even if the bug causes an infinite loop.

use crate::outcome::Outcome;
use crate::process::lines;
use crate::programs::{self, Program};
use crate::workspace::{self, cargo};
use anyhow::{Result, ensure};
use env::planted::BUGS;
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::time::{Duration, Instant};

/// The time limit per bug, and the times at which the first two phases finish.
const TIME_MAX: Duration = Duration::from_secs(180);
const FIRST_PHASE: Duration = Duration::from_secs(10);
const SECOND_PHASE: Duration = Duration::from_secs(90);
/// The hard limit for seeds that were started in the first phase.
const FIRST_PHASE_MAX: Duration = Duration::from_secs(60);
/// The first seed of the last phase, beyond all seeds of the first phase.
const LAST_PHASE_SEED: u64 = 900;
/// The percentage of bugs that must be found.
const FOUND_PERCENT_MIN: usize = 90;

const SIMULATOR: [&str; 4] =
    ["--quiet", "--profile=simulator", "--package=sim", "--features=planted-bugs"];

/// Hunts the named bugs, or all if `names` is empty, and prints a table.
pub fn run(names: &[&str]) -> Result<()> {
    let all: Vec<&str> = BUGS.iter().map(|bug| bug.name).collect();
    for name in names {
        ensure!(all.contains(name), "there is no planted bug {name}");
    }
    let bug_packages = bug_packages(if names.is_empty() { &all } else { names })?;
    let programs = build(&bug_packages.values().flatten().collect())?;
    println!("| bug | seconds | found by |\n|---|---|---|");
    let mut found = 0;
    for (bug, packages) in &bug_packages {
        let contains_bug = |program: &&Program| packages.contains(program.package());
        let start = Instant::now();
        let finder = hunt(bug, programs.iter().filter(contains_bug), start)?;
        let took = start.elapsed();
        let finder = finder.filter(|_| took <= TIME_MAX);
        found += usize::from(finder.is_some());
        let finder = finder.as_deref().unwrap_or("NOT FOUND");
        println!("| `{bug}` | {:.1} | {finder} |", took.as_secs_f64());
    }
    println!("{found} of {} found", bug_packages.len());
    ensure!(
        100 * found >= FOUND_PERCENT_MIN * bug_packages.len(),
        "less than {FOUND_PERCENT_MIN} % were found"
    );
    Ok(())
}

/// The packages whose code contains each bug.
fn bug_packages<'a>(bugs: &[&'a str]) -> Result<BTreeMap<&'a str, BTreeSet<String>>> {
    let mut bug_packages: BTreeMap<_, _> = bugs.iter().map(|bug| (*bug, BTreeSet::new())).collect();
    // `env` only lists the names.
    for package in workspace::packages()?.iter().filter(|package| package.name != "env") {
        for file in workspace::rust_files(&package.folder)? {
            let text = std::fs::read_to_string(file)?;
            for (bug, packages) in &mut bug_packages {
                let quoted = format!("\"{bug}\"");
                let mut calls = text.split("planted!(").skip(1);
                if calls.any(|arguments| arguments.trim_start().starts_with(&quoted)) {
                    packages.insert(package.name.clone());
                }
            }
        }
    }
    Ok(bug_packages)
}

/// Builds the simulator and the tests of `packages` in advance, so that compile time is not
/// measured.
fn build(packages: &BTreeSet<&String>) -> Result<Vec<Program>> {
    ensure!(cargo(&["build"]).args(SIMULATOR).status()?.success(), "simulator build failed");
    let mut tests = cargo(&["test", "--features=env/planted-bugs"]);
    tests.args(packages.iter().map(|package| format!("--package={package}")));
    Ok(programs::build(tests, programs::Warnings::Deny)?.programs)
}

/// Runs the three phases and returns a description of the check that found the bug, if any.
fn hunt<'a>(
    bug: &str,
    programs: impl Iterator<Item = &'a Program>,
    start: Instant,
) -> Result<Option<String>> {
    if let Some(finder) = found_by(&simulator(bug, 0, FIRST_PHASE), FIRST_PHASE_MAX)? {
        return Ok(Some(finder));
    }
    for program in programs {
        if let Some(finder) = test(bug, program, SECOND_PHASE.saturating_sub(start.elapsed()))? {
            return Ok(Some(finder));
        }
    }
    let left = TIME_MAX.saturating_sub(start.elapsed());
    found_by(&simulator(bug, LAST_PHASE_SEED, left), left)
}

/// A simulator command that keeps starting seeds, from `first` on, for `time`.
fn simulator(bug: &str, first: u64, time: Duration) -> Command {
    let mut command = cargo(&["run"]);
    command.args(SIMULATOR).args(["--", "--hunt", bug, "--seed", &first.to_string()]);
    command.args(["--seconds", &time.as_secs().max(1).to_string()]);
    command
}

/// Runs the simulator for at most `limit` and returns the failure that it reports.
fn found_by(simulator: &Command, limit: Duration) -> Result<Option<String>> {
    // `timeout` treats 0 as no limit.
    if limit.is_zero() {
        return Ok(None);
    }
    let mut command = Command::new("timeout");
    command.arg(limit.as_secs_f64().to_string());
    command.arg(simulator.get_program()).args(simulator.get_args());
    let mut finder = None;
    lines(command, |line| {
        if let Some((by, what)) = line.split_once(" tries  ").and_then(|(_, by)| by.split_once(':'))
        {
            finder = Some(format!("the simulator, {by}: `{}`", what.trim()));
        }
    })?;
    Ok(finder)
}

fn test(bug: &str, program: &Program, time: Duration) -> Result<Option<String>> {
    if time.is_zero() {
        return Ok(None);
    }
    let mut planted = program.within(time);
    // Many tests wait for elections and deadlines.
    planted.arg("--test-threads=8").env("OXETCD_PLANTED_BUG", bug);
    let mut failed = Vec::new();
    lines(planted, |line| {
        let name = line.strip_prefix("test ").and_then(|line| line.strip_suffix(" ... FAILED"));
        failed.extend(name.map(str::to_owned));
    })?;
    for name in failed {
        let (mut with_bug, mut without_bug) = (program.within(time), program.within(time));
        with_bug.args(["--exact", &name]).env("OXETCD_PLANTED_BUG", bug);
        without_bug.args(["--exact", &name]).env_remove("OXETCD_PLANTED_BUG");
        if Outcome::of(with_bug)?.counts.failed == 1 && Outcome::of(without_bug)?.counts.passed == 1
        {
            let name = name.rsplit("::").next().unwrap_or_default();
            return Ok(Some(format!("{}, `{name}`", program.package())));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_bug_is_planted_somewhere() {
        let bug_packages = bug_packages(&BUGS.map(|bug| bug.name)).unwrap();
        let unplanted: Vec<_> =
            bug_packages.iter().filter(|(_, packages)| packages.is_empty()).collect();
        assert!(unplanted.is_empty(), "{unplanted:?}");
        assert!(bug_packages["old-term-commits"].contains("raft"));
    }

    #[test]
    fn hanging_seed_is_stopped_at_the_time_limit() {
        let mut slow = Command::new("sh");
        slow.args(["-c", "sleep 20; echo 'bug 20.0 s 1 tries  seed 0: too late'"]);
        for limit in [Duration::ZERO, Duration::from_millis(100)] {
            assert_eq!(found_by(&slow, limit).unwrap(), None);
        }
    }
}

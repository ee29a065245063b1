//! `cargo xtask hunt`: plants each bug alone, and measures how soon the simulator or a test notices.
//!
//! The simulator has a short turn, then the tests of the crates that the bug is in, then the simulator
//! again for the rest of the time. Knows nothing of who is likely to find what.
//!
//! Invariants: a test has found a bug only if it fails with it a second time, and passes without it.
//! Each turn ends, though the bug be a loop without an end.

use crate::outcome::Outcome;
use crate::programs::{self, Program};
use crate::running::lines;
use crate::workspace::{self, cargo};
use anyhow::{Result, anyhow, ensure};
use env::planted::BUGS;
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::time::{Duration, Instant};

/// How long a bug is hunted, and until when the first two turns last.
const TIME_MAX: Duration = Duration::from_secs(180);
const FIRST_TURN: Duration = Duration::from_secs(10);
const SECOND_TURN: Duration = Duration::from_secs(90);
/// Until when the seeds that have begun in the first turn may run.
const FIRST_TURN_MAX: Duration = Duration::from_secs(60);
/// Where the simulator's tries begin in its last turn: behind all of its first.
const LATER_TRIES: u64 = 900;
/// So many in a hundred have to be found.
const FOUND_MIN: usize = 90;

const SIMULATOR: [&str; 4] =
    ["--quiet", "--profile=simulator", "--package=sim", "--features=planted-bugs"];

/// Hunts the bugs of these names, or all, and prints a table.
pub fn run(names: &[&str]) -> Result<()> {
    let all: Vec<&str> = BUGS.iter().map(|bug| bug.name).collect();
    for name in names {
        ensure!(all.contains(name), "there is no planted bug {name}");
    }
    let homes = homes(if names.is_empty() { &all } else { names })?;
    let programs = build(&homes.values().flatten().collect())?;
    println!("| bug | seconds | found by |\n|---|---|---|");
    let mut found = 0;
    for (bug, packages) in &homes {
        let is_near = |program: &&Program| packages.contains(program.package());
        let start = Instant::now();
        let finder = hunt(bug, programs.iter().filter(is_near), start)?;
        let took = start.elapsed();
        let finder = finder.filter(|_| took <= TIME_MAX);
        found += usize::from(finder.is_some());
        let finder = finder.as_deref().unwrap_or("NOT FOUND");
        println!("| `{bug}` | {:.1} | {finder} |", took.as_secs_f64());
    }
    println!("{found} of {} found", homes.len());
    ensure!(100 * found >= FOUND_MIN * homes.len(), "less than {FOUND_MIN} % were found");
    Ok(())
}

/// The packages in whose code each bug is.
fn homes<'a>(bugs: &[&'a str]) -> Result<BTreeMap<&'a str, BTreeSet<String>>> {
    let mut homes: BTreeMap<_, _> = bugs.iter().map(|bug| (*bug, BTreeSet::new())).collect();
    // That one only names them.
    for package in workspace::packages()?.iter().filter(|package| package.name != "env") {
        for file in workspace::rust_files(&package.folder)? {
            let text = std::fs::read_to_string(file)?;
            for (bug, packages) in &mut homes {
                if text.contains(&format!("planted!(\"{bug}\")")) {
                    packages.insert(package.name.clone());
                }
            }
        }
    }
    Ok(homes)
}

/// Builds the simulator and the tests of packages, so that the compiler's time is not the hunt's.
fn build(packages: &BTreeSet<&String>) -> Result<Vec<Program>> {
    ensure!(cargo(&["build"]).args(SIMULATOR).status()?.success(), "the simulator is not built");
    let mut tests = cargo(&["test", "--features=env/planted-bugs"]);
    tests.args(packages.iter().map(|package| format!("--package={package}")));
    programs::build(tests)?.map_err(|said| anyhow!(said))
}

/// Who finds a bug.
fn hunt<'a>(
    bug: &str,
    programs: impl Iterator<Item = &'a Program>,
    start: Instant,
) -> Result<Option<String>> {
    if let Some(finder) = found_by(&simulator(bug, 0, FIRST_TURN), FIRST_TURN_MAX)? {
        return Ok(Some(finder));
    }
    for program in programs {
        if let Some(finder) = test(bug, program, SECOND_TURN.saturating_sub(start.elapsed()))? {
            return Ok(Some(finder));
        }
    }
    let left = TIME_MAX.saturating_sub(start.elapsed());
    found_by(&simulator(bug, LATER_TRIES, left), left)
}

/// The simulator, which begins seeds for so long.
fn simulator(bug: &str, first: u64, time: Duration) -> Command {
    let mut command = cargo(&["run"]);
    command.args(SIMULATOR).args(["--", "--hunt", bug, "--seed", &first.to_string()]);
    command.args(["--seconds", &time.as_secs().max(1).to_string()]);
    command
}

/// What a simulator says that it has found, before it is ended after `limit`.
fn found_by(simulator: &Command, limit: Duration) -> Result<Option<String>> {
    // To `timeout`, no time means no limit.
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
        let (mut again, mut sound) = (program.within(time), program.within(time));
        again.args(["--exact", &name]).env("OXETCD_PLANTED_BUG", bug);
        sound.args(["--exact", &name]).env_remove("OXETCD_PLANTED_BUG");
        if Outcome::of(again)?.counts.failed == 1 && Outcome::of(sound)?.counts.passed == 1 {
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
        let homes = homes(&BUGS.map(|bug| bug.name)).unwrap();
        let homeless: Vec<_> = homes.iter().filter(|(_, packages)| packages.is_empty()).collect();
        assert!(homeless.is_empty(), "{homeless:?}");
        assert!(homes["old-term-commits"].contains("raft"));
    }

    #[test]
    fn a_seed_without_an_end_does_not_hold_the_hunt() {
        let mut slow = Command::new("sh");
        slow.args(["-c", "sleep 20; echo 'bug 20.0 s 1 tries  seed 0: too late'"]);
        for limit in [Duration::ZERO, Duration::from_millis(100)] {
            assert_eq!(found_by(&slow, limit).unwrap(), None);
        }
    }
}

//! `cargo xtask test [--full]`: every check that must pass, in one command.
//!
//! Prints a line per step, the output of failed tests, the slowest jobs, and finally
//! `N passed, N failed, N skipped`.

use crate::outcome::{Counts, Outcome};
use crate::process::succeed;
use crate::programs::{self, Build};
use crate::schedule::{self, Job};
use crate::tier::Tier;
use crate::{deny, tidy, workspace};
use anyhow::{Result, bail, ensure};
use signal_hook::consts::SIGINT;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

/// The number of slowest jobs that the summary names.
const SLOWEST: usize = 12;

/// The features that tests need. Fail points and planted bugs are inactive until a test arms them,
/// so one build serves all tests.
const TEST_FEATURES: &str =
    "--features=etcd/failpoints,backend/failpoints,sim/planted-bugs,oxetcd/server";

#[derive(Default)]
struct Report {
    counts: Counts,
    /// The duration and name of each job.
    times: Vec<(Duration, String)>,
}

/// Runs every step of a tier, also after a step has failed.
pub fn run(tier: Tier) -> Result<()> {
    ensure!(
        tier == Tier::Quick || rustix::process::geteuid().is_root(),
        "the full tier needs root, for network namespaces and mounts"
    );
    // A shell ignores SIGINT in background jobs, and children inherit that, but tests stop servers
    // with it. Children of a process that has a handler get the default action.
    signal_hook::flag::register_conditional_shutdown(SIGINT, 130, Arc::new(AtomicBool::new(true)))?;
    let start = Instant::now();
    let mut report = Report::default();
    // Downloads during the build.
    let reference = std::thread::spawn(harness::reference);
    report.step("format", || succeed(workspace::cargo(&["fmt", "--all", "--check"])));
    report.step("tidy", || {
        let violations = tidy::check()?;
        ensure!(violations.is_empty(), "{}", violations.join("\n"));
        Ok(())
    });
    let build = report.step("build", || programs::build(cargo_test(tier, &[])));
    report.step("reference", || {
        reference.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    if let Some(build) = build {
        report.workspace_tests(&build, tier);
    }
    if tier == Tier::Full {
        report.step("cargo-deny", deny::check);
        report.step("clippy without test features", || {
            let arguments = ["clippy", "--quiet", "--workspace", "--", "-D", "warnings"];
            succeed(workspace::cargo(&arguments))
        });
        report.optimized_simulator();
    }
    report.print_slowest();
    let Counts { passed, failed, skipped } = report.counts;
    println!("{passed} passed, {failed} failed, {skipped} skipped ({:.0?})", start.elapsed());
    if failed > 0 {
        bail!("not everything passed");
    }
    Ok(())
}

/// `cargo test` for the workspace. The full tier has clippy as the compiler of its crates, so that
/// one pass both lints and builds them.
fn cargo_test(tier: Tier, arguments: &[&str]) -> Command {
    let mut command = workspace::cargo(&["test", "--workspace", TEST_FEATURES]);
    command.args(arguments);
    if tier == Tier::Full {
        command.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
    }
    command
}

impl Report {
    /// Runs a step that is not a test. It is counted only if it fails.
    fn step<T>(&mut self, name: &str, step: impl FnOnce() -> Result<T>) -> Option<T> {
        let start = Instant::now();
        let result = step();
        let verdict = if result.is_ok() { "ok" } else { "FAILED" };
        println!("{name}: {verdict} ({:.0?})", start.elapsed());
        if let Err(error) = &result {
            println!("{error:#}");
            self.counts.failed += 1;
        }
        result.ok()
    }

    fn workspace_tests(&mut self, build: &Build, tier: Tier) {
        let Some(mut jobs) = self.step("list tests", || tier.jobs(build)) else { return };
        jobs.push(Job::new("doc tests", cargo_test(tier, &["--doc", "--no-fail-fast"])));
        // With `--package`, the dependencies would get other features and be compiled again.
        let plain = workspace::cargo(&["test", "--workspace", "--test=production"]);
        jobs.push(Job::new("env without test features", plain));
        self.run_jobs("tests", jobs);
    }

    /// Runs the simulator's tests with their full counts, in an optimized build.
    fn optimized_simulator(&mut self) {
        let arguments = ["test", "--profile=simulator", "--package=sim", "--features=planted-bugs"];
        let jobs = || Tier::simulator_jobs(&programs::build(workspace::cargo(&arguments))?);
        let Some(jobs) = self.step("build simulator", jobs) else { return };
        self.run_jobs("simulator", jobs);
    }

    fn run_jobs(&mut self, name: &str, jobs: Vec<Job>) {
        let start = Instant::now();
        let mut counts = Counts::default();
        schedule::run(jobs, |job: String, outcome: Outcome| {
            if outcome.counts.failed > 0 {
                println!("{job}: FAILED");
            }
            outcome.print();
            counts += outcome.counts;
            self.times.push((outcome.took, job));
        });
        let Counts { passed, failed, skipped } = counts;
        let (verdict, took) = (if failed > 0 { "FAILED" } else { "ok" }, start.elapsed());
        println!(
            "{name}: {verdict}, {passed} passed, {failed} failed, {skipped} skipped ({took:.0?})"
        );
        self.counts += counts;
    }

    fn print_slowest(&mut self) {
        self.times.sort_by(|one, other| other.cmp(one));
        let slowest = self.times.iter().take(SLOWEST);
        let slowest: Vec<String> =
            slowest.map(|(took, name)| format!("{name} {} s", took.as_secs())).collect();
        if !slowest.is_empty() {
            println!("slowest: {}", slowest.join(", "));
        }
    }
}

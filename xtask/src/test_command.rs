//! `cargo xtask test [--full]`: every check that must pass, in one command.
//!
//! Prints a line per step, the output of failed tests, the slowest jobs, and finally
//! `N passed, N failed, N skipped`.

use crate::outcome::{Counts, Outcome};
use crate::process::{succeed, when_idle};
use crate::programs::{self, Build, Warnings};
use crate::schedule::{self, Job};
use crate::tier::Tier;
use crate::{linters, tidy, workspace};
use anyhow::{Result, bail, ensure};
use signal_hook::consts::SIGINT;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The number of slowest jobs that the summary names.
const SLOWEST: usize = 12;

/// The features that tests need. Fail points and planted bugs are inactive until a test arms them,
/// so one build serves all tests. `env` is named because the programs alone do not include `sim`.
const TEST_FEATURES: &str =
    "--features=etcd/failpoints,backend/failpoints,env/planted-bugs,sim/planted-bugs";

/// The quick tier's targets among the default members. The programs' own tests have other names.
const QUICK_TARGETS: [&str; 3] = ["--lib", "--test=integration", "--test=smoke"];

/// The full tier's packages.
const EVERYTHING: [&str; 2] = ["--workspace", "--features=oxetcd/server"];

#[derive(Default)]
struct Report {
    counts: Counts,
    /// The duration and name of each job.
    times: Vec<(Duration, String)>,
}

/// Runs every step of a tier, also after a step has failed. `features` are flags for cargo.
pub fn run(tier: Tier, features: &[&str]) -> Result<()> {
    ensure!(
        tier == Tier::Quick || rustix::process::geteuid().is_root(),
        "the full tier needs root, for network namespaces and mounts"
    );
    // A shell ignores SIGINT in background jobs, and children inherit that, but tests stop servers
    // with it. Children of a process that has a handler get the default action.
    signal_hook::flag::register_conditional_shutdown(SIGINT, 130, Arc::new(AtomicBool::new(true)))?;
    let start = Instant::now();
    let mut report = Report::default();
    match tier {
        Tier::Quick => report.quick(features),
        Tier::Full => report.full(),
    }
    report.print_slowest();
    let Counts { passed, failed, skipped } = report.counts;
    println!("{passed} passed, {failed} failed, {skipped} skipped ({:.0?})", start.elapsed());
    if failed > 0 {
        bail!("not everything passed");
    }
    Ok(())
}

/// A cargo command with the tests' features. The full tier has clippy as the compiler of its crates,
/// so that one pass both lints and builds them.
fn cargo(tier: Tier, subcommand: &str, arguments: &[&str]) -> Command {
    let mut command = workspace::cargo(&[subcommand, TEST_FEATURES]);
    command.args(arguments);
    // Incremental state makes the first build slower.
    command.env("CARGO_INCREMENTAL", std::env::var_os("CARGO_INCREMENTAL").unwrap_or("0".into()));
    if tier == Tier::Full {
        command.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
    }
    command
}

/// A cargo command without the tests' features, which fails on any warning of clippy or rustdoc.
/// `doc` reuses the output of `check`.
fn lint(arguments: &[&str]) -> Command {
    let mut command = workspace::cargo(arguments);
    command.args(["--quiet", "--workspace"]).env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
    command.env("CLIPPY_ARGS", "-Dwarnings").env("RUSTDOCFLAGS", "-Dwarnings");
    command
}

/// Builds the three programs and the quick tier's tests. The full tier reuses all of it.
fn build_quick(tier: Tier, features: &[&str]) -> Result<Build> {
    let binaries = ["--bin=etcd", "--bin=etcdctl", "--bin=etcdutl"];
    let status = cargo(tier, "build", features).args(binaries).status()?;
    ensure!(status.success(), "cargo build failed");
    // A newer compiler has new warnings, which must not keep a user from running the tests.
    let warnings = if tier == Tier::Quick { Warnings::Print } else { Warnings::Deny };
    programs::build(cargo(tier, "test", &[features, &QUICK_TARGETS].concat()), warnings)
}

/// Builds the simulator with optimization, in the CPU time that waiting tests leave unused.
fn build_simulator() -> Result<Build> {
    let arguments = ["test", "--profile=simulator", "--package=sim", "--features=planted-bugs"];
    programs::build(when_idle(&workspace::cargo(&arguments)), Warnings::Deny)
}

fn join<T>(thread: JoinHandle<T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

impl Report {
    fn quick(&mut self, features: &[&str]) {
        let jobs = || Tier::Quick.jobs(&build_quick(Tier::Quick, features)?);
        let Some(jobs) = self.step("build", jobs) else { return };
        self.run_jobs("tests", jobs);
    }

    /// The quick tier's tests run among the others, with the full counts.
    fn full(&mut self) {
        // Downloads during the build.
        let reference = std::thread::spawn(harness::reference);
        self.step("format", || succeed(workspace::cargo(&["fmt", "--all", "--check"])));
        self.step("tidy", tidy::run);
        let tests = cargo(Tier::Full, "test", &EVERYTHING);
        let build = self.step("build", || programs::build(tests, Warnings::Deny));
        self.step("build the quick tier", || build_quick(Tier::Full, &[]));
        self.step("reference", || join(reference));
        let simulator = std::thread::spawn(build_simulator);
        if let Some(build) = build {
            self.workspace_tests(&build);
        }
        self.step("cargo-deny", linters::dependencies);
        self.step("actionlint", linters::workflows);
        self.step("lint the test clients", linters::clients);
        self.step("clippy without test features", || succeed(lint(&["check"])));
        self.step("rustdoc", || {
            succeed(lint(&["doc", "--no-deps", "--lib", "--features=oxetcd/server"]))
        });
        let jobs = self.step("build simulator", || Tier::simulator_jobs(&join(simulator)?));
        if let Some(jobs) = jobs {
            self.run_jobs("simulator", jobs);
        }
    }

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

    fn workspace_tests(&mut self, build: &Build) {
        let Some(mut jobs) = self.step("list tests", || Tier::Full.jobs(build)) else { return };
        let arguments = [EVERYTHING, ["--doc", "--no-fail-fast"]].concat();
        jobs.push(Job::new("doc tests", cargo(Tier::Full, "test", &arguments)));
        // With `--package`, the dependencies would get other features and be compiled again.
        let plain = workspace::cargo(&["test", "--workspace", "--test=production"]);
        jobs.push(Job::new("env without test features", plain));
        self.run_jobs("tests", jobs);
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

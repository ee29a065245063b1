//! `cargo xtask test`: every check of a tier, in one command.
//!
//! Prints a line per step, the output of each failed job with the command that repeats it, and
//! finally `N passed, N failed, N skipped`.

use crate::jobs::Binaries;
use crate::outcome::{Counts, Outcome};
use crate::process::{cpu_time, succeed};
use crate::programs::{self, Warnings};
use crate::schedule::{self, Job, Queue};
use crate::tier::{SCENARIOS_VARIABLE, Tier};
use crate::workspace::cargo;
use crate::{compiler, jobs, linters, quick, tidy};
use anyhow::{Context, Result, bail, ensure};
use signal_hook::consts::SIGINT;
use std::fs::File;
use std::io::Write as _;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

/// The file under `target` with the times of all jobs.
const TIMES_FILE: &str = "test-times.tsv";

/// The features of the landing and full tiers. Fail points and planted bugs are inactive until a test
/// arms them, so one build serves all tests.
const EVERYTHING: [&str; 2] =
    ["--workspace", "--features=etcd/failpoints,backend/failpoints,sim/planted-bugs,oxetcd/server"];

struct Run<'a> {
    tier: Tier,
    /// Whether to use the fallbacks for other systems.
    is_portable: bool,
    /// A prefix of the names of the jobs and checks to run.
    filter: &'a str,
    counts: Counts,
}

/// Runs every step of a tier, also after a step has failed.
pub fn run(arguments: &[&str]) -> Result<()> {
    let (tier, rest) = match arguments {
        ["--landing", rest @ ..] => (Tier::Landing, rest),
        ["--full", rest @ ..] => (Tier::full()?, rest),
        ["--portable", rest @ ..] | rest => (Tier::Quick, rest),
    };
    let filter = match rest {
        [] => "",
        [filter] if !filter.starts_with('-') => filter,
        _ => bail!("unexpected arguments: {}; see cargo xtask --help", rest.join(" ")),
    };
    ensure!(
        tier == Tier::Quick || rustix::process::geteuid().is_root(),
        "this tier needs root, for network namespaces and mounts"
    );
    // A shell ignores SIGINT in background jobs, and children inherit that, but tests stop servers
    // with it. Children of a process that has a handler get the default action.
    signal_hook::flag::register_conditional_shutdown(SIGINT, 130, Arc::new(AtomicBool::new(true)))?;
    let (start, is_portable) = (Instant::now(), arguments.contains(&"--portable"));
    let mut run = Run { tier, is_portable, filter, counts: Counts::default() };
    println!("{}", run.command(filter));
    let jobs = if tier == Tier::Quick { run.prepare_quick() } else { run.prepare_workspace() };
    if let Some(jobs) = jobs {
        run.run_jobs(jobs)?;
    }
    let Counts { passed, failed, skipped } = run.counts;
    println!("{passed} passed, {failed} failed, {skipped} skipped ({:.0?})", start.elapsed());
    ensure!(failed == 0, "not everything passed");
    ensure!(passed > 0, "this tier runs no test whose name starts with {filter:?}");
    Ok(())
}

fn test_everything(arguments: &[&str]) -> Result<Command> {
    let mut command = cargo(&["test"]);
    compiler::wrap(command.args(EVERYTHING).args(arguments))?;
    Ok(command)
}

/// The checks that cargo runs. They build without the tests' features.
fn cargo_jobs(tier: Tier) -> Result<Vec<Job>> {
    let lint = |arguments: &[&str]| {
        let mut command = cargo(arguments);
        command.arg("--quiet").env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
        command.env("CLIPPY_ARGS", "-Dwarnings").env("RUSTDOCFLAGS", "-Dwarnings");
        command
    };
    let mut commands = vec![
        ("lint::clippy", lint(&["check", "--workspace"])),
        // Reuses the output of `check`.
        (
            "lint::rustdoc",
            lint(&["doc", "--workspace", "--no-deps", "--lib", "--features=oxetcd/server"]),
        ),
        ("lint::client-alone", lint(&["check", "--package=oxetcd"])),
        // With `--package`, the dependencies would get other features and be compiled again.
        ("env::production", cargo(&["test", "--workspace", "--test=production"])),
    ];
    if tier != Tier::Landing {
        commands.push(("lint::simulator-alone", lint(&["check", "--package=sim"])));
    }
    Ok(commands.into_iter().map(|(name, command)| Job::new(name, Queue::Cargo, command)).collect())
}

/// Builds the whole workspace, unless only linters are selected.
fn workspace_jobs(tier: Tier, filter: &str) -> Result<Vec<Job>> {
    let mut jobs = cargo_jobs(tier)?;
    jobs.retain(|job| job.name.starts_with(filter));
    if !filter.starts_with("lint::") {
        let build = programs::build(test_everything(&[])?, Warnings::Deny)?;
        jobs.extend(jobs::of(&build, &binaries(tier, filter, &build)?, tier, filter)?);
        if "doc-tests".starts_with(filter) {
            let mut doc_tests = test_everything(&["--doc", "--no-fail-fast"])?;
            doc_tests.env("OXETCD_BIN", &build.binaries);
            jobs.insert(0, Job::new("doc-tests", Queue::Cargo, doc_tests));
        }
    }
    Ok(jobs)
}

/// Builds the optimized programs, if the run includes end-to-end tests of the full tier.
fn binaries(tier: Tier, filter: &str, build: &programs::Build) -> Result<Binaries> {
    let has_end_to_end = selects_any(filter, "e2e");
    if tier == Tier::Landing || !has_end_to_end || std::env::var_os("OXETCD_BIN").is_some() {
        return Ok(Binaries::Built);
    }
    let mut release = cargo(&["build", "--quiet", "--release"]);
    release.args(["--bin=etcd", "--bin=etcdctl", "--bin=etcdutl"]);
    ensure!(release.status()?.success(), "cargo build --release failed");
    Ok(Binaries::Optimized(build.binaries.with_file_name("release")))
}

/// Whether `filter` can select a test whose name starts with `prefix`.
fn selects_any(filter: &str, prefix: &str) -> bool {
    filter.starts_with(prefix) || prefix.starts_with(filter)
}

/// Starts a stopwatch, which returns the elapsed time and the CPU time as text.
fn stopwatch() -> impl Fn() -> String {
    let cpu = || cpu_time(std::process::id());
    let (start, before) = (Instant::now(), cpu());
    move || match cpu().zip(before) {
        Some((now, before)) => format!("{:.0?}, {:.0?} of CPU", start.elapsed(), now - before),
        None => format!("{:.0?}", start.elapsed()),
    }
}

impl Run<'_> {
    /// The command that repeats the jobs or checks with this prefix.
    fn command(&self, name: &str) -> String {
        let flag = if self.is_portable { " --portable" } else { "" };
        let scenarios = std::env::var(SCENARIOS_VARIABLE);
        let scenarios = scenarios.map(|folder| format!("{SCENARIOS_VARIABLE}={folder:?} "));
        format!("{}{}{flag} {name}", scenarios.unwrap_or_default(), self.tier.command())
    }

    fn prepare_quick(&mut self) -> Option<Vec<Job>> {
        let features = self.is_portable.then_some("--features=env/portable");
        let filter = self.filter;
        self.step("build", || quick::jobs(filter, features.as_slice()))
    }

    /// The quick tier's tests run among the others, with the larger counts.
    fn prepare_workspace(&mut self) -> Option<Vec<Job>> {
        let (tier, filter, took) = (self.tier, self.filter, stopwatch());
        let jobs = std::thread::scope(|scope| {
            let jobs = scope.spawn(|| workspace_jobs(tier, filter));
            // These mostly wait for downloads.
            self.check("lint::format", || succeed(cargo(&["fmt", "--all", "--check"])));
            self.check("lint::tidy", tidy::run);
            self.check("lint::client-crates", linters::client_crates);
            self.check("lint::cargo-deny", linters::dependencies);
            self.check("lint::actionlint", linters::workflows);
            self.check("lint::manual", crate::manual::build);
            self.check("lint::test-clients", linters::clients);
            self.check("lint::c", linters::c_libraries);
            self.step("reference", harness::reference);
            if !filter.starts_with("lint::") {
                for release in tier.go_releases() {
                    self.step(&format!("Go etcd {}", release.version()), || release.etcd());
                }
            }
            self.check("lint::go", || linters::go_modules(tier));
            if tier != Tier::Landing {
                // Within a test, this build could exceed the time limit.
                if selects_any(filter, "e2e::third_party::") {
                    self.step("Kubernetes", harness::Kubernetes::built);
                }
                self.check("lint::go-kubernetes", || harness::Kubernetes::built()?.vet());
            }
            jobs.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
        self.report("build", jobs, &took())
    }

    /// Runs a linter, which counts as one test.
    fn check(&mut self, name: &str, check: impl FnOnce() -> Result<()>) {
        if name.starts_with(self.filter) {
            match self.step(name, check) {
                Some(()) => self.counts.passed += 1,
                None => println!("repeat with: {}", self.command(name)),
            }
        }
    }

    /// Runs a step that is not a test. It is counted only if it fails.
    fn step<T>(&mut self, name: &str, step: impl FnOnce() -> Result<T>) -> Option<T> {
        let took = stopwatch();
        self.report(name, step(), &took())
    }

    fn report<T>(&mut self, name: &str, result: Result<T>, took: &str) -> Option<T> {
        let verdict = if result.is_ok() { "ok" } else { "FAILED" };
        println!("{name}: {verdict} ({took})");
        if let Err(error) = &result {
            println!("{error:#}");
            self.counts.failed += 1;
        }
        result.ok()
    }

    fn run_jobs(&mut self, jobs: Vec<Job>) -> Result<()> {
        let (took, path) = (stopwatch(), harness::target_folder().join(TIMES_FILE));
        std::fs::create_dir_all(harness::target_folder())?;
        let mut times =
            File::create(&path).with_context(|| format!("create {}", path.display()))?;
        writeln!(times, "CPU seconds\tseconds\tjob")?;
        schedule::run(jobs, |job: String, outcome: Outcome| {
            outcome.print();
            if outcome.counts.failed > 0 {
                println!("{job}: FAILED\nrepeat with: {}", self.command(&job));
            }
            self.counts += outcome.counts;
            let (cpu, took) = (outcome.cpu.as_secs_f64(), outcome.took.as_secs_f64());
            // The times are only for information.
            let _ = writeln!(times, "{cpu:.1}\t{took:.1}\t{job}");
        });
        println!("tests: finished ({}); target/{TIMES_FILE} has the time of each", took());
        Ok(())
    }
}

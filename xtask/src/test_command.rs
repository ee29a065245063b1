//! `cargo xtask test`: every check of a tier, in one command.
//!
//! Prints a line per step, the output of each failed job with the command that repeats it, and
//! finally `N passed, N failed, N skipped`.

use crate::outcome::{Counts, Outcome};
use crate::process::{cpu_time, succeed};
use crate::programs::{self, Build, Warnings};
use crate::schedule::{self, Job, Queue};
use crate::tier::Tier;
use crate::workspace::cargo;
use crate::{compiler, jobs, linters, tidy};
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

/// The quick tier's targets among the default members. The programs' own tests have other names.
const QUICK_TARGETS: [&str; 3] = ["--lib", "--test=integration", "--test=smoke"];
/// Its one target that needs fail points. All others reuse the build of `cargo run`.
const QUICK_WITH_FAIL_POINTS: [&str; 2] = ["--test=backend", "--features=backend/failpoints"];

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

/// Builds the three programs and the quick tier's tests, with the settings of `cargo run`.
fn build_quick(features: &[&str]) -> Result<Build> {
    let mut binaries = cargo(&["build", "--bin=etcd", "--bin=etcdctl", "--bin=etcdutl"]);
    ensure!(binaries.args(features).status()?.success(), "cargo build failed");
    // A newer compiler has new warnings, which must not keep a user from running the tests.
    let build = |targets: &[&str]| {
        programs::build(cargo(&[&["test"], features, targets].concat()), Warnings::Print)
    };
    let mut all = build(&QUICK_TARGETS)?;
    all.programs.extend(build(&QUICK_WITH_FAIL_POINTS)?.programs);
    Ok(all)
}

fn test_everything(arguments: &[&str]) -> Result<Command> {
    let mut command = cargo(&["test"]);
    compiler::wrap(command.args(EVERYTHING).args(arguments))?;
    Ok(command)
}

/// The checks that cargo runs. Except for the doc tests, they build without the tests' features.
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
        ("doc-tests", test_everything(&["--doc", "--no-fail-fast"])?),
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
        // Compiles nothing, but fails if a target of the quick tier is gone.
        let quick = [&QUICK_TARGETS[1..], &QUICK_WITH_FAIL_POINTS].concat();
        programs::build(test_everything(&quick)?, Warnings::Deny)?;
        jobs.extend(jobs::of(&build, tier, filter)?);
    }
    Ok(jobs)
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
        let shared = std::env::var("OXETCD_SHARED").map(|it| format!("OXETCD_SHARED={it:?} "));
        format!("{}{}{flag} {name}", shared.unwrap_or_default(), self.tier.command())
    }

    fn prepare_quick(&mut self) -> Option<Vec<Job>> {
        let (features, filter) =
            (self.is_portable.then_some("--features=env/portable"), self.filter);
        self.step("build", || jobs::of(&build_quick(features.as_slice())?, Tier::Quick, filter))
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
            self.step("reference", harness::reference);
            jobs.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
        self.report("build", jobs, &took())
    }

    /// Runs a linter, which counts as one test.
    fn check(&mut self, name: &str, check: fn() -> Result<()>) {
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

//! `cargo xtask bench`: compares request cost, memory use, startup time and incidents with Go etcd
//! 3.5.16, in one run on one machine, and writes the tables and plots of `docs/performance.md`.
//!
//! All servers get the same requests from the same program ([`subject`]), one after the other and
//! in rotating order. CPU time and memory are those of the server processes. On a busy machine
//! throughput and latency are unreliable, so most floors use CPU seconds and ratios.

mod api_failover;
mod api_server;
mod clients;
mod command;
mod consistent_lists;
mod distance;
mod growth;
mod headlines;
mod incidents;
mod journaled;
mod kubernetes;
mod large_values;
mod layout;
mod light;
mod loads;
mod memory;
mod million;
mod ordinary;
mod page;
mod pairs;
mod plan;
mod plot;
mod probe;
mod recovery;
mod results;
mod scattered;
mod short_lists;
mod slow_follower;
mod subject;
mod table;
mod timeline;
mod watch_lag;

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Result, ensure};

use api_server::ControlPlane;
use kubernetes::Store;
use plan::{Plan, Step, Task};
use results::{Medians, Samples, Side};
use scattered::Objects;
use subject::{Run, Subjects};

/// Runs the benchmarks, prints the tables and writes them with their plots.
pub fn run(arguments: &[&str]) -> Result<()> {
    match arguments {
        ["kubernetes", arguments @ ..] => return kubernetes::run(arguments),
        _ if arguments.iter().any(|argument| ["-h", "--help"].contains(argument)) => {
            print!("{}", plan::usage());
            return Ok(());
        }
        ["recovery"] => return recovery::run(),
        ["--render"] => return page::update(&Medians::new()),
        _ => {}
    }
    let plan = Plan::parse(arguments)?;
    let mut subjects = Subjects::prepare()?;
    if let Some(program) = &plan.latest {
        subjects.add_latest(program)?;
    }
    if let Some(folder) = &plan.before {
        subjects.add_before(folder)?;
    }
    let mut samples = Samples::default();
    let failed = measure(&plan, &subjects, &mut samples);
    // A failed row shows its earlier rounds here, but not in the manual.
    let (mut medians, version) = (samples.medians(), &subjects.reference_version);
    let pairs = pairs::table(&samples);
    if plan.shows_pairs() {
        print!("{pairs}");
    } else {
        print!("{}", table::report(&medians, version));
    }
    page::write_run(&medians, pairs, version)?;
    medians.retain(|name, _| !failed.contains(&results::row_of(name)));
    if plan.is_publishable() && version == page::REFERENCE_VERSION {
        page::update(&medians)?;
    }
    ensure!(failed.is_empty(), "these rows failed: {}", failed.join(","));
    Ok(())
}

/// A side's servers that take long to set up. They stay idle while the other sides are measured.
#[derive(Default)]
struct Kept {
    objects: Option<Objects>,
    members: Option<Store>,
    control_plane: Option<ControlPlane>,
}

fn kept_or_started<T>(kept: &mut Option<T>, start: impl FnOnce() -> Result<T>) -> Result<&mut T> {
    match kept {
        Some(servers) => Ok(servers),
        None => Ok(kept.insert(start()?)),
    }
}

/// Runs the steps of `plan`, and shows the progress on standard error. Returns the rows that failed.
/// Their remaining rounds are skipped, and the other rows go on.
fn measure(plan: &Plan, subjects: &Subjects, samples: &mut Samples) -> Vec<&'static str> {
    let (steps, start, mut failed) = (plan.steps(), Instant::now(), Vec::new());
    let clock = || {
        let seconds = start.elapsed().as_secs();
        format!("{}:{:02}", seconds / 60, seconds % 60)
    };
    let mut kept = BTreeMap::<Side, Kept>::new();
    for (done, Step { task, side, round }) in steps.iter().enumerate() {
        if done > 0 && !task.shares_servers_with(&steps[done - 1].task) {
            kept.clear();
        }
        if failed.contains(&task.rows()[0]) {
            continue;
        }
        let name = format!("{side}, round {}: {}", round + 1, task.rows().join(", "));
        eprintln!("[{}/{} {}] {name}", done + 1, steps.len(), clock());
        let run = &mut Run { subjects, side: *side, scale: plan.scale, samples };
        if let Err(error) = measure_task(run, task, *round, kept.entry(*side).or_default()) {
            eprintln!("    failed: {error:#}");
            failed.extend(task.rows());
        }
    }
    eprintln!("finished in {}", clock());
    failed
}

fn measure_task(run: &mut Run, task: &Task, round: usize, kept: &mut Kept) -> Result<()> {
    match task {
        Task::Loads(setup, rows) => loads::measure(run, *setup, rows),
        Task::Clients(clients) => clients.measure(run),
        Task::Command => command::measure(run),
        Task::ConsistentLists(layout) => {
            let start = || ControlPlane::start(run, layout.endpoints);
            let plane = kept_or_started(&mut kept.control_plane, start)?;
            consistent_lists::measure(run, plane, layout.row)
        }
        Task::ApiFailover(row) => api_failover::measure(run, row),
        Task::IdleMember => memory::idle_member(run),
        Task::IdleStreams => memory::idle_streams(run),
        Task::LargeLists => memory::large_lists(run),
        Task::ConcurrentLists => memory::concurrent_lists(run),
        Task::LargePuts => large_values::puts(run),
        Task::Scattered(read) => {
            kept_or_started(&mut kept.objects, || Objects::start(run))?.measure(run, *read)
        }
        Task::LargeStore(selection) => selection.measure(run),
        Task::LargeValues(row) => {
            let store = kept_or_started(&mut kept.members, || row.start(run))?;
            row.measure(run, store)
        }
        Task::Light(rows) => light::measure(run, rows),
        Task::ShortLists => short_lists::measure(run),
        Task::Million => million::measure(run),
        Task::OneKey => million::one_key(run, round),
        Task::Ordinary(rows) => ordinary::measure(run, rows),
        Task::PodUpdates => ordinary::measure_pods(run),
        Task::DistantReads(rows) => distance::reads(run, rows),
        Task::Journaled(row) => journaled::measure(run, row),
        Task::Growth(request) => growth::measure(run, *request),
        Task::ResumeTogether => growth::resume_together(run),
        Task::FarLeader => distance::far_leader(run),
        Task::Incident(incident, rows) => incidents::measure(run, *incident, rows),
    }
}

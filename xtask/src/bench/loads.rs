//! Workloads that run on fresh servers in every round: puts and watch events.

use anyhow::Result;

use super::Scale;
use super::subject::{Figures, Load, Pair, Subjects, order};
use super::table::{Table, Target};

/// Puts of 256-byte values.
const PUT: [&str; 4] = ["put", "--key-size=16", "--val-size=256", "--key-space-size=100000"];

/// 1000 watchers of one key on four streams.
const WATCH: [&str; 4] = ["watch", "--streams=4", "--watchers=1000", "--val-size=256"];

/// The maximum CPU per put at 1000 clients, as a fraction of the reference's.
const PUT_CPU_TARGET: f64 = 0.6;

/// The maximum CPU per put on three members, as a fraction of the reference's.
const MEMBERS_CPU_TARGET: f64 = 0.5;
/// The minimum put rate on three members, as a multiple of the reference's.
const MEMBERS_RATE_TARGET: f64 = 2.0;

/// Puts with 1, 100 and 1000 clients.
pub fn puts(subjects: &Subjects, scale: Scale, table: &mut Table) -> Result<()> {
    let target = Target::FractionOfReference(PUT_CPU_TARGET);
    let loads = [
        ("put, 1 client", Load::new(1, 1, scale.puts / 30), Target::None),
        ("put, 100 clients", Load::new(100, 100, scale.puts / 3), Target::None),
        ("put, 1000 clients on 100 connections", Load::new(1000, 100, scale.puts), target),
    ];
    measure(subjects, scale, &loads, &PUT, table)
}

/// Watch events with 1 and 16 writers.
pub fn watches(subjects: &Subjects, scale: Scale, table: &mut Table) -> Result<()> {
    // Every put produces 1000 events.
    let puts = scale.puts / 100;
    let loads = [
        ("events to 1000 watches, 1 writer", Load::new(1, 8, puts), Target::None),
        ("events to 1000 watches, 16 writers", Load::new(16, 8, 4 * puts), Target::None),
    ];
    measure(subjects, scale, &loads, &WATCH, table)
}

/// Puts to three members with 100 clients.
pub fn members(subjects: &Subjects, scale: Scale, table: &mut Table) -> Result<()> {
    let name = "three members: put, 100 clients";
    let load = Load::new(100, 100, scale.puts / 3);
    let mut rounds: Pair<Vec<Figures>> = Pair::default();
    for round in 0..scale.rounds {
        for side in order(round) {
            let results = subjects.start_three(side)?.load(load, &PUT)?;
            super::progress(side, name, &results);
            rounds.side(side).push(results);
        }
    }
    let (cpu, rate) = (
        Target::FractionOfReference(MEMBERS_CPU_TARGET),
        Target::TimesReference(MEMBERS_RATE_TARGET),
    );
    table.load(name, &rounds, cpu, rate);
    Ok(())
}

fn measure(
    subjects: &Subjects,
    scale: Scale,
    loads: &[(&str, Load, Target)],
    workload: &[&str],
    table: &mut Table,
) -> Result<()> {
    let mut rounds: Vec<Pair<Vec<Figures>>> = vec![Pair::default(); loads.len()];
    for round in 0..scale.rounds {
        for side in order(round) {
            let subject = subjects.start(side)?;
            for ((name, load, _), figures) in loads.iter().zip(&mut rounds) {
                let results = subject.load(*load, workload)?;
                super::progress(side, name, &results);
                figures.side(side).push(results);
            }
        }
    }
    for ((name, _, target), figures) in loads.iter().zip(&rounds) {
        table.load(name, figures, *target, Target::None);
    }
    Ok(())
}

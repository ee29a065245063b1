//! Benchmarks on a store of a million keys: filling it, memory use, limited ranges and restart
//! time.

use anyhow::Result;

use super::Scale;
use super::subject::{Figures, Load, Pair, SIDES, Side, Subject, Subjects, median, order};
use super::table::{Table, Target};

/// The key size in bytes; keys are zero-padded.
const KEY_SIZE: u64 = 20;
/// The value size in bytes.
const VALUE_SIZE: u64 = 64;
/// The distance between overwritten keys: a prime, so that they are spread out and none repeats.
const OVERWRITE_STRIDE: u64 = 7919;

/// The targets for the results.
const RANGE_MS_MAX: f64 = 2.0;
const ONE_KEY_CPU_TARGET: f64 = 1.1;
const RESIDENT_TARGET: f64 = 0.5;
const RESTART_TARGET: f64 = 1.1;

/// The `limit` values of the range requests.
const LIMITS: [u64; 2] = [1, 500];

/// The results of one server.
#[derive(Default, Clone, Debug)]
struct Results {
    load: Figures,
    /// The median latency in ms for each of [`LIMITS`], at the latest and at the old revision.
    ranges: [[f64; 2]; 2],
    resident_after_ranges: f64,
    restarts: Vec<f64>,
    restart_cpu: Vec<f64>,
    resident_after_restart: Vec<f64>,
}

/// Fills, reads and restarts each server.
pub fn measure(subjects: &Subjects, scale: Scale, table: &mut Table) -> Result<()> {
    let mut results: Pair<Results> = Pair::default();
    let mut running: Pair<Option<Subject<'_>>> = Pair::default();
    for side in SIDES {
        let subject = subjects.start(side)?;
        *results.side(side) = fill_and_read(&subject, side, scale)?;
        *running.side(side) = Some(subject);
    }
    for round in 0..scale.rounds {
        for side in order(round) {
            let Some(subject) = running.side(side).take() else { continue };
            let (subject, seconds) = subject.restart()?;
            // Send a minimal request just to read the process's CPU time and memory.
            let figures = subject.load(Load::new(1, 1, 1), &["range", "0"])?;
            eprintln!("{side:?}: restart in {seconds:.2} s, {:.2} CPU s", figures.cpu_s);
            let side_results = results.side(side);
            side_results.restarts.push(seconds);
            side_results.restart_cpu.push(figures.cpu_s);
            side_results.resident_after_restart.push(figures.resident_mib);
            *running.side(side) = Some(subject);
        }
    }
    rows(scale, &results, table);
    Ok(())
}

fn fill_and_read(subject: &Subject<'_>, side: Side, scale: Scale) -> Result<Results> {
    let keys = scale.keys;
    let load = fill(subject, side, keys, keys)?;
    let newest_only = load.newest_revision;
    let many = |requests| Load::new(100, 100, requests).cold();
    let overwrites = put(keys, OVERWRITE_STRIDE, "");
    subject.load(many(keys / 10), &arguments(&overwrites))?;
    // Create one new key between the existing ones for every 1000 keys.
    let creates = put(keys, 1000, "x");
    subject.load(many(keys / 1000), &arguments(&creates))?;
    let mut results = Results { load, ..Results::default() };
    for (limit, medians) in LIMITS.iter().zip(&mut results.ranges) {
        for (revision, median) in [0, newest_only].into_iter().zip(medians) {
            let flags = [format!("--limit={limit}"), format!("--rev={revision}")];
            let range = ["range", "0", ":", &flags[0], &flags[1]];
            let requests = if side == Side::Oxetcd { 1000 } else { 30 };
            let figures = subject.load(Load::new(1, 1, requests), &range)?;
            super::progress(side, &format!("range limit {limit} at {revision}"), &figures);
            *median = figures.p50_ms;
            results.resident_after_ranges = figures.resident_mib;
        }
    }
    Ok(results)
}

/// Sends `puts` puts, spread over `keys` keys.
fn fill(subject: &Subject<'_>, side: Side, puts: u64, keys: u64) -> Result<Figures> {
    let load = Load::new(1000, 100, puts).cold();
    let figures = subject.load(load, &arguments(&put(keys, 1, "")))?;
    super::progress(side, &format!("{puts} puts to {keys} keys"), &figures);
    Ok(figures)
}

fn put(keys: u64, stride: u64, suffix: &str) -> Vec<String> {
    vec![
        "put".to_owned(),
        format!("--key-size={KEY_SIZE}"),
        format!("--val-size={VALUE_SIZE}"),
        format!("--key-space-size={keys}"),
        format!("--key-stride={stride}"),
        format!("--key-suffix={suffix}"),
    ]
}

fn arguments(owned: &[String]) -> Vec<&str> {
    owned.iter().map(String::as_str).collect()
}

fn rows(scale: Scale, results: &Pair<Results>, table: &mut Table) {
    let keys = scale.keys;
    let pair = |figure: &dyn Fn(&Results) -> f64| Pair {
        reference: figure(&results.reference),
        oxetcd: figure(&results.oxetcd),
    };
    let mut row = |name: &str, target, figure: &dyn Fn(&Results) -> f64| {
        table.row(name, pair(figure), target)
    };
    for (at, limit) in LIMITS.iter().enumerate() {
        let ms = Target::AtMost(RANGE_MS_MAX);
        row(&format!("range limit {limit} of {keys} keys, newest: p50 ms"), ms, &|results| {
            results.ranges[at][0]
        });
        let since = format!("{} overwrites and {} creates ago", keys / 10, keys / 1000);
        row(&format!("range limit {limit} of {keys} keys, {since}: p50 ms"), ms, &|results| {
            results.ranges[at][1]
        });
    }
    let half = Target::FractionOfReference(RESIDENT_TARGET);
    row(&format!("{keys} keys, after the load: resident MiB"), half, &|results| {
        results.load.resident_mib
    });
    row(&format!("{keys} keys, after the ranges: resident MiB"), half, &|results| {
        results.resident_after_ranges
    });
    row(&format!("{keys} keys, after a restart: resident MiB"), half, &|results| {
        median(results.resident_after_restart.clone())
    });
    row(
        &format!("{keys} keys, restart: seconds"),
        Target::FractionOfReference(RESTART_TARGET),
        &|results| median(results.restarts.clone()),
    );
    row(&format!("{keys} keys, restart: CPU s"), Target::None, &|results| {
        median(results.restart_cpu.clone())
    });
}

/// Compares the cost of N puts to one key with N puts to N keys, each on a fresh server.
pub fn one_key(subjects: &Subjects, scale: Scale, table: &mut Table) -> Result<()> {
    let mut costs: Pair<[Vec<f64>; 2]> = Pair::default();
    for round in 0..scale.rounds {
        // The reference is only shown for comparison, so one round is enough.
        let sides = if round == 0 { &SIDES[..] } else { &SIDES[1..] };
        for side in sides {
            let both = if round.is_multiple_of(2) { [0, 1] } else { [1, 0] };
            for which in both {
                let subject = subjects.start(*side)?;
                let keys = if which == 0 { scale.keys } else { 1 };
                let figures = fill(&subject, *side, scale.keys, keys)?;
                costs.side(*side)[which].push(figures.cpu_s_per_100k);
            }
        }
    }
    let [many, one] = [0, 1].map(|which| Pair {
        reference: median(costs.reference[which].clone()),
        oxetcd: median(costs.oxetcd[which].clone()),
    });
    let puts = scale.keys;
    table.row(&format!("{puts} puts to as many keys: CPU s per 100k"), many.clone(), Target::None);
    table.row(&format!("{puts} puts to one key: CPU s per 100k"), one.clone(), Target::None);
    let part = Pair { reference: one.reference / many.reference, oxetcd: one.oxetcd / many.oxetcd };
    table.row(
        "CPU per put, one key relative to many keys",
        part,
        Target::AtMost(ONE_KEY_CPU_TARGET),
    );
    Ok(())
}

//! The tables of the report: which figures each shows, and their floors.

use super::loads::{LOADS, Workload};
use super::results::{Medians, Pair};

use Floor::{AtMost, FractionOfReference, TimesReference};

/// "No slower" allows this factor.
const TOLERANCE: f64 = 1.1;

/// The worst result that oxetcd may have.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Floor {
    /// At most this fraction of the reference's result.
    FractionOfReference(f64),
    /// At least this multiple of the reference's result.
    TimesReference(f64),
    /// At most this value, in the line's unit.
    AtMost(f64),
}

const HALF: Option<Floor> = Some(FractionOfReference(0.5));
const NO_SLOWER: Option<Floor> = Some(FractionOfReference(TOLERANCE));

/// A line of a table.
#[derive(Clone, Debug)]
pub struct Line {
    /// The name for `--only`.
    pub row: String,
    pub label: String,
    pub figures: Pair,
    pub floor: Option<Floor>,
    /// The ratio that tuning aims for.
    pub aim: Option<f64>,
}

impl Line {
    /// Whether the floor holds; `None` if there is none. A missing result fails.
    pub fn is_met(&self) -> Option<bool> {
        Some(match self.floor? {
            FractionOfReference(part) => self.figures.ratio() <= part,
            TimesReference(times) => self.figures.ratio() >= times,
            AtMost(most) => self.figures.oxetcd <= most,
        })
    }
}

/// A table.
#[derive(Debug)]
pub struct Section {
    /// Names the table's place in the manual, and its plot's file.
    pub name: &'static str,
    pub title: &'static str,
    pub has_plot: bool,
    pub lines: Vec<Line>,
}

/// A line before it has results: the figure's name, the label, and the floor.
type Entry = (&'static str, &'static str, Option<Floor>);

const MEMORY: [Entry; 7] = [
    ("idle-member.resident", "a small, idle member", HALF),
    ("idle-streams.resident", "20,000 idle watch streams", HALF),
    ("large-lists.peak", "12 lists of 200 MB at once, peak", Some(AtMost(1024.0))),
    ("put-1000.resident", "after puts from 1,000 clients", None),
    ("million.resident-filled", "1,000,000 keys, after the puts", Some(AtMost(88.0 * TOLERANCE))),
    ("million.resident-read", "1,000,000 keys, after the ranges", HALF),
    ("million.resident-restarted", "1,000,000 keys, after a restart", HALF),
];

const LARGE_READS: [Entry; 4] = [
    ("large-lists.seconds", "12 lists of 200 MB at once, s", None),
    ("range-stream.paged", "300 MB in pages of 500, s", None),
    ("range-stream.streamed", "300 MB with RangeStream, s", None),
    ("range-stream.relative", "RangeStream relative to pages", Some(AtMost(TOLERANCE))),
];

/// The floors with a tolerance keep results that the manual's machine has reached.
const MILLION: [Entry; 10] = [
    ("million.first", "range with limit 1, median ms", Some(AtMost(2.0))),
    ("million.first-old", "range with limit 1 at an old revision, median ms", Some(AtMost(2.0))),
    ("million.page", "range with limit 500, median ms", Some(AtMost(0.39 * TOLERANCE))),
    ("million.page-old", "range with limit 500 at an old revision, median ms", Some(AtMost(2.0))),
    ("million.count", "count, median ms", Some(AtMost(0.11 * TOLERANCE))),
    ("million.restart", "restart until the first read, s", Some(AtMost(0.52 * TOLERANCE))),
    ("million.restart-cpu", "restart, CPU s", None),
    ("one-key.many", "CPU s per 100,000 puts, each to a new key", None),
    ("one-key.one", "CPU s per 100,000 puts, all to one key", None),
    ("one-key.relative", "CPU per put, one key relative to new keys", Some(AtMost(TOLERANCE))),
];

/// The floor of a request workload's `measure`.
fn floor(load: &Workload, measure: &str) -> Option<Floor> {
    match (load.row, measure) {
        (_, "cpu") => load.cpu.map(|(floor, _)| FractionOfReference(floor)),
        ("put-1000" | "get-1000", "rate") => Some(TimesReference(3.0)),
        ("members-100", "rate") => Some(TimesReference(2.0)),
        ("put-1000" | "get-1000", "p99") => HALF,
        ("put-1" | "get-1", "p50") => NO_SLOWER,
        _ => None,
    }
}

/// All tables, each with the lines for which `medians` has a figure.
pub fn sections(medians: &Medians) -> Vec<Section> {
    let line = |name: &str, label: &str, floor, aim| {
        let (row, figures) = (name.split('.').next()?.to_owned(), *medians.get(name)?);
        Some(Line { row, label: label.to_owned(), figures, floor, aim })
    };
    let listed = |entries: &[Entry]| -> Vec<Line> {
        entries.iter().filter_map(|(name, label, floor)| line(name, label, *floor, None)).collect()
    };
    let loads = |measure: &str| -> Vec<Line> {
        let lines = LOADS.iter().filter_map(|load| {
            let aim = load.cpu.map(|(_, aim)| aim).filter(|_| measure == "cpu");
            line(&format!("{}.{measure}", load.row), load.label, floor(load, measure), aim)
        });
        lines.collect()
    };
    let sections = [
        ("cpu", "Server CPU seconds per 100,000 operations", true, loads("cpu")),
        ("rate", "Operations per second", true, loads("rate")),
        ("p50", "Median latency in ms", false, loads("p50")),
        ("p99", "99th percentile latency in ms", false, loads("p99")),
        ("memory", "Resident memory in MiB", true, listed(&MEMORY)),
        ("large-reads", "Large reads", false, listed(&LARGE_READS)),
        ("million", "A store of 1,000,000 keys", false, listed(&MILLION)),
        (
            "generator",
            "The load generator's CPU seconds per 100,000 operations",
            false,
            loads("generator"),
        ),
    ];
    sections.map(|(name, title, has_plot, lines)| Section { name, title, has_plot, lines }).into()
}

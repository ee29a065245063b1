//! Tries every start of a stopped cluster on right and wrong data directories.
//!
//! `case` lists the combinations, and `fixture` prepares a cluster's directories and backup. `site`
//! runs the machines, `diagnosis` runs `doctor` on them, `experiment` checks the invariants, and
//! `operator` follows the printed advice. All decisions are those of the server's crates.
//!
//! A case's name, such as `grown/auto/ecc/early1/back`, has these parts:
//!
//! | part | values |
//! |---|---|
//! | cluster | `sole`; three members that are `static` or have `join`; three that have `grown` from one, whose first has `--join` only in `grown-join` |
//! | `--restore-from-backup` | `unset`, `auto` |
//! | each member's directory | `c` for current, `e` for empty, `o` for an older copy, and `s` or `n` if restored with the same or a new token |
//! | start | `together`, or one member `early` or `late` |
//! | afterwards | the current directories come `back`, or the others `stay` |
//!
//! Cases that only swap members with the same role count once. That leaves 1,417 with at most one
//! kind of wrong directory, and 4,060 others. Each checks five invariants with the real joiner,
//! uploader and `doctor` rules. The transport's dials, the service manager, the operator and the
//! ranking of `recover plan` are models.
//!
//! ```sh
//! cargo run --profile=simulator -p sim -- --starts simple:1/4    # the first of four batches of the 1,417
//! cargo run --profile=simulator -p sim -- --starts rest:1200     # the others, for up to 20 minutes
//! cargo run --profile=simulator -p sim -- --starts sole/auto/e/together/back    # one case, with its trace
//! ```
//!
//! An odd `--seed` puts an election between the older copy and the current directory. The test
//! `starts::` runs a seeded sample, or what `OXETCD_STARTS` selects in the same way.

mod case;
mod diagnosis;
mod experiment;
mod fixture;
mod operator;
mod site;
#[cfg(test)]
mod takeover_test;

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::str::FromStr;
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use types::locked;

use self::case::{Case, Cluster};
use self::fixture::Fixture;
use crate::trace::{Lines, mix_bytes};

/// The cases to try: their names with commas between them, or one of these.
///
/// - `simple:2/8`: the second of eight batches of those with at most one kind of wrong directory.
/// - `sample:40`: that many of the same, chosen by the seed.
/// - `rest:600`: the others, in the seed's order, for that many seconds.
pub struct Selection {
    cases: Vec<Case>,
    count_max: usize,
    time_max: Duration,
}

impl FromStr for Selection {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || format!("{text:?} selects no starts");
        let number =
            |text: &str| text.parse().ok().filter(|it: &usize| *it > 0).ok_or_else(invalid);
        let distinct = Case::all().into_iter().filter(Case::is_canonical);
        let (mut cases, rest): (Vec<_>, Vec<_>) = distinct.partition(|it| it.wrong_kinds() <= 1);
        let (mut count_max, mut time_max) = (usize::MAX, Duration::MAX);
        match text.split([':', '/']).collect::<Vec<_>>()[..] {
            ["simple", batch, batches] if number(batch)? <= number(batches)? => {
                cases =
                    cases.into_iter().skip(number(batch)? - 1).step_by(number(batches)?).collect();
            }
            ["sample", count] => count_max = number(count)?,
            ["rest", seconds] => {
                (cases, time_max) = (rest, Duration::from_secs(number(seconds)? as u64))
            }
            _ => {
                let all: BTreeMap<_, _> =
                    Case::all().into_iter().map(|it| (it.to_string(), it)).collect();
                let named = text.split(',').map(|name| all.get(name).cloned().ok_or_else(invalid));
                cases = named.collect::<Result<_, _>>()?;
            }
        }
        if cases.is_empty() { Err(invalid()) } else { Ok(Self { cases, count_max, time_max }) }
    }
}

/// The results of a [`Selection`].
#[derive(Default)]
pub struct Tried {
    /// The number of cases that ran.
    pub cases: usize,
    /// The name and the violation of each case that failed.
    pub failures: Vec<String>,
    /// The number of cases that they were chosen from.
    candidates: usize,
    /// How many cases had each finding, remedy or exemption.
    events: BTreeMap<&'static str, usize>,
    took: Duration,
}

impl fmt::Display for Tried {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cases, failures, candidates, events, took } = self;
        events.iter().try_for_each(|(event, count)| writeln!(f, "{count:>6} {event}"))?;
        write!(f, "{cases} of {candidates} starts in {took:.0?}, {} failed", failures.len())
    }
}

/// Runs the cases on `jobs` threads, and prints each failure. A single case prints its trace.
#[must_use]
pub fn try_starts(selection: &Selection, seed: u64, jobs: usize) -> Tried {
    let seed_of = |case: &Case| mix_bytes(seed, case.to_string().as_bytes());
    let (start, mut cases) = (Instant::now(), selection.cases.clone());
    cases.sort_by_cached_key(seed_of);
    let lines = if cases.len() == 1 { Lines::Printed } else { Lines::Last(0) };
    let fixtures: BTreeMap<_, _> = Cluster::all().map(|it| (it, OnceLock::new())).collect();
    let run = |case: &Case| {
        let fixture = fixtures[&case.cluster].get_or_init(|| Fixture::new(case.cluster, seed));
        experiment::run(case, fixture.as_ref().map_err(String::clone)?, seed_of(case), lines)
    };
    let queue = Mutex::new(cases.iter().take(selection.count_max));
    let next = || locked(&queue).next().filter(|_| start.elapsed() < selection.time_max);
    let tried = Mutex::new(Tried { candidates: cases.len(), ..Tried::default() });
    let work = || {
        while let Some(case) = next() {
            let result = catch_unwind(AssertUnwindSafe(|| run(case)));
            let mut tried = locked(&tried);
            tried.cases += 1;
            match result.unwrap_or_else(|_| Err("a panic".to_owned())) {
                Ok(events) => {
                    events.iter().for_each(|it| *tried.events.entry(*it).or_default() += 1)
                }
                Err(violation) => {
                    eprintln!("{case} with seed {seed}: {violation}");
                    tried.failures.push(format!("{case}: {violation}"));
                }
            }
        }
    };
    std::thread::scope(|scope| (0..jobs).for_each(|_| drop(scope.spawn(work))));
    Tried { took: start.elapsed(), ..std::mem::take(&mut *locked(&tried)) }
}

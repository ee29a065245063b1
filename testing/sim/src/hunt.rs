//! Searches for planted bugs: runs seeds and crash images with one bug enabled until a check fails.
//!
//! Invariant: only one search runs at a time, because a bug is planted process-wide.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::images::{Images, Recording, Workload};
use crate::plan::Plan;
use crate::run::run;
use crate::trace::Lines;

/// One round of crash images, covering every workload, precedes this many seeds. It takes less time
/// than one seed.
const SEEDS_PER_ROUND: u64 = 8;
/// Random crash images per crash point.
const SAMPLES: u64 = 2;
/// Crash points examined per recording.
const CRASH_POINTS: usize = 40;

/// The result of searching for one bug.
#[derive(Clone, Debug)]
pub struct Hunt {
    /// The name of the bug.
    pub name: &'static str,
    /// The seed or image round that detected the bug, and the violation.
    pub found: Option<(String, String)>,
    /// The real time that the search took.
    pub took: Duration,
    /// The number of seeds and image rounds tried.
    pub tries: u64,
}

/// Plants a bug and searches for a violation for at most `limit`, on `jobs` threads. Attempts are
/// numbered from `first`.
#[must_use]
pub fn hunt(name: &'static str, first: u64, limit: Duration, jobs: usize) -> Hunt {
    env::planted::plant(Some(name));
    let (start, next) = (Instant::now(), AtomicU64::new(first));
    let found = Mutex::new(None);
    let is_over = || {
        start.elapsed() >= limit || found.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    };
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while !is_over() {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if let Some(message) = attempt(number) {
                        found
                            .lock()
                            .unwrap_or_else(PoisonError::into_inner)
                            .get_or_insert((number, message));
                    }
                }
            });
        }
    });
    env::planted::plant(None);
    let found = found.into_inner().unwrap_or_else(PoisonError::into_inner);
    let (tries, took) = (next.into_inner() - first, start.elapsed());
    // A failure that also occurs without the bug does not count.
    let found = found.filter(|(number, _)| passes(*number)).map(|(_, message)| message);
    Hunt { name, found, took, tries }
}

/// Whether an attempt finds nothing while no bug is planted. Many bugs are found by the same one.
fn passes(number: u64) -> bool {
    static KNOWN: Mutex<BTreeMap<u64, bool>> = Mutex::new(BTreeMap::new());
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    *known.entry(number).or_insert_with(|| attempt(number).is_none())
}

/// Runs one seed, or some crash images of each workload.
fn attempt(number: u64) -> Option<(String, String)> {
    let (round, rest) = (number / (SEEDS_PER_ROUND + 1), number % (SEEDS_PER_ROUND + 1));
    if rest == 0 {
        return Workload::ALL.into_iter().find_map(|workload| {
            let checked = catch_unwind(AssertUnwindSafe(|| check_images(workload, round)));
            let violation = checked.unwrap_or_else(|_| Some("a panic".to_owned()))?;
            Some((format!("images of {workload:?} {round}"), violation))
        });
    }
    let seed = round * SEEDS_PER_ROUND + rest - 1;
    let outcome = run(&Plan::of(seed), Lines::Last(0));
    let violation = outcome.violations.into_iter().next()?;
    Some((format!("seed {seed}"), violation))
}

fn check_images(workload: Workload, seed: u64) -> Option<String> {
    let recording = Recording::of(workload, seed);
    let step = (recording.crash_points() / CRASH_POINTS).max(1);
    let mut images = Images::default();
    for (crash_point, crash) in
        recording.crashes().enumerate().skip(seed as usize % step).step_by(step)
    {
        for image in images.of(&crash, SAMPLES, crash_point as u64 ^ seed) {
            if let Err(violation) = recording.recover(&crash, image, crash_point as u64) {
                return Some(violation);
            }
        }
    }
    None
}

//! Bit flips and stale sectors in one member's files: no acknowledged write is lost, no response is
//! wrong, and the member recovers its data.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use sim::{Corruption, CorruptionOutcome, DiskFixture, FileKind, count, number};

/// Corruptions in a debug build. `OXETCD_INJURIES` overrides it.
const CORRUPTIONS: u64 = 80;
/// Corruptions per disk fixture.
const PER_FIXTURE: u64 = 20;

type Counts = BTreeMap<(FileKind, Corruption), BTreeMap<CorruptionOutcome, u64>>;

#[test]
fn corrupt_files_are_detected_and_repaired() {
    let wanted = count("OXETCD_INJURIES", CORRUPTIONS);
    let first = number("OXETCD_WARD", 0);
    let jobs = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let (next, counts) = (AtomicU64::new(first), Mutex::new(Counts::new()));
    let failed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                loop {
                    let fixture = next.fetch_add(1, Ordering::Relaxed);
                    if (fixture - first) * PER_FIXTURE >= wanted {
                        return;
                    }
                    let disks = DiskFixture::of(fixture);
                    for seed in fixture * PER_FIXTURE..(fixture + 1) * PER_FIXTURE {
                        match disks.corrupt_and_recover(seed) {
                            Ok((file_kind, corruption, outcome)) => {
                                let mut counts = counts.lock().expect("no panic");
                                let outcomes = counts.entry((file_kind, corruption)).or_default();
                                *outcomes.entry(outcome).or_default() += 1;
                            }
                            Err(message) => {
                                eprintln!("fixture {fixture}, seed {seed}: {message}");
                                failed.lock().expect("no panic").push(seed);
                            }
                        }
                    }
                }
            });
        }
    });
    let counts = counts.into_inner().expect("no panic");
    let mut all: BTreeMap<CorruptionOutcome, u64> = BTreeMap::new();
    for (kind, outcomes) in &counts {
        println!("{kind:?}: {outcomes:?}");
        outcomes.iter().for_each(|(outcome, count)| *all.entry(*outcome).or_default() += count);
    }
    let failed = failed.into_inner().expect("no panic");
    sim::remark(&format!(
        "{} corrupted files: {all:?}, {} failed",
        all.values().sum::<u64>(),
        failed.len()
    ));
    let of = |outcomes: &[CorruptionOutcome]| {
        outcomes.iter().filter_map(|outcome| all.get(outcome)).sum::<u64>()
    };
    let repaired = of(&[CorruptionOutcome::EntriesFetched, CorruptionOutcome::DatabaseCopied]);
    let detected = repaired + of(&[CorruptionOutcome::SetAside, CorruptionOutcome::Refused]);
    // A corruption that should have been detected or repaired, but was not, counts as a failure.
    let rate =
        |count: u64, of: u64| 100.0 * count as f64 / (of + failed.len() as u64).max(1) as f64;
    sim::remark(&format!(
        "{detected} were detected: {:.2} % of all; {repaired} were repaired by peers: {:.2} % of \
         those that stopped one of several members",
        rate(detected, all.values().sum()),
        rate(repaired, repaired),
    ));
    assert!(failed.is_empty(), "{failed:?}");
    assert!(all.values().sum::<u64>() >= wanted, "{all:?}");
    assert!(
        all.get(&CorruptionOutcome::DatabaseCopied).is_some_and(|copied| 4 * copied > wanted),
        "{all:?}"
    );
}

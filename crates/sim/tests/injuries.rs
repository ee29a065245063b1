//! Bit flips and stale sectors in one member's files: no acknowledged write is lost, no response is
//! wrong, and the member recovers its data.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use sim::{Course, Organ, Ward, Wound, count, number};

/// Corruptions in a debug build. `OXETCD_INJURIES` overrides it.
const INJURIES: u64 = 80;
/// Corruptions per disk fixture.
const OF_A_WARD: u64 = 20;

type Counts = BTreeMap<(Organ, Wound), BTreeMap<Course, u64>>;

#[test]
fn damaged_files_are_noticed_and_healed() {
    let wanted = count("OXETCD_INJURIES", INJURIES);
    let first = number("OXETCD_WARD", 0);
    let jobs = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let (next, counts) = (AtomicU64::new(first), Mutex::new(Counts::new()));
    let wrong = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                loop {
                    let ward = next.fetch_add(1, Ordering::Relaxed);
                    if (ward - first) * OF_A_WARD >= wanted {
                        return;
                    }
                    let disks = Ward::of(ward);
                    for injury in ward * OF_A_WARD..(ward + 1) * OF_A_WARD {
                        match disks.treat(injury) {
                            Ok((organ, wound, course)) => {
                                let mut counts = counts.lock().expect("no panic");
                                let courses = counts.entry((organ, wound)).or_default();
                                *courses.entry(course).or_default() += 1;
                            }
                            Err(what) => {
                                eprintln!("ward {ward}, injury {injury}: {what}");
                                wrong.lock().expect("no panic").push(injury);
                            }
                        }
                    }
                }
            });
        }
    });
    let counts = counts.into_inner().expect("no panic");
    let mut all: BTreeMap<Course, u64> = BTreeMap::new();
    for (what, courses) in &counts {
        println!("{what:?}: {courses:?}");
        courses.iter().for_each(|(course, count)| *all.entry(*course).or_default() += count);
    }
    let wrong = wrong.into_inner().expect("no panic");
    sim::remark(&format!(
        "{} injured files: {all:?}, {} went wrong",
        all.values().sum::<u64>(),
        wrong.len()
    ));
    let of = |courses: &[Course]| courses.iter().filter_map(|course| all.get(course)).sum::<u64>();
    let repaired = of(&[Course::Mended, Course::Healed]);
    let noticed = repaired + of(&[Course::SetAside, Course::Refused]);
    // A corruption that should have been detected or repaired, but was not, counts as a failure.
    let rate = |count: u64, of: u64| 100.0 * count as f64 / (of + wrong.len() as u64).max(1) as f64;
    sim::remark(&format!(
        "{noticed} were noticed: {:.2} % of all; {repaired} were repaired by others: {:.2} % of those \
         that ended one of several members",
        rate(noticed, all.values().sum()),
        rate(repaired, repaired),
    ));
    assert!(wrong.is_empty(), "{wrong:?}");
    assert!(all.values().sum::<u64>() >= wanted, "{all:?}");
    assert!(all.get(&Course::Healed).is_some_and(|healed| 4 * healed > wanted), "{all:?}");
}

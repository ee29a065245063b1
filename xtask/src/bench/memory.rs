//! Memory use when idle and under large reads.

use std::time::Duration;

use anyhow::{Context, Result};

use super::loads;
use super::scattered::{self, VALUE_BYTES};
use super::subject::{Load, Run};

/// The keys of a small member, and how long it rests before its memory is read.
const SMALL_KEYS: u64 = 10_000;
const REST: Duration = Duration::from_secs(2);

const IDLE_STREAMS: u64 = 20_000;

/// A list has 200 MB.
const LISTED_KEYS: u64 = scattered::OBJECTS / 2;
const LISTS: usize = 12;
/// The free memory without which the reference is spared the lists, as a multiple of their bytes.
const REFERENCE_MEMORY_FACTOR: u64 = 4;

/// The resident memory of a member with few keys and no clients.
pub fn idle_member(run: &mut Run) -> Result<()> {
    let subject = run.subjects.start(run.side)?;
    let keys = run.scale.of(SMALL_KEYS);
    subject.load(Load::new(16, 16, keys).cold(), &loads::puts(keys))?;
    std::thread::sleep(REST);
    run.record("idle-member.resident", subject.usage()?.resident_mib);
    Ok(())
}

/// The resident memory with many open watch streams of one watcher each.
pub fn idle_streams(run: &mut Run) -> Result<()> {
    let streams = run.scale.of(IDLE_STREAMS);
    let watch = format!("watch --streams={streams} --watchers={streams}");
    let figures = run.subjects.start(run.side)?.load(Load::new(1, 100, 0), &watch)?;
    run.record("idle-streams.resident", figures.resident_mib);
    Ok(())
}

/// The peak memory of a member whose clients all list the same large range.
pub fn large_lists(run: &mut Run) -> Result<()> {
    let keys = run.scale.of(LISTED_KEYS);
    let needed = REFERENCE_MEMORY_FACTOR * LISTS as u64 * keys * VALUE_BYTES;
    if run.side.is_go() && available_bytes()? < needed {
        eprintln!("    skipped: less than {} MiB of memory is available", needed >> 20);
        return Ok(());
    }
    let load = Load::new(LISTS, LISTS, LISTS as u64).cold();
    let (store, _) = scattered::filled(run, 1)?;
    let figures = store.subject.load(load, &format!("{} --limit={keys}", scattered::LIST))?;
    figures.ensure_responses_of(keys * VALUE_BYTES)?;
    run.record("large-lists.peak", figures.peak_resident_mib);
    run.record("large-lists.seconds", figures.seconds);
    Ok(())
}

fn available_bytes() -> Result<u64> {
    let info = std::fs::read_to_string("/proc/meminfo").context("read /proc/meminfo")?;
    let line = info.lines().find_map(|line| line.strip_prefix("MemAvailable:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    Ok(kib.context("no MemAvailable in /proc/meminfo")? << 10)
}

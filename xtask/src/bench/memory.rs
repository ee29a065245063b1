//! Memory use when idle and under large reads.

use std::time::Duration;

use anyhow::{Context, Result};

use super::kubernetes::Store;
use super::loads;
use super::scattered::{self, VALUE_BYTES};
use super::subject::{Figures, Load, Run};

/// The keys of a small member, and how long it rests before its memory is read.
const SMALL_KEYS: u64 = 10_000;
const REST: Duration = Duration::from_secs(2);

const IDLE_STREAMS: u64 = 20_000;

/// A list has 200 MB.
const LISTED_KEYS: u64 = scattered::OBJECTS / 2;
/// A list has 100 MB.
const CONCURRENT_KEYS: u64 = 50_000;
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
    if lacks_memory(run, keys)? {
        return Ok(());
    }
    let (store, _) = scattered::filled(run)?;
    let figures = list_at_once(&store, keys)?;
    run.record("large-lists.peak", figures.peak_resident_mib);
    run.record("large-lists.seconds", figures.seconds);
    Ok(())
}

/// The CPU time and the peak memory of a member whose clients all list its whole store, as API
/// servers do at their start. Each round has a new member, because a peak never falls.
pub fn concurrent_lists(run: &mut Run) -> Result<()> {
    let keys = run.scale.of(CONCURRENT_KEYS);
    if lacks_memory(run, keys)? {
        return Ok(());
    }
    let store = scattered::rested(run, keys, VALUE_BYTES)?;
    let figures = list_at_once(&store, keys)?;
    run.record("concurrent-lists.cpu", figures.cpu_micros() / keys as f64);
    run.record("concurrent-lists.peak", figures.peak_resident_mib);
    Ok(())
}

fn list_at_once(store: &Store, keys: u64) -> Result<Figures> {
    let load = Load::new(LISTS, LISTS, LISTS as u64).cold();
    let figures = store.subject.load(load, &format!("{} --limit={keys}", scattered::LIST))?;
    figures.ensure_responses_of(keys * VALUE_BYTES)?;
    Ok(figures)
}

/// Whether the side is Go etcd, and lists of `keys` could exhaust the machine's memory.
fn lacks_memory(run: &Run, keys: u64) -> Result<bool> {
    let needed = REFERENCE_MEMORY_FACTOR * LISTS as u64 * keys * VALUE_BYTES;
    let lacks = run.side.is_go() && available_bytes()? < needed;
    if lacks {
        eprintln!("    skipped: less than {} MiB of memory is available", needed >> 20);
    }
    Ok(lacks)
}

fn available_bytes() -> Result<u64> {
    let info = std::fs::read_to_string("/proc/meminfo").context("read /proc/meminfo")?;
    let line = info.lines().find_map(|line| line.strip_prefix("MemAvailable:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    Ok(kib.context("no MemAvailable in /proc/meminfo")? << 10)
}

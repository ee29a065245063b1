//! Memory use when idle and under large reads, and the speed of RangeStream.

use std::time::Duration;

use anyhow::{Context, Result};

use super::loads;
use super::results::Side;
use super::subject::{Load, Run, Subject};

/// The keys of a small member, and how long it rests before its memory is read.
const SMALL_KEYS: u64 = 10_000;
const REST: Duration = Duration::from_secs(2);

const IDLE_STREAMS: u64 = 20_000;

/// The value size for large reads, and their key counts: 200 MB and 300 MB.
const VALUE_BYTES: u64 = 4000;
const LISTED_KEYS: u64 = 50_000;
const STREAMED_KEYS: u64 = 75_000;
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
    if run.side != Side::Oxetcd && available_bytes()? < needed {
        eprintln!("    skipped: less than {} MiB of memory is available", needed >> 20);
        return Ok(());
    }
    let load = Load::new(LISTS, LISTS, LISTS as u64).cold();
    let figures = start_filled(run, keys)?.load(load, "range 0 :")?;
    figures.ensure_responses_of(keys * VALUE_BYTES)?;
    run.record("large-lists.peak", figures.peak_resident_mib);
    run.record("large-lists.seconds", figures.seconds);
    Ok(())
}

/// The time to read a large range as a stream and in pages, alternating.
pub fn range_stream(run: &mut Run) -> Result<()> {
    let keys = run.scale.of(STREAMED_KEYS);
    let subject = start_filled(run, keys)?;
    let seconds = |flags: &str| -> Result<f64> {
        let figures = subject.load(Load::new(1, 1, 1), &format!("range 0 : {flags}"))?;
        figures.ensure_responses_of(keys * VALUE_BYTES)?;
        Ok(figures.seconds)
    };
    // Warm the page cache and the server's mappings.
    seconds("--stream")?;
    for _ in 0..run.scale.rounds {
        let (paged, streamed) = (seconds("--limit=500 --paginate")?, seconds("--stream")?);
        run.record("range-stream.paged", paged);
        run.record("range-stream.streamed", streamed);
        run.record("range-stream.relative", streamed / paged);
    }
    Ok(())
}

fn start_filled(run: &Run, keys: u64) -> Result<Subject> {
    let subject = run.subjects.start(run.side)?;
    let puts = format!("put --key-size=16 --val-size={VALUE_BYTES} --key-space-size={keys}");
    subject.load(Load::new(100, 10, keys).cold(), &puts)?;
    Ok(subject)
}

fn available_bytes() -> Result<u64> {
    let info = std::fs::read_to_string("/proc/meminfo").context("read /proc/meminfo")?;
    let line = info.lines().find_map(|line| line.strip_prefix("MemAvailable:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    Ok(kib.context("no MemAvailable in /proc/meminfo")? << 10)
}

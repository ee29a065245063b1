//! Benchmarks on a store of a million keys: filling it, memory use, limited ranges and restart
//! time.

use anyhow::Result;

use super::subject::{Figures, Load, Run, Subject};

const KEYS: u64 = 1_000_000;
/// The key size in bytes; keys are zero-padded.
const KEY_SIZE: u64 = 20;
/// The value size in bytes.
const VALUE_SIZE: u64 = 64;
/// The distance between overwritten keys: a prime, so that they are spread out and none repeats.
const OVERWRITE_STRIDE: u64 = 7919;
const RESTARTS_MAX: usize = 3;

/// Fills, reads and restarts a server.
pub fn measure(run: &mut Run) -> Result<()> {
    let keys = run.scale.of(KEYS);
    let mut subject = run.subjects.start(run.side)?;
    let filled = fill(&subject, keys, keys)?;
    run.record("million.resident-filled", filled.resident_mib);
    let many = |requests| Load::new(100, 100, requests).cold();
    subject.load(many(keys / 10), &put(keys, OVERWRITE_STRIDE, ""))?;
    // Create one new key between the existing ones for every 1000 keys.
    subject.load(many(keys / 1000), &put(keys, 1000, "x"))?;
    let old = filled.newest_revision;
    // The reference takes about 0.2 s for each of these.
    let requests = if run.side.is_go() { 11 } else { 1000 };
    for (name, flags, values) in [
        ("million.first", "--limit=1".to_owned(), 1),
        ("million.first-old", format!("--limit=1 --rev={old}"), 1),
        ("million.page", "--limit=500".to_owned(), 500),
        ("million.page-old", format!("--limit=500 --rev={old}"), 500),
        ("million.count", "--count-only".to_owned(), 0),
    ] {
        let figures = subject.load(Load::new(1, 1, requests), &format!("range 0 : {flags}"))?;
        figures.ensure_responses_of(values * VALUE_SIZE)?;
        run.record(name, figures.p50_ms);
    }
    run.record("million.resident-read", subject.usage()?.resident_mib);
    for _ in 0..run.scale.rounds.min(RESTARTS_MAX) {
        run.record("million.restart", subject.restart()?);
        let usage = subject.usage()?;
        run.record("million.restart-cpu", usage.cpu_s);
        run.record("million.resident-restarted", usage.resident_mib);
    }
    Ok(())
}

/// Compares the cost of N puts to one key with N puts to N keys, each on a fresh server.
pub fn one_key(run: &mut Run, round: usize) -> Result<()> {
    let puts = run.scale.of(KEYS);
    let cost = |keys| anyhow::Ok(fill(&run.subjects.start(run.side)?, puts, keys)?.cpu_s_per_100k);
    let (many, one) = if round.is_multiple_of(2) {
        (cost(puts)?, cost(1)?)
    } else {
        let one = cost(1)?;
        (cost(puts)?, one)
    };
    run.record("one-key.many", many);
    run.record("one-key.one", one);
    run.record("one-key.relative", one / many);
    Ok(())
}

/// Sends `puts` puts, spread over `keys` keys.
fn fill(subject: &Subject, puts: u64, keys: u64) -> Result<Figures> {
    let figures = subject.load(Load::new(1000, 100, puts).cold(), &put(keys, 1, ""))?;
    eprintln!("    {puts} puts to {keys} keys: {figures}");
    Ok(figures)
}

fn put(keys: u64, stride: u64, suffix: &str) -> String {
    format!(
        "put --key-size={KEY_SIZE} --val-size={VALUE_SIZE} --key-space-size={keys} \
         --key-stride={stride} --key-suffix={suffix}"
    )
}

//! What three members cost at the write rates of most clusters: disk operations and CPU time.
//!
//! The disk's counters include every process, so the machine must otherwise be idle.

use std::fs::File;
use std::os::unix::fs::MetadataExt;

use anyhow::{Context, Result, ensure};
use rustix::fs::{Dev, major, minor};

use super::kubernetes::Store;
use super::subject::Run;

/// Each row with its updates per second.
pub const ROWS: [(&str, u32); 2] = [("updates-20", 20), ("updates-200", 200)];
/// The row whose values have the size of a pod in the write benchmark of Kubernetes' SIG
/// Scalability, with its updates per second.
pub const POD_ROW: (&str, u32) = ("updates-30k", 300);

const MEMBERS: usize = 3;
/// Enough for a member to keep an index file.
const OBJECTS: u64 = 40_000;
const VALUE_BYTES: u64 = 2000;
const PODS: u64 = 6000;
const POD_BYTES: u64 = 30_000;
/// Lets the last writes of the fill reach the database.
const WARM_UP_SECONDS: f64 = 10.0;
const SECONDS: f64 = 15.0;

/// Measures `rows` on one cluster.
pub fn measure(run: &mut Run, rows: &[&str]) -> Result<()> {
    let rows: Vec<_> = ROWS.into_iter().filter(|(row, _)| rows.contains(row)).collect();
    measure_on_store(run, OBJECTS, VALUE_BYTES, &rows)
}

/// Measures [`POD_ROW`] on a cluster of its own.
pub fn measure_pods(run: &mut Run) -> Result<()> {
    measure_on_store(run, PODS, POD_BYTES, &[POD_ROW])
}

fn measure_on_store(
    run: &mut Run,
    objects: u64,
    value_bytes: u64,
    rows: &[(&str, u32)],
) -> Result<()> {
    let (program, objects) = (run.subjects.program(run.side), run.scale.of(objects));
    let (store, _) = Store::filled(run.subjects, program, MEMBERS, objects, &[value_bytes])?;
    let folder = File::open(store.subject.cluster.folder())?;
    let [warm_up, seconds] = [WARM_UP_SECONDS, SECONDS].map(|it| it / run.scale.divisor as f64);
    store.updates(ROWS[0].1, Some(warm_up))?.finish()?;

    for &(row, rate) in rows {
        // Earlier writes must not count.
        rustix::fs::sync();
        let before = device_counters(&folder);
        let report = store.updates(rate, Some(seconds))?.finish().with_context(|| store.log())?;
        let after = device_counters(&folder);
        ensure!(report.get("failures") == 0.0, "updates failed; {}", store.log());
        let cpu_ms = report.cpu_micros() * report.get("requests") / 1000.0;
        let mut totals = Vec::new();
        match (before, after) {
            (Ok(before), Ok(after)) => {
                let names = ["writes", "kb", "flushes"].into_iter().enumerate();
                totals.extend(names.map(|(at, name)| (name, after[at] - before[at])));
            }
            (Err(error), _) | (_, Err(error)) => eprintln!("{row} has no disk figures: {error:#}"),
        }
        totals.push(("cpu", cpu_ms));
        for (name, total) in totals {
            run.record(&format!("{row}.{name}"), total / seconds / MEMBERS as f64);
        }
        let switches = report.per_request("context_switches") / MEMBERS as f64;
        run.record(&format!("{row}.switches"), switches);
        run.record(&format!("{row}.p50"), report.get("p50_ms"));
    }
    Ok(())
}

/// The write requests, written kB and flushes of the block device that holds `folder`.
pub fn device_counters(folder: &File) -> Result<[f64; 3]> {
    let device = folder.metadata()?.dev() as Dev;
    let path = format!("/sys/dev/block/{}:{}/stat", major(device), minor(device));
    let stat = std::fs::read_to_string(&path)
        .with_context(|| format!("read {path}; target/tmp must be on a block device"))?;
    counters(&stat).with_context(|| format!("{path} does not count flushes"))
}

fn counters(stat: &str) -> Option<[f64; 3]> {
    const SECTOR_KB: f64 = 0.512;
    let field = |at| stat.split_whitespace().nth(at)?.parse::<f64>().ok();
    Some([field(4)?, field(6)? * SECTOR_KB, field(15)?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_need_a_kernel_that_counts_flushes() {
        let old = "  1 2 3 4  50 6 1000 8  0 10 11";
        assert_eq!(counters(old), None);
        assert_eq!(counters(&format!("{old} 12 13 14 15  20 17\n")), Some([50.0, 512.0, 20.0]));
    }
}

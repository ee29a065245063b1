//! A process's CPU time, context switches and memory, read from `/proc`.

use std::collections::BTreeMap;
use std::ffi::OsString;

use anyhow::{Context, Result};

/// Clock ticks of `/proc/<pid>/stat` per second, on every Linux that etcd runs on.
const TICKS_PER_SECOND: f64 = 100.0;

/// A reading of a process's CPU clocks.
pub struct CpuTime {
    /// The whole process, in steps of one tick.
    pub seconds: f64,
    /// Each live thread by its ID, if the kernel has `schedstat`.
    threads: BTreeMap<OsString, Thread>,
}

/// A thread's totals since its start.
struct Thread {
    nanos: u64,
    /// How often it was given a core.
    switches: u64,
}

impl CpuTime {
    pub fn read(pid: u32) -> Result<Self> {
        let seconds = cpu_seconds(pid)?;
        let threads =
            std::fs::read_dir(format!("/proc/{pid}/task"))?.flatten().filter_map(|task| {
                let stat = std::fs::read_to_string(task.path().join("schedstat")).ok()?;
                let field = |at| stat.split_whitespace().nth(at)?.parse().ok();
                Some((task.file_name(), Thread { nanos: field(0)?, switches: field(2)? }))
            });
        Ok(Self { seconds, threads: threads.collect() })
    }

    /// Uses the threads' clocks, unless the ticks show that they miss a thread that has exited.
    pub fn seconds_since(&self, before: &Self) -> f64 {
        let nanos = self.sum_since(before, |thread| thread.nanos);
        let (fine, coarse) = (nanos as f64 / 1e9, self.seconds - before.seconds);
        // User and system time are each rounded to a tick.
        if nanos > 0 && coarse - fine <= 2.0 / TICKS_PER_SECOND { fine } else { coarse }
    }

    /// Misses the threads that have exited.
    pub fn switches_since(&self, before: &Self) -> u64 {
        self.sum_since(before, |thread| thread.switches)
    }

    fn sum_since(&self, before: &Self, count: fn(&Thread) -> u64) -> u64 {
        let start = |id| before.threads.get(id).map_or(0, count);
        self.threads.iter().map(|(id, now)| count(now).saturating_sub(start(id))).sum()
    }
}

/// CPU seconds (user and system) that a process has used.
pub fn cpu_seconds(pid: u32) -> Result<f64> {
    let path = format!("/proc/{pid}/stat");
    let stat = std::fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    let after_name = stat.rsplit_once(')').context("no process name in stat")?.1;
    let fields: Vec<&str> = after_name.split_whitespace().collect();
    let ticks = |field: usize| fields.get(field).and_then(|text| text.parse::<f64>().ok());
    let user = ticks(11).context("no user time in stat")?;
    let system = ticks(12).context("no system time in stat")?;
    Ok((user + system) / TICKS_PER_SECOND)
}

/// Resident memory in bytes.
pub fn resident_bytes(pid: u32) -> Result<u64> {
    status_bytes(pid, "VmRSS:")
}

/// The highest resident memory since the process started, in bytes.
pub fn peak_resident_bytes(pid: u32) -> Result<u64> {
    status_bytes(pid, "VmHWM:")
}

fn status_bytes(pid: u32, field: &str) -> Result<u64> {
    let path = format!("/proc/{pid}/status");
    let status = std::fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    Ok(kib.with_context(|| format!("no {field} in {path}"))? << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_replace_thread_clocks_that_miss_time() {
        let time = |seconds, nanos| CpuTime {
            seconds,
            threads: [("1".into(), Thread { nanos, switches: 0 })].into(),
        };
        assert_eq!(time(1.01, 3_000_000).seconds_since(&time(1.0, 1_000_000)), 0.002);
        assert_eq!(time(1.5, 3_000_000).seconds_since(&time(1.0, 1_000_000)), 0.5);
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
    fn own_memory_and_cpu_time_are_readable() {
        let pid = std::process::id();
        assert!(resident_bytes(pid).expect("memory") > 0);
        assert!(cpu_seconds(pid).expect("time") >= 0.0);
    }
}

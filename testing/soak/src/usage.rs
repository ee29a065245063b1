//! The resources of the member that is never restarted, and the check that they level off.

use std::fmt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use harness::poll;

use crate::site::{Site, metric};

const MIB: f64 = (1 << 20) as f64;

struct Reading {
    name: &'static str,
    value: f64,
    /// The growth that is no leak. It covers the steady size at the clients' full rate, because a
    /// busy machine may reach that size late.
    allowance: f64,
}

/// The readings after one window.
pub struct Usage(Vec<Reading>);

impl Usage {
    /// Waits until the member has released the window's watchers, and takes the readings.
    pub fn measure(site: &Site) -> Result<Self> {
        let member = &site.members[0];
        poll::within(poll::DEADLINE, "the closed watchers are released", || {
            let watchers = metric(member, "etcd_debugging_mvcc_watcher_total")?;
            ensure!(watchers == 0.0, "{watchers} remain");
            Ok(())
        })?;

        let process = Path::new("/proc").join(member.server()?.pid().to_string());
        let descriptors = std::fs::read_dir(process.join("fd"))?.count() as f64;
        let size = |path: &str| tree_bytes(&site.folder.join(path)) as f64 / MIB;
        let wal = size("m1/data/member/wal");
        Ok(Self(vec![
            Reading { name: "MiB memory", value: anonymous_mib(&process)?, allowance: 16.0 },
            // The pools of peer connections fill only under faults.
            Reading { name: "descriptors", value: descriptors, allowance: 48.0 },
            Reading { name: "MiB data", value: size("m1/data") - wal, allowance: 20.0 },
            // Two segments: the second retained one, and one that awaits its purge.
            Reading { name: "MiB WAL", value: wal, allowance: 128.0 },
            Reading { name: "MiB audit log", value: size("m1/audit"), allowance: 4.0 },
            Reading { name: "MiB backup", value: size("backup"), allowance: 8.0 },
        ]))
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts: Vec<_> =
            self.0.iter().map(|it| format!("{:.0} {}", it.value, it.name)).collect();
        formatter.write_str(&texts.join(", "))
    }
}

/// Fails if, for the whole last third of the run, a reading exceeds the peak of the first third by
/// more than its allowance. A longer run therefore finds a slower leak.
pub fn check_level(samples: &[Usage]) -> Result<()> {
    let third = samples.len().div_ceil(3);
    for (column, Reading { name, allowance, .. }) in samples[0].0.iter().enumerate() {
        let values = samples.iter().map(|sample| sample.0[column].value);
        let early = values.clone().take(third).fold(0.0, f64::max);
        let late = values.rev().take(third).fold(f64::INFINITY, f64::min);
        ensure!(late <= early + allowance, "m1 keeps growing: from {early:.0} to {late:.0} {name}");
    }
    Ok(())
}

/// Resident memory without mapped files, which the kernel evicts when the machine is busy.
fn anonymous_mib(process: &Path) -> Result<f64> {
    let status = std::fs::read_to_string(process.join("status"))?;
    let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.strip_suffix("kB"));
    Ok(kib.context("the process status has no RssAnon")?.trim().parse::<f64>()? / 1024.0)
}

/// A file that is removed meanwhile counts as empty.
fn tree_bytes(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| tree_bytes(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |metadata| metadata.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_level(values: [u8; 6]) -> bool {
        let sample =
            |value: u8| Usage(vec![Reading { name: "files", value: value.into(), allowance: 5.0 }]);
        check_level(&values.map(sample)).is_ok()
    }

    #[test]
    fn steady_growth_fails_but_a_warm_up_or_a_spike_does_not() {
        assert!(!is_level([10, 12, 14, 16, 18, 20]));
        assert!(is_level([1, 20, 22, 23, 23, 23]));
        assert!(is_level([10, 10, 10, 10, 10, 90]));
    }
}

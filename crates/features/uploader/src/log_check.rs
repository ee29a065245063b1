//! Compares the listed lengths of the recent logs with their sum in the ledger.
//!
//! A mismatch alone proves no loss. A second uploader, or a request that timed out, may have replaced
//! a log with a valid one of the same name and another length. So a log counts as corrupt only if
//! reading it fails. An encrypted log cannot be read, and a new full snapshot makes it needless.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read as _};

use backup::layout::{self, Identities, LogReader, LogSum, Object, Scan, Timeline};
use backup::store::{BackupStore, Failure};

/// What the comparison has found.
#[derive(Default)]
pub struct LogCheck {
    pub listed_names: usize,
    pub corrupt: Vec<Object>,
    /// Whether the lengths differ, and the logs are not known to be intact.
    pub is_in_doubt: bool,
    /// The sum, if the lengths differ although all logs are intact.
    pub refuted: Option<LogSum>,
}

impl LogCheck {
    /// Blocks on the store.
    pub fn run(store: &dyn BackupStore, timeline: Timeline, sum: LogSum) -> io::Result<Self> {
        let mut check = Self::default();
        if sum.after.index >= sum.until.index {
            return Ok(check);
        }

        let mut logs = BTreeMap::new();
        let last_start = sum.until.index - 1;
        let scan = Scan::logs(timeline).within(sum.after.index..=last_start).with_sizes();
        check.listed_names = scan.run(store, &mut |log, bytes| {
            logs.insert(log, bytes);
            Ok(())
        })?;
        if !differ(&logs, sum) {
            return Ok(check);
        }

        for (log, bytes) in logs {
            if is_corrupt(store, timeline, log, bytes)? {
                tracing::warn!(object = timeline.path(log), "a backup log is corrupt");
                check.corrupt.push(log);
            }
            check.is_in_doubt |= log.encrypted;
        }
        check.is_in_doubt |= !check.corrupt.is_empty();

        if check.is_in_doubt {
            tracing::warn!(%timeline, "after-index" = sum.after.index,
                "the length of the backup's logs differs from what was uploaded");
        } else {
            check.refuted = Some(sum);
        }
        Ok(check)
    }
}

/// Whether `sum` is outside the lengths of the chains of `logs` between its ends. Two uploaders leave
/// several chains. False without a chain: a missing log shows in the plan, unless it has expired.
fn differ(logs: &BTreeMap<Object, u64>, sum: LogSum) -> bool {
    // The shortest and the longest chain to each link. A log's predecessors are visited before it.
    let mut chains = BTreeMap::from([(sum.after, (0_u64, 0_u64))]);
    for (log, bytes) in logs {
        let Some(&(min, max)) = log.after.and_then(|after| chains.get(&after)) else { continue };
        let min = min.saturating_add(*bytes);
        let max = max.saturating_add(*bytes);
        let known = chains.entry(log.link).or_insert((min, max));
        *known = (known.0.min(min), known.1.max(max));
    }
    chains.get(&sum.until).is_some_and(|&(min, max)| !(min..=max).contains(&sum.bytes))
}

/// Whether a restore is certain to fail on `log`, which is listed with `bytes`. A log that is gone is
/// not corrupt, and the next listing lacks it.
fn is_corrupt(
    store: &dyn BackupStore,
    timeline: Timeline,
    log: Object,
    bytes: u64,
) -> io::Result<bool> {
    let read = || -> io::Result<()> {
        if !log.encrypted {
            let content = layout::open(store, timeline, &log, &Identities::default())?;
            let mut reader = LogReader::new(&log, content)?;
            while reader.next_entry()?.is_some() {}
        } else if bytes == 0 {
            store.open(&timeline.path(log))?.read_exact(&mut [0])?;
        }
        Ok(())
    };
    match read() {
        Ok(()) => Ok(false),
        Err(error) if Failure::is(&error) => Err(error),
        Err(error) => Ok(error.kind() != ErrorKind::NotFound),
    }
}

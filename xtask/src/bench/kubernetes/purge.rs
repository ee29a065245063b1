//! Waits until the WAL segments of a fill are freed, which would otherwise delay a later row's syncs.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use harness::{Member, poll};

/// The default of `--max-wals`.
const SEGMENTS_KEPT: usize = 5;
/// Both servers purge every 30 s. They keep more segments if no snapshot covers them yet.
const PURGE_WAIT: Duration = Duration::from_secs(32);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// oxetcd frees segments in steps, until the next purge at the latest.
const FREEING_MAX: Duration = Duration::from_secs(300);

pub fn wait(members: &[Member]) -> Result<()> {
    let start = Instant::now();
    for member in members {
        while segments(member)? > SEGMENTS_KEPT && start.elapsed() < PURGE_WAIT {
            std::thread::sleep(POLL_INTERVAL);
        }

        let pid = member.server()?.pid();
        poll::within(FREEING_MAX, "the purged WAL segments are freed", || !holds_purged(pid))?;
    }
    Ok(())
}

fn segments(member: &Member) -> Result<usize> {
    let files = fs::read_dir(member.options.data_dir.join("member/wal")).context("list the WAL")?;
    Ok(files.flatten().filter(|file| file.path().extension() == Some("wal".as_ref())).count())
}

/// Whether the process has a removed segment open.
fn holds_purged(pid: u32) -> bool {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let mut files = descriptors.filter_map(|descriptor| fs::read_link(descriptor.path()).ok());
    files.any(|file| file.to_string_lossy().ends_with(".wal (deleted)"))
}

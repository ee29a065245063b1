//! The resources of a member's machine: disks, memory and file descriptors.

use display::shell_word;
use display::{count, duration, name, size};
use proto::oxetcd::v1::Volume;
use std::time::Duration;

use crate::{DiskShortage, Facts, Finding, Observation, Severity, disk_shortage};

/// In bytes. From about here on, a member trims its WAL in order to keep its reserve.
const DISK_CRITICAL: u64 = 128_000_000;
/// In bytes. The database's disk also needs room for a copy of the database.
const DISK_WARNING: u64 = 512_000_000;
/// Clients give up after this time by default.
pub const WAL_WRITE_MAX: Duration = Duration::from_secs(5);
const OPEN_FILES_WARNING_PERCENT: u64 = 80;

pub fn volumes(observation: &Observation) -> impl Iterator<Item = &Volume> {
    observation.check.database_volume.iter().chain(&observation.check.wal_volume)
}

pub fn disk_nearly_full(facts: &Facts) -> Finding {
    let mut least = u64::MAX;
    let mut is_short = false;
    let (evidence, command) = facts.cases(|member, observation| {
        // Only the database's volume needs room for a defragmentation's copy.
        let copy = observation.status.db_size_in_use.unsigned_abs();
        let database = observation.check.database_volume.iter().map(|volume| (volume, copy));
        let wal = observation.check.wal_volume.iter().map(|volume| (volume, 0));

        let show_space = |directory| member.on_host(&format!("df -h {}", shell_word(directory)));
        let mut cases = Vec::new();
        for (volume, copy) in database.chain(wal) {
            let Some(free) = volume.available_bytes else { continue };
            let needed = DISK_WARNING.max(DISK_CRITICAL + copy);
            if free < needed {
                least = least.min(free);
                let free = size(free);
                let needed = size(needed);
                let directory = name(&volume.directory);
                let line = format!("{free} free for {directory}, which should have {needed}");
                cases.push((line, show_space(&volume.directory)));
            }
        }

        if let Some(shortage) = disk_shortage(&observation.status) {
            is_short = true;
            let line = match shortage {
                DiskShortage::NearlyFull => "is using its reserve",
                DiskShortage::Full => "stores no more entries, and sends its clients away",
            };
            let command = match cases.first() {
                Some((_, command)) => command.clone(),
                None => show_space(&observation.check.data_dir),
            };
            cases.push((line.to_owned(), command));
        }
        cases
    });

    Finding {
        name: "disk-nearly-full",
        severity: Severity::critical_if(is_short || least < DISK_CRITICAL),
        summary: "A disk is nearly full.".to_owned(),
        evidence,
        advice: "Enlarge the volume, or delete other files on it, but none of the member's. Or \
                 delete keys and run etcdctl space reclaim; that does not help a member that \
                 stores no more entries.",
        command,
        last_resort: None,
    }
}

pub fn disk_failing(facts: &Facts) -> Finding {
    let (evidence, command) = facts.cases(|member, observation| {
        let failed = volumes(observation).filter(|volume| !volume.error.is_empty());
        let mut lines: Vec<_> =
            failed.map(|it| format!("{}: {}", name(&it.directory), name(&it.error))).collect();
        let write = Duration::from_millis(observation.check.wal_write_ms);
        if write >= WAL_WRITE_MAX {
            lines.push(format!("a write to the WAL has not finished after {}", duration(write)));
        }
        lines.into_iter().map(|line| (line, member.on_host("dmesg | tail -n 50"))).collect()
    });

    Finding {
        name: "disk-failing",
        severity: Severity::Critical,
        summary: "A member's disk hangs, or its directory is gone.".to_owned(),
        evidence,
        advice: "Check the device and its mount. Save a snapshot with --consistency=s before you \
                 restart the member, because it may not start again.",
        command,
        last_resort: None,
    }
}

pub fn limit_lowered(facts: &Facts) -> Finding {
    let evidence = facts.trials().flat_map(|(member, trial)| {
        trial.lowered_limits.iter().map(|it| format!("{}: {}", member.label(), name(it)))
    });
    Finding {
        name: "limit-lowered",
        severity: Severity::Warning,
        summary: "A member plans with more than its host now allows, so load can stop it."
            .to_owned(),
        evidence: evidence.collect(),
        advice: "Raise the limit again, or restart the member, which then adapts to it. If it has \
                 --max-memory-bytes, lower that first.",
        command: facts.etcdctl_for_all("doctor"),
        last_resort: None,
    }
}

/// Whether a member with `open` of `max` file descriptors has about as many as its clients may use.
#[must_use]
pub const fn is_at_connection_limit(open: u64, max: u64) -> bool {
    /// What oxetcd and Go etcd keep for their files and peers. Neither starts with a lower limit.
    const RESERVED: u64 = 150;

    max > RESERVED && open >= max - RESERVED
}

pub fn open_files_nearly_used(facts: &Facts) -> Finding {
    let evidence = facts.evidence(|Observation { check, .. }| {
        let open = check.open_files;
        let max = check.open_files_max;
        let percent = open.saturating_mul(100).checked_div(max)?;
        (percent >= OPEN_FILES_WARNING_PERCENT || is_at_connection_limit(open, max))
            .then(|| format!("{} of {} file descriptors are open", count(open), count(max)))
    });
    Finding {
        name: "open-files-nearly-used",
        severity: Severity::Warning,
        summary: "A member refuses new connections, or will soon.".to_owned(),
        evidence,
        advice: "Find the clients that open many connections, or restart the member with a higher \
                 limit (LimitNOFILE in systemd).",
        command: facts.etcdctl("top --cluster --by=client"),
        last_resort: None,
    }
}

//! What a put costs the disk on a journaled file system. Needs root.
//!
//! The member has its own loop device, whose counters therefore show no other process. The mount is
//! in the member's own namespace, so the kernel releases both when the member exits.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, ensure};
use harness::{Folder, Network, Tool};

use super::ordinary::device_counters;
use super::subject::{Load, Run, Subject};
use crate::process::succeed;

pub const EXT4: &str = "put-ext4";
pub const XFS: &str = "put-xfs";

const IMAGE_BYTES: u64 = 2 << 30;
const PUTS: u64 = 1500;
/// 150 puts a second, since a sleep lasts slightly longer than requested.
const WORKLOAD: &str = "probe --interval-ms=6.6 --val-size=2000";

/// Runs `$SERVER` with the image mounted at `$DISK`.
const SCRIPT: &str = r#"#!/bin/sh
exec unshare --mount sh -ec '
    mount -o loop "$DISK.img" "$DISK"
    losetup --direct-io=on "$(findmnt -no SOURCE "$DISK")"
    exec "$SERVER" "$@"' sh "$@"
"#;

/// Measures the row [`EXT4`] or [`XFS`] on a new file system.
pub fn measure(run: &mut Run, row: &str) -> Result<()> {
    let folder = Folder::new(row)?;
    let (subject, disk) = start(run, row, &folder)?;
    let puts = run.scale.of(PUTS);
    subject.load(Load::new(1, 1, puts / 10), WORKLOAD)?;
    // The writes of the start must not count.
    disk.sync_all()?;
    let counters = || anyhow::Ok([&device_counters(&disk)?[..], &wal_syncs(&subject, 0)?].concat());
    let before = counters()?;
    ensure!(subject.load(Load::new(1, 1, puts), WORKLOAD)?.failures == 0.0, "puts failed");
    let after = counters()?;
    let [writes, kb, flushes, seconds, syncs] = std::array::from_fn(|at| after[at] - before[at]);
    ensure!(flushes > 0.0, "the loop device counted no flush");
    for (name, total) in [("flushes", flushes), ("writes", writes), ("kb", kb)] {
        run.record(&format!("{row}.{name}"), total / puts as f64);
    }
    run.record(&format!("{row}.sync"), seconds * 1000.0 / syncs);
    Ok(())
}

/// Starts a member on an image in `folder`. Also returns the root of the mounted image.
fn start(run: &Run, row: &str, folder: &Folder) -> Result<(Subject, File)> {
    let [disk, image, script] = ["disk", "disk.img", "etcd"].map(|name| folder.path().join(name));
    fs::create_dir(&disk)?;
    File::create(&image)?.set_len(IMAGE_BYTES)?;
    let (name, package, flags) = match row {
        XFS => ("mkfs.xfs", "xfsprogs", "-q"),
        _ => ("mkfs.ext4", "e2fsprogs", "-q -j -E lazy_itable_init=0,lazy_journal_init=0"),
    };
    let mut mkfs = Tool::find(name, package)?.command(None);
    mkfs.args(flags.split(' ')).arg(&image);
    succeed(mkfs)?;
    fs::write(&script, SCRIPT)?;
    fs::set_permissions(&script, Permissions::from_mode(0o755))?;
    let mut subject = run.subjects.cluster_of(&script, 1, &[], Network::Loopback)?;
    let options = &mut subject.cluster.member(0).options;
    options.data_dir = disk.join("data");
    for (name, path) in [("SERVER", run.subjects.program(run.side)), ("DISK", &disk)] {
        options.variables.push((name.to_owned(), path.display().to_string()));
    }
    subject.cluster.start().context("start a member on a loop device, which needs root")?;
    let pid = subject.cluster.member(0).server()?.pid();
    // An absolute symbolic link would lead out of the member's namespace.
    let root = File::open(format!("/proc/{pid}/root{}", disk.canonicalize()?.display()))?;
    Ok((subject, root))
}

/// The total seconds and the number of the WAL syncs of the member at `position`.
pub fn wal_syncs(subject: &Subject, position: usize) -> Result<[f64; 2]> {
    let mut metrics =
        harness::http_get_at(subject.cluster.endpoints()[position].parse()?, "/metrics")?.body;
    // In a chunked body, sizes and chunks alternate.
    if metrics.contains("\r\n") {
        metrics = metrics.split("\r\n").skip(1).step_by(2).collect();
    }
    let metric = |suffix| {
        let name = format!("etcd_disk_wal_fsync_duration_seconds_{suffix} ");
        let value = metrics.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok());
        value.with_context(|| format!("no metric {name}"))
    };
    Ok([metric("sum")?, metric("count")?])
}

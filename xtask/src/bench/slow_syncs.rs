//! Delays the syncs of a running server with `strace`, which needs no change to the program.
//!
//! `strace` cannot install its seccomp filter in a running process, so every other system call also
//! stops briefly. It decodes and prints none of them.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::process::Background;

const SYNCS: &str = "fdatasync,fsync";
/// The longest wait for the first delayed sync.
const ATTACH_MAX: Duration = Duration::from_secs(10);

/// Delays each sync of the process `pid` until the result is dropped. Returns after the first, so
/// the process must be writing. `strace` writes its output to `log`.
pub fn inject(pid: u32, delay: Duration, log: &Path) -> Result<Background> {
    let strace = Command::new("strace")
        .args(["-f", "-qq", "-e", "signal=none", "-e", &format!("trace={SYNCS}")])
        .args(["-e", &format!("inject={SYNCS}:delay_exit={}", delay.as_micros())])
        .args(["-p", &pid.to_string()])
        .stderr(File::create(log).with_context(|| format!("create {}", log.display()))?)
        .spawn();
    let strace = Background(strace.context("this row needs strace (apt-get install strace)")?);
    let what = "strace delays a sync (it needs permission to trace the server)";
    harness::poll::within(ATTACH_MAX, what, || {
        let output = fs::read_to_string(log).unwrap_or_default();
        if output.contains("(DELAYED)") { Ok(()) } else { Err(output) }
    })?;
    Ok(strace)
}

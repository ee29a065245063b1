//! Delays the syncs of a running server with `strace`, which needs no change to the program.
//!
//! `strace` cannot install its seccomp filter in a running process, so every other system call also
//! stops briefly. It decodes and prints none of them.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::network::Tool;
use crate::poll;
use crate::process::Background;

const SYNCS: &str = "fdatasync,fsync";

/// Delays each sync of the process `pid` until the result is dropped. Returns after the first, so
/// the process must be writing. `strace` writes its output to `log`.
pub fn inject(pid: u32, delay: Duration, log: &Path) -> Result<Background> {
    let strace = Tool::find("strace", "strace")?
        .command(None)
        .args(["-f", "-qq", "-e", "signal=none", "-e", &format!("trace={SYNCS}")])
        .args(["-e", &format!("inject={SYNCS}:delay_exit={}", delay.as_micros())])
        .args(["-p", &pid.to_string()])
        .stderr(File::create(log).with_context(|| format!("create {}", log.display()))?)
        .spawn();
    let strace = Background(strace.context("start strace")?);
    let what = "strace delays a sync (it needs permission to trace the server)";
    poll::within(poll::DEADLINE, what, || {
        let output = fs::read_to_string(log).unwrap_or_default();
        if output.contains("(DELAYED)") { Ok(()) } else { Err(output) }
    })?;
    Ok(strace)
}

//! `cargo xtask bench recovery`: the incident test of `e2e`, with its bounds on time.

use anyhow::{Result, ensure};

use crate::workspace;

/// Fails if a put of Go's client fails later in an incident than it does with Go members.
pub fn run() -> Result<()> {
    let mut test =
        workspace::cargo(&["test", "--workspace", "--test=main", "cluster::incidents::"]);
    test.args(["--", "--ignored", "--nocapture"]).env("OXETCD_TIME_BOUNDS", "1");
    ensure!(test.status()?.success(), "an incident failed");
    Ok(())
}

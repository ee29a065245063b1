//! The time of one `etcdctl put` over TLS, from the start of the process to its exit.

use std::process::Command;
use std::time::Instant;

use anyhow::Result;

use super::results::median;
use super::subject::Run;
use crate::process::succeed;

pub const ROW: &str = "etcdctl-tls";
const PUTS: u64 = 50;

/// Runs a side's own `etcdctl` against its server.
pub fn measure(run: &mut Run) -> Result<()> {
    let subject = run.subjects.start_with_tls(run.side)?;
    let etcdctl = run.subjects.program(run.side).with_file_name("etcdctl");
    let endpoints = format!("--endpoints=https://{}", subject.cluster.endpoints()[0]);
    let mut times = Vec::new();
    for _ in 0..run.scale.of(PUTS) {
        let mut put = Command::new(&etcdctl);
        put.arg(&endpoints).args(&subject.client_flags).args(["put", "key", "value"]);
        let start = Instant::now();
        succeed(put)?;
        times.push(start.elapsed().as_secs_f64() * 1000.0);
    }
    run.record(&format!("{ROW}.p50"), median(times));
    Ok(())
}

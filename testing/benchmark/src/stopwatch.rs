//! Measures wall-clock time and the CPU time of the servers and of this process.

use std::time::Instant;

use anyhow::Result;

use crate::process::{self, CpuTime};
use crate::report::{Cost, ServerCost};

/// A measurement in progress.
pub struct Stopwatch {
    start: Instant,
    /// Each server's process ID, and its CPU time at the start.
    servers: Vec<(u32, CpuTime)>,
    own_cpu_seconds: f64,
}

impl Stopwatch {
    /// Starts measuring.
    pub fn start(pids: &[u32]) -> Result<Self> {
        let servers = pids.iter().map(|pid| Ok((*pid, CpuTime::read(*pid)?)));
        let servers = servers.collect::<Result<_>>()?;
        let own_cpu_seconds = process::cpu_seconds(std::process::id())?;
        Ok(Self { start: Instant::now(), servers, own_cpu_seconds })
    }

    /// Returns the time and CPU used since `start`, and the servers' memory.
    pub fn stop(self) -> Result<Cost> {
        let elapsed = self.start.elapsed();
        let mut servers = Vec::new();
        for (pid, before) in self.servers {
            let after = CpuTime::read(pid)?;
            servers.push(ServerCost {
                cpu_seconds: after.seconds_since(&before),
                cpu_seconds_since_start: after.seconds,
                context_switches: after.switches_since(&before),
                resident_bytes: process::resident_bytes(pid)?,
                peak_resident_bytes: process::peak_resident_bytes(pid)?,
            });
        }
        let client_cpu_seconds = process::cpu_seconds(std::process::id())? - self.own_cpu_seconds;
        Ok(Cost { elapsed, client_cpu_seconds, servers })
    }
}

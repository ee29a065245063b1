//! Runs a workload with concurrent clients over shared connections, and measures its cost.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use anyhow::{Context, Result};

use crate::latency::Latencies;
use crate::report::{Cost, Report, ServerCost};
use crate::unary::Connection;
use crate::watch::{self, WatchOptions};
use crate::workload::Sender;
use crate::{Arguments, Workload, process};

/// Sends the warm-up requests, then the measured ones. Any failed request aborts the run.
pub async fn run(arguments: &Arguments) -> Result<Report> {
    if let Workload::Watch { streams, watchers, val_size } = arguments.workload {
        return watch::run(arguments, WatchOptions { streams, watchers, val_size }).await;
    }
    let connections = connect(arguments).await?;
    let end_of_warm_up = arguments.warm_up;
    if end_of_warm_up > 0 {
        send(arguments, &connections, 0..end_of_warm_up).await?;
    }
    let clock = Stopwatch::start(arguments)?;
    let numbers = end_of_warm_up..end_of_warm_up + arguments.total;
    let (latencies, newest_revision) = send(arguments, &connections, numbers).await?;
    let cost = clock.stop(arguments)?;
    Ok(Report { requests: arguments.total, cost, drain: None, latencies, newest_revision })
}

/// Measures wall-clock time and the CPU time of the servers and of this process.
pub struct Stopwatch {
    start: Instant,
    cpu_seconds: Vec<f64>,
    own_cpu_seconds: f64,
}

impl Stopwatch {
    /// Starts measuring.
    pub fn start(arguments: &Arguments) -> Result<Self> {
        let cpu_seconds = cpu_seconds(&arguments.pids)?;
        let own_cpu_seconds = process::cpu_seconds(std::process::id())?;
        Ok(Self { start: Instant::now(), cpu_seconds, own_cpu_seconds })
    }

    /// Returns the time and CPU used since `start`, and the servers' resident memory.
    pub fn stop(self, arguments: &Arguments) -> Result<Cost> {
        let elapsed = self.start.elapsed();
        let after = cpu_seconds(&arguments.pids)?;
        let mut servers = Vec::new();
        for ((pid, before), after) in arguments.pids.iter().zip(self.cpu_seconds).zip(after) {
            let resident_bytes = process::resident_bytes(*pid)?;
            servers.push(ServerCost {
                cpu_seconds: after - before,
                cpu_seconds_since_start: after,
                resident_bytes,
            });
        }
        let client_cpu_seconds = process::cpu_seconds(std::process::id())? - self.own_cpu_seconds;
        Ok(Cost { elapsed, client_cpu_seconds, servers })
    }
}

async fn connect(arguments: &Arguments) -> Result<Vec<Connection>> {
    let mut connections = Vec::new();
    for endpoint in arguments.endpoints_of_connections() {
        let connection = Connection::open(endpoint).await;
        connections.push(connection.with_context(|| format!("connect to {endpoint}"))?);
    }
    Ok(connections)
}

fn cpu_seconds(pids: &[u32]) -> Result<Vec<f64>> {
    pids.iter().map(|pid| process::cpu_seconds(*pid)).collect()
}

/// Sends the requests numbered `numbers` from all clients concurrently. Returns their latencies and
/// the highest revision in any response.
async fn send(
    arguments: &Arguments,
    connections: &[Connection],
    numbers: std::ops::Range<u64>,
) -> Result<(Latencies, i64)> {
    let next = Arc::new(AtomicU64::new(numbers.start));
    let mut clients = Vec::new();
    for number in 0..arguments.clients.max(1) {
        let connection = connections[number % connections.len()].clone();
        let sender = Sender::new(arguments.workload.clone(), connection)?;
        clients.push(tokio::spawn(client_loop(sender, Arc::clone(&next), numbers.end)));
    }
    let mut latencies = Latencies::default();
    let mut newest_revision = 0;
    for client in clients {
        let (client_latencies, revision) = client.await.context("a client panicked")??;
        latencies.merge(&client_latencies);
        newest_revision = newest_revision.max(revision);
    }
    Ok((latencies, newest_revision))
}

async fn client_loop(
    mut sender: Sender,
    next: Arc<AtomicU64>,
    end: u64,
) -> Result<(Latencies, i64)> {
    let mut latencies = Latencies::default();
    let mut newest_revision = 0;
    loop {
        let number = next.fetch_add(1, Ordering::Relaxed);
        if number >= end {
            return Ok((latencies, newest_revision));
        }
        let start = Instant::now();
        newest_revision = newest_revision.max(sender.send(number).await?);
        latencies.record(start.elapsed());
    }
}

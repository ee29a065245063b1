//! The results of a run, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::Serialize;

use crate::latency::Latencies;

/// The results of a run.
#[derive(Debug)]
pub struct Report {
    /// The number of measured requests, or of events for the watch workload.
    pub requests: u64,
    /// The time and CPU used by all measured requests.
    pub cost: Cost,
    /// For watches: the time from the last put's response to the last event.
    pub drain: Option<Duration>,
    /// What the responses showed.
    pub tally: Tally,
}

/// A summary of the responses of a run.
#[derive(Debug, Default)]
pub struct Tally {
    /// The latency of each request.
    pub latencies: Latencies,
    /// The number of failed requests, in the workloads that tolerate them.
    pub failures: u64,
    /// Figures that only this workload has. Their names include their units.
    pub details: BTreeMap<&'static str, f64>,
    /// The highest revision in any response header.
    newest_revision: i64,
    /// The total size of the response messages.
    response_bytes: u64,
}

impl Tally {
    /// Counts a response of `length` bytes with `revision` in its header.
    pub fn add_response(&mut self, length: usize, revision: i64) {
        self.response_bytes += length as u64;
        self.newest_revision = self.newest_revision.max(revision);
    }
}

/// The time and CPU that a run took.
#[derive(Debug)]
pub struct Cost {
    /// Wall-clock time.
    pub elapsed: Duration,
    /// User and system time of this program. If it approaches `elapsed`, the client is the
    /// bottleneck.
    pub client_cpu_seconds: f64,
    /// One entry per process ID given with `--pids`.
    pub servers: Vec<ServerCost>,
}

/// The resources that a server used during a run.
#[derive(Serialize, Clone, Copy, Debug)]
pub struct ServerCost {
    /// User and system time during the run.
    pub cpu_seconds: f64,
    /// User and system time since the server started.
    pub cpu_seconds_since_start: f64,
    /// Context switches during the run.
    pub context_switches: u64,
    /// Resident memory right after the run.
    pub resident_bytes: u64,
    /// The highest resident memory since the server started.
    pub peak_resident_bytes: u64,
}

/// The JSON form of a [`Report`]. Field names include their units.
#[derive(Serialize, Debug)]
pub struct Figures {
    requests: u64,
    failures: u64,
    seconds: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    drain_seconds: Option<f64>,
    client_cpu_seconds: f64,
    p50_ms: f64,
    p90_ms: f64,
    p99_ms: f64,
    newest_revision: i64,
    response_bytes: u64,
    servers: Vec<ServerCost>,
    #[serde(flatten)]
    details: BTreeMap<&'static str, f64>,
}

impl Report {
    /// Converts the report to its JSON form.
    #[must_use]
    pub fn figures(&self) -> Figures {
        Figures {
            requests: self.requests,
            failures: self.tally.failures,
            seconds: self.cost.elapsed.as_secs_f64(),
            drain_seconds: self.drain.map(|drain| drain.as_secs_f64()),
            client_cpu_seconds: self.cost.client_cpu_seconds,
            p50_ms: self.millis(0.5),
            p90_ms: self.millis(0.9),
            p99_ms: self.millis(0.99),
            newest_revision: self.tally.newest_revision,
            response_bytes: self.tally.response_bytes,
            servers: self.cost.servers.clone(),
            details: self.tally.details.clone(),
        }
    }

    fn millis(&self, share: f64) -> f64 {
        self.tally.latencies.quantile(share).as_secs_f64() * 1000.0
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.cost.elapsed.as_secs_f64();
        write!(
            f,
            "{} requests in {seconds:.2} s: {:.0}/s, p50 {:.2} ms, p90 {:.2} ms, p99 {:.2} ms",
            self.requests,
            self.requests as f64 / seconds,
            self.millis(0.5),
            self.millis(0.9),
            self.millis(0.99),
        )?;
        if self.tally.failures > 0 {
            write!(f, ", {} failed", self.tally.failures)?;
        }
        if let Some(drain) = self.drain {
            write!(f, ", drained in {:.2} s", drain.as_secs_f64())?;
        }
        let per_100k = |cpu_seconds: f64| cpu_seconds * 100_000.0 / self.requests.max(1) as f64;
        write!(f, ", client {:.3} CPU s per 100k", per_100k(self.cost.client_cpu_seconds))?;
        for server in &self.cost.servers {
            let per_100k = per_100k(server.cpu_seconds);
            let mib = server.resident_bytes as f64 / f64::from(1 << 20);
            write!(f, ", server {per_100k:.3} CPU s per 100k, {mib:.0} MiB resident")?;
        }
        for (name, value) in &self.tally.details {
            write!(f, ", {name} {}", (value * 100.0).round() / 100.0)?;
        }
        Ok(())
    }
}

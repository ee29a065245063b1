//! The two servers under comparison, and the load generator.

use anyhow::{Context, Result, ensure};
use harness::{Cluster, ClusterOptions, Folder, Network, Port, Server, ServerOptions};
use serde_json::Value;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::release;

/// One of the two servers under comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// Go etcd.
    Reference,
    /// This project's server.
    Oxetcd,
}

/// Both sides, in the order of the table's columns.
pub const SIDES: [Side; 2] = [Side::Reference, Side::Oxetcd];

/// One value per side.
#[derive(Clone, Debug, Default)]
pub struct Pair<T> {
    pub reference: T,
    pub oxetcd: T,
}

impl<T> Pair<T> {
    /// The value of `side`.
    pub fn side(&mut self, side: Side) -> &mut T {
        match side {
            Side::Reference => &mut self.reference,
            Side::Oxetcd => &mut self.oxetcd,
        }
    }
}

/// The order of the sides in a round. It alternates, because the second server finds the machine in
/// a different state.
pub fn order(round: usize) -> [Side; 2] {
    if round.is_multiple_of(2) { SIDES } else { [Side::Oxetcd, Side::Reference] }
}

/// The paths of both servers and of the load generator.
pub struct Subjects {
    reference: PathBuf,
    oxetcd: PathBuf,
    benchmark: PathBuf,
    /// The version of the reference etcd.
    pub reference_version: String,
}

impl Subjects {
    /// Finds the reference and builds oxetcd in release mode, unless `OXETCD_BIN` names a directory
    /// with the binaries.
    pub fn prepare() -> Result<Self> {
        let reference = harness::reference()?;
        let built = release::binaries(&["etcd", "benchmark"])?;
        Ok(Self {
            reference: reference.program("etcd"),
            oxetcd: built.join("etcd"),
            benchmark: built.join("benchmark"),
            reference_version: reference.version,
        })
    }

    /// Starts a server of `side` with an empty data directory.
    pub fn start(&self, side: Side) -> Result<Subject<'_>> {
        let folder = Folder::new("bench")?;
        let options = ServerOptions {
            program: self.program(side).clone(),
            name: "bench".to_owned(),
            data_dir: folder.path().join("data"),
            log: folder.path().join("log"),
            arguments: vec!["--log-level=warn".to_owned()],
            variables: Vec::new(),
        };
        let ports = [Port::take()?, Port::take()?];
        let server = Server::start(&options, &ports[0], &ports[1])?;
        Ok(Subject { benchmark: &self.benchmark, options, ports, server, _folder: folder })
    }

    /// Starts a three-member cluster of `side`.
    pub fn start_three(&self, side: Side) -> Result<ThreeMembers<'_>> {
        let options = ClusterOptions {
            programs: vec![self.program(side).clone(); 3],
            arguments: vec!["--log-level=warn".to_owned()],
            network: Network::Loopback,
        };
        Ok(ThreeMembers { benchmark: &self.benchmark, cluster: Cluster::started(&options)? })
    }

    fn program(&self, side: Side) -> &PathBuf {
        match side {
            Side::Reference => &self.reference,
            Side::Oxetcd => &self.oxetcd,
        }
    }
}

/// A running server.
pub struct Subject<'a> {
    benchmark: &'a PathBuf,
    options: ServerOptions,
    ports: [Port; 2],
    server: Server,
    _folder: Folder,
}

/// The concurrency and request count of a workload.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    pub clients: usize,
    pub connections: usize,
    pub requests: u64,
    pub warm_up: u64,
}

impl Load {
    /// A load that is preceded by a warm-up of a tenth of its requests.
    pub const fn new(clients: usize, connections: usize, requests: u64) -> Self {
        Self { clients, connections, requests, warm_up: requests / 10 }
    }

    /// The same load without a warm-up.
    pub const fn cold(self) -> Self {
        Self { warm_up: 0, ..self }
    }
}

/// The results of one workload.
#[derive(Clone, Copy, Default, Debug)]
pub struct Figures {
    pub per_second: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub cpu_s_per_100k: f64,
    pub resident_mib: f64,
    /// The server's CPU time since it started.
    pub cpu_s: f64,
    pub newest_revision: i64,
}

impl Subject<'_> {
    /// Runs a workload of the `benchmark` program against the server. CPU time is reported per
    /// request, or per event for watches.
    ///
    /// # Errors
    /// If a request fails. The error includes the tail of the server's log.
    pub fn load(&self, load: Load, workload: &[&str]) -> Result<Figures> {
        let servers = [(self.server.endpoint(), self.server.pid())];
        benchmark(self.benchmark, &servers, load, workload).with_context(|| {
            format!("the server's log ends with\n{}", log_tail(&self.server.log()))
        })
    }

    /// Stops the server gracefully and restarts it on the same data. Returns the seconds from
    /// process start until it serves requests.
    pub fn restart(self) -> Result<(Self, f64)> {
        let Self { server, .. } = self;
        server.terminate()?;
        let start = std::time::Instant::now();
        let server = Server::start(&self.options, &self.ports[0], &self.ports[1])?;
        Ok((Self { server, ..self }, start.elapsed().as_secs_f64()))
    }
}

/// A running three-member cluster.
pub struct ThreeMembers<'a> {
    benchmark: &'a PathBuf,
    cluster: Cluster,
}

impl ThreeMembers<'_> {
    /// As [`Subject::load`], with connections spread over all members. CPU time is the sum of the
    /// three members, and memory is the maximum.
    pub fn load(&self, load: Load, workload: &[&str]) -> Result<Figures> {
        let members = self.cluster.members().iter();
        let servers = members.map(|member| Ok((member.endpoint(), member.server()?.pid())));
        let servers = servers.collect::<Result<Vec<_>>>()?;
        benchmark(self.benchmark, &servers, load, workload)
    }
}

/// Runs the `benchmark` program against `servers`, each given as address and process ID.
fn benchmark(
    program: &PathBuf,
    servers: &[(String, u32)],
    load: Load,
    workload: &[&str],
) -> Result<Figures> {
    let list =
        |part: fn(&(String, u32)) -> String| servers.iter().map(part).collect::<Vec<_>>().join(",");
    let output = Command::new(program)
        .arg(format!("--endpoints={}", list(|(endpoint, _)| endpoint.clone())))
        .arg(format!("--pids={}", list(|(_, pid)| pid.to_string())))
        .arg(format!("--clients={}", load.clients))
        .arg(format!("--conns={}", load.connections))
        .arg(format!("--total={}", load.requests))
        .arg(format!("--warm-up={}", load.warm_up))
        .arg("--format=json")
        .args(workload)
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .context("run benchmark")?;
    ensure!(output.status.success(), "benchmark of {workload:?} failed");
    let results: Value =
        serde_json::from_slice(&output.stdout).context("parse the benchmark output")?;
    figures(&results).context("the benchmark output lacks a field")
}

/// The last lines of a log.
fn log_tail(log: &str) -> String {
    const LINES: usize = 20;
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(LINES)..].join("\n")
}

fn figures(results: &Value) -> Option<Figures> {
    let servers = results["servers"].as_array()?;
    let figures = |name: &str| -> Option<Vec<f64>> {
        servers.iter().map(|server| server[name].as_f64()).collect()
    };
    let sum = |name: &str| Some(figures(name)?.iter().sum::<f64>());
    let largest = figures("resident_bytes")?.into_iter().fold(0.0, f64::max);
    let requests = results["requests"].as_f64()?;
    Some(Figures {
        per_second: requests / results["seconds"].as_f64()?,
        p50_ms: results["p50_ms"].as_f64()?,
        p99_ms: results["p99_ms"].as_f64()?,
        cpu_s_per_100k: sum("cpu_seconds")? * 100_000.0 / requests,
        resident_mib: largest / f64::from(1 << 20),
        cpu_s: sum("cpu_seconds_since_start")?,
        newest_revision: results["newest_revision"].as_i64()?,
    })
}

/// The median. For an even count, the lower of the two middle values; NaN if there are none.
pub fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures.get(figures.len().saturating_sub(1) / 2).copied().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_is_the_lower_middle_value() {
        assert_eq!(median(vec![3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(vec![4.0, 1.0, 2.0, 3.0]), 2.0);
        assert!(median(Vec::new()).is_nan());
    }
}

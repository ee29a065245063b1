//! The servers under comparison, and the load generator.

use anyhow::{Context, Result, bail, ensure};
use harness::{Cluster, ClusterOptions, Network, Port};
use serde_json::Value;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use super::results::{LATEST_VERSION, Samples, Side, shown};
use crate::dist::files::output_of;
use crate::{process, release};

/// The size of the benchmarks.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    /// Divides the numbers of requests and keys.
    pub divisor: u64,
    /// The number of runs from which a median is taken.
    pub rounds: usize,
}

impl Scale {
    /// The scaled value of a full-size `count`.
    pub fn of(self, count: u64) -> u64 {
        count / self.divisor
    }
}

/// What a measurement of one side needs.
pub struct Run<'a> {
    pub subjects: &'a Subjects,
    pub side: Side,
    pub scale: Scale,
    pub samples: &'a mut Samples,
}

impl Run<'_> {
    /// Adds a sample, and shows it in the progress display.
    pub fn record(&mut self, name: &str, value: f64) {
        eprintln!("    {name}: {}", shown(value));
        self.samples.add(name, self.side, value);
    }
}

/// The paths of the servers and of the load generator.
pub struct Subjects {
    reference: PathBuf,
    /// The reference's `etcdctl`.
    pub etcdctl: PathBuf,
    oxetcd: PathBuf,
    latest: Option<PathBuf>,
    before: Option<PathBuf>,
    benchmark: PathBuf,
    /// The version of the reference etcd.
    pub reference_version: String,
}

impl Subjects {
    /// Finds the reference and builds oxetcd with the `dist` profile, unless `OXETCD_BIN` names a
    /// directory with the binaries.
    pub fn prepare() -> Result<Self> {
        Self::with_binaries(&release::binaries(&["etcd", "etcdctl", "benchmark"])?)
    }

    /// Finds the reference, and takes oxetcd and the load generator from the directory `built`.
    pub fn with_binaries(built: &Path) -> Result<Self> {
        let reference = harness::reference()?;
        let [oxetcd, benchmark] = ["etcd", "benchmark"].map(|name| built.join(name));
        for program in [&oxetcd, &benchmark] {
            ensure!(program.is_file(), "{} does not exist", program.display());
        }
        let reference_version = reference.version.clone();
        let [reference, etcdctl] = ["etcd", "etcdctl"].map(|name| reference.program(name));
        Ok(Self {
            reference,
            etcdctl,
            oxetcd,
            latest: None,
            before: None,
            benchmark,
            reference_version,
        })
    }

    /// Adds the server of [`Side::Latest`].
    pub fn add_latest(&mut self, program: &Path) -> Result<()> {
        let name = format!("--latest-go {}", program.display());
        let program = program.canonicalize().context(name.clone())?;
        let version = version_of(&program)?;
        let has_version = version.starts_with(&format!("etcd Version: {LATEST_VERSION}\n"));
        ensure!(
            has_version && !version.contains("oxetcd"),
            "{name} is not {}:\n{version}",
            Side::Latest
        );
        self.latest = Some(program);
        Ok(())
    }

    /// Adds the server of [`Side::Before`].
    pub fn add_before(&mut self, folder: &Path) -> Result<()> {
        let program = folder.join("etcd");
        let found = program.canonicalize();
        self.before = Some(found.with_context(|| format!("find {}", program.display()))?);
        Ok(())
    }

    /// Starts one member of `side` with an empty data directory.
    pub fn start(&self, side: Side) -> Result<Subject> {
        self.stopped(side, 1)?.started()
    }

    /// Starts a three-member cluster of `side`.
    pub fn start_three(&self, side: Side) -> Result<Subject> {
        self.stopped(side, 3)?.started()
    }

    /// Starts one member of `side` that requires client certificates.
    ///
    /// HTTP gets a port of its own, because Go otherwise serves gRPC through the slower `net/http`.
    pub fn start_with_tls(&self, side: Side) -> Result<Subject> {
        let mut subject = self.stopped(side, 1)?;
        let pki = subject.cluster.folder().to_owned();
        write_certificates(&pki)?;
        let file = |flag: &str, file: &str| format!("--{flag}={}", pki.join(file).display());
        let (http, metrics) = (Port::take()?, Port::take()?);
        let member = subject.cluster.member(0);
        let endpoint = member.endpoint();
        member.options.arguments.extend([
            format!("--listen-client-urls=https://{endpoint}"),
            format!("--advertise-client-urls=https://{endpoint}"),
            format!("--listen-client-http-urls=https://127.0.0.1:{}", http.number()),
            format!("--listen-metrics-urls={}", metrics.url()),
            "--client-cert-auth".to_owned(),
            file("trusted-ca-file", "ca.crt"),
            file("cert-file", "server.crt"),
            file("key-file", "server.key"),
        ]);
        subject.client_flags =
            vec![file("cacert", "ca.crt"), file("cert", "client.crt"), file("key", "client.key")];
        subject.ports.extend([http, metrics]);
        subject.started()
    }

    /// The position of the member that leads `subject`.
    pub fn leader(&self, subject: &Subject) -> Result<usize> {
        for position in 0..subject.cluster.members().len() {
            let status = self.status(subject, position)?;
            if status["leader"] == status["header"]["member_id"] {
                return Ok(position);
            }
        }
        bail!("no member is the leader")
    }

    /// The raft term of the member at `position`.
    pub fn term(&self, subject: &Subject, position: usize) -> Result<u64> {
        self.status(subject, position)?["raftTerm"].as_u64().context("the status has no term")
    }

    /// Makes the member at `position` the leader.
    pub fn move_leader(&self, subject: &Subject, position: usize) -> Result<()> {
        let id = self.status(subject, position)?["header"]["member_id"].as_u64();
        let id = format!("{:x}", id.context("the status has no member ID")?);
        self.control(subject, self.leader(subject)?, &["move-leader", &id]).map(drop)
    }

    fn status(&self, subject: &Subject, position: usize) -> Result<Value> {
        let output =
            self.control(subject, position, &["endpoint", "status", "--write-out=json"])?;
        let members: Value = serde_json::from_slice(&output).context("parse a member's status")?;
        Ok(members[0]["Status"].clone())
    }

    /// The output of `etcdctl` for the member at `position`.
    fn control(&self, subject: &Subject, position: usize, arguments: &[&str]) -> Result<Vec<u8>> {
        let mut command = Command::new(&self.etcdctl);
        command.args(["--endpoints", &subject.cluster.endpoints()[position]]).args(arguments);
        let output = command.stderr(Stdio::inherit()).output().context("run etcdctl")?;
        ensure!(output.status.success(), "etcdctl {} failed", arguments.join(" "));
        Ok(output.stdout)
    }

    /// The server of `side`.
    pub fn program(&self, side: Side) -> &Path {
        match side {
            Side::Reference => &self.reference,
            Side::Oxetcd => &self.oxetcd,
            Side::Before => self.before.as_ref().expect("only --before plans this side"),
            Side::Latest => self.latest.as_ref().expect("only --latest-go plans this side"),
        }
    }

    /// Starts a cluster of any server `program`, with the additional `flags`.
    pub fn start_program(&self, program: &Path, members: usize, flags: &[&str]) -> Result<Subject> {
        self.cluster_of(program, members, flags, Network::Loopback)?.started()
    }

    fn stopped(&self, side: Side, members: usize) -> Result<Subject> {
        self.cluster_of(self.program(side), members, &[], Network::Loopback)
    }

    /// A cluster that is not started yet.
    pub fn cluster_of(
        &self,
        program: &Path,
        members: usize,
        flags: &[&str],
        network: Network,
    ) -> Result<Subject> {
        let cluster = Cluster::new(&ClusterOptions {
            programs: vec![program.to_owned(); members],
            arguments: flags.iter().map(ToString::to_string).collect(),
            network,
        })?;
        let benchmark = self.benchmark.clone();
        Ok(Subject { benchmark, cluster, client_flags: Vec::new(), ports: Vec::new() })
    }
}

/// The output of a server's `--version`. Only oxetcd's has the word `oxetcd`.
fn version_of(program: &Path) -> Result<String> {
    output_of(Command::new(program).arg("--version").env_remove("OXETCD_PLAIN_VERSION"))
}

/// Writes a CA and two P-256 certificates. With `harness::pki`, every command would wait for aws-lc
/// to compile.
pub fn write_certificates(folder: &Path) -> Result<()> {
    const REQUEST: &str = "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256";
    const LEAF: &str = "-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \
                        -addext subjectAltName=DNS:localhost,IP:127.0.0.1";
    for (name, issuer) in [("ca", ""), ("server", LEAF), ("client", LEAF)] {
        let arguments =
            format!("{REQUEST} -subj /CN={name} -keyout {name}.key -out {name}.crt {issuer}");
        let mut openssl = Command::new("openssl");
        openssl.args(arguments.split_whitespace()).current_dir(folder);
        process::succeed(openssl)?;
    }
    Ok(())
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

/// A running member or cluster.
pub struct Subject {
    benchmark: PathBuf,
    pub cluster: Cluster,
    /// The TLS flags of the load generator and of `etcdctl`.
    pub client_flags: Vec<String>,
    /// Keeps the ports of additional listeners reserved.
    ports: Vec<Port>,
}

impl Subject {
    fn started(mut self) -> Result<Self> {
        self.cluster.start()?;
        Ok(self)
    }

    /// The `benchmark` program as a client of the member at `position`, without a workload.
    pub fn client_of(&self, position: usize) -> Command {
        self.client(&self.cluster.members()[position].endpoint())
    }

    /// The `benchmark` program as a client of the comma-separated `endpoints`.
    pub fn client(&self, endpoints: &str) -> Command {
        let mut command = Command::new(&self.benchmark);
        command.arg(format!("--endpoints={endpoints}")).args(&self.client_flags);
        command.stdin(Stdio::null()).stderr(Stdio::inherit());
        command
    }

    /// Runs the `benchmark` program with the space-separated arguments `workload`. Connections are
    /// spread over all members.
    ///
    /// # Errors
    /// If a request fails. The error includes the tail of the first member's log.
    pub fn load(&self, load: Load, workload: &str) -> Result<Figures> {
        self.load_at(&self.cluster.endpoints().join(","), load, workload)
    }

    /// Like [`load`](Self::load), with connections to the comma-separated `endpoints`.
    pub fn load_at(&self, endpoints: &str, load: Load, workload: &str) -> Result<Figures> {
        let members = self.cluster.members();
        let pids = members.iter().map(|member| Ok(member.server()?.pid().to_string()));
        let output = self
            .client(endpoints)
            .arg(format!("--pids={}", pids.collect::<Result<Vec<_>>>()?.join(",")))
            .arg(format!("--clients={}", load.clients))
            .arg(format!("--conns={}", load.connections))
            .arg(format!("--total={}", load.requests))
            .arg(format!("--warm-up={}", load.warm_up))
            .arg("--format=json")
            .args(workload.split(' '))
            .output()
            .context("run benchmark")?;
        ensure!(
            output.status.success(),
            "benchmark {workload} failed; the server's log ends with\n{}",
            log_tail(&members[0].server()?.log())
        );
        // `probe` prints a line for each put before its results.
        let last = output.stdout.trim_ascii_end().rsplit(|byte| *byte == b'\n').next();
        let results: Value = serde_json::from_slice(last.unwrap_or_default())
            .context("parse the benchmark output")?;
        figures(&results).context("the benchmark output lacks a field")
    }

    /// The CPU time since the start and the memory, read with a minimal request.
    pub fn usage(&self) -> Result<Figures> {
        self.load(Load::new(1, 1, 1), "range 0")
    }

    /// Stops a single member gracefully and restarts it on the same data. Returns the seconds from
    /// process start until it is ready, which includes a linearizable read.
    pub fn restart(&mut self) -> Result<f64> {
        let member = self.cluster.member(0);
        member.terminate()?;
        let start = Instant::now();
        member.start()?;
        Ok(start.elapsed().as_secs_f64())
    }
}

/// The last lines of a log.
pub fn log_tail(log: &str) -> String {
    const LINES: usize = 20;
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(LINES)..].join("\n")
}

/// The results of one workload, per request or, for watches, per event. CPU time is the sum of the
/// members, and memory is the maximum.
#[derive(Clone, Copy, Debug)]
pub struct Figures {
    pub seconds: f64,
    pub per_second: f64,
    /// The number of failed requests, which only `flood` and `probe` tolerate.
    pub failures: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    /// The highest latency, which only `slow-watchers` reports.
    pub longest_ms: f64,
    pub cpu_s_per_100k: f64,
    pub generator_cpu_s_per_100k: f64,
    /// The context switches of all members.
    pub switches: f64,
    pub resident_mib: f64,
    /// The highest resident memory since the server started.
    pub peak_resident_mib: f64,
    /// The CPU time since the server started.
    pub cpu_s: f64,
    pub newest_revision: i64,
    bytes_per_response: f64,
}

impl Figures {
    /// The servers' CPU time per request, in microseconds.
    pub fn cpu_micros(&self) -> f64 {
        self.cpu_s_per_100k * 10.0
    }

    /// Fails unless the responses had at least `bytes` on average: a short read would look cheap.
    pub fn ensure_responses_of(&self, bytes: u64) -> Result<()> {
        let actual = self.bytes_per_response;
        ensure!(actual >= bytes as f64, "responses had {actual:.0} bytes, expected {bytes}");
        Ok(())
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { per_second, p50_ms, p99_ms, resident_mib, .. } = self;
        let [server, generator] = [self.cpu_s_per_100k, self.generator_cpu_s_per_100k].map(shown);
        write!(
            f,
            "{server} CPU s per 100k (generator {generator}), {per_second:.0}/s, \
             p50 {p50_ms:.2} ms, p99 {p99_ms:.2} ms, {resident_mib:.0} MiB"
        )
    }
}

fn figures(results: &Value) -> Option<Figures> {
    let servers = results["servers"].as_array()?;
    let figures = |name: &str| -> Option<Vec<f64>> {
        servers.iter().map(|server| server[name].as_f64()).collect()
    };
    let sum = |name: &str| Some(figures(name)?.iter().sum::<f64>());
    let mib =
        |name: &str| Some(figures(name)?.into_iter().fold(0.0, f64::max) / f64::from(1 << 20));
    let (requests, seconds) = (results["requests"].as_f64()?, results["seconds"].as_f64()?);
    Some(Figures {
        seconds,
        per_second: requests / seconds,
        failures: results["failures"].as_f64().unwrap_or(0.0),
        p50_ms: results["p50_ms"].as_f64()?,
        p99_ms: results["p99_ms"].as_f64()?,
        longest_ms: results["longest_ms"].as_f64().unwrap_or(f64::NAN),
        cpu_s_per_100k: sum("cpu_seconds")? * 100_000.0 / requests,
        generator_cpu_s_per_100k: results["client_cpu_seconds"].as_f64()? * 100_000.0 / requests,
        // An older generator does not count them.
        switches: sum("context_switches").unwrap_or(f64::NAN) / requests,
        resident_mib: mib("resident_bytes")?,
        peak_resident_mib: mib("peak_resident_bytes")?,
        cpu_s: sum("cpu_seconds_since_start")?,
        newest_revision: results["newest_revision"].as_i64()?,
        bytes_per_response: results["response_bytes"].as_f64()? / requests,
    })
}

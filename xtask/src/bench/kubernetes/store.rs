//! A cluster that holds the objects, and the programs that load and maintain it.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Lines};
use std::path::{Path, PathBuf};
use std::process::{ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Background, Member};
use serde_json::Value;

use super::options::joined;
use crate::bench::subject::{Subject, Subjects, log_tail};
use crate::process;

/// A quota of 64 GiB.
const FLAGS: [&str; 1] = ["--quota-backend-bytes=68719476736"];
const FILL_CLIENTS: &str = "--clients=32";
/// The longest wait for a member's revision. A member that is starting may not respond.
const READ_MAX: Duration = Duration::from_secs(5);
const MEMORY_INTERVAL: Duration = Duration::from_millis(50);

/// The JSON output of the load generator.
pub struct Report(Value);

impl Report {
    /// The figure `name`; NaN if it is missing.
    pub fn get(&self, name: &str) -> f64 {
        self.0[name].as_f64().unwrap_or(f64::NAN)
    }

    pub fn per_second(&self) -> f64 {
        self.get("requests") / self.get("seconds")
    }

    /// The CPU time of all members per request, in microseconds.
    pub fn cpu_micros(&self) -> f64 {
        self.per_request("cpu_seconds") * 1e6
    }

    /// The sum of the members' figures `name`, per request.
    pub fn per_request(&self, name: &str) -> f64 {
        let servers = self.0["servers"].as_array().into_iter().flatten();
        servers.filter_map(|server| server[name].as_f64()).sum::<f64>() / self.get("requests")
    }
}

/// A running load generator. It is killed on drop.
pub struct Generator {
    process: Background,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Generator {
    pub fn start(mut command: Command) -> Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().context("run benchmark")?;
        let lines = BufReader::new(child.stdout.take().context("the output is piped")?).lines();
        Ok(Self { process: Background(child), lines })
    }

    /// Waits until updates that have no set length have started.
    pub fn started(mut self) -> Result<Self> {
        ensure!(self.line()? == "started", "the updates did not start");
        Ok(self)
    }

    fn line(&mut self) -> Result<String> {
        Ok(self.lines.next().context("the load generator failed")??)
    }

    /// Stops updates that have no set length, and waits for the report.
    pub fn finish(mut self) -> Result<Report> {
        drop(self.process.0.stdin.take());
        serde_json::from_str(&self.line()?).map(Report).context("parse the benchmark output")
    }
}

pub struct Store {
    pub subject: Subject,
    /// The number of members that clients connect to.
    voters: usize,
    /// The program that requests maintenance.
    pub etcdctl: PathBuf,
    /// The load generator's flags that describe the objects.
    objects: [String; 3],
}

impl Store {
    /// Starts `voters` members of `program`, and fills them with `objects` of the sizes `values`.
    pub fn filled(
        subjects: &Subjects,
        program: &Path,
        voters: usize,
        objects: u64,
        values: &[u64],
    ) -> Result<(Self, Report)> {
        let subject = subjects.start_program(program, voters, &FLAGS)?;
        let objects = [
            format!("--objects={objects}"),
            format!("--val-size={}", joined(values)),
            format!("--revisions={}", subject.cluster.folder().join("revisions").display()),
        ];
        let store = Self { subject, voters, etcdctl: subjects.etcdctl.clone(), objects };
        let report = store.fill(&[])?;
        Ok((store, report))
    }

    /// Writes `count` random objects again, without a watcher.
    pub fn overwrite(&self, count: u64) -> Result<()> {
        self.fill(&[format!("--overwrite={count}")]).map(drop)
    }

    fn fill(&self, flags: &[String]) -> Result<Report> {
        let mut fill = self.generator("kubernetes-fill")?;
        fill.args(&self.objects).arg(FILL_CLIENTS).args(flags);
        Generator::start(fill)?.finish().with_context(|| self.log())
    }

    /// The first member.
    pub fn member(&self) -> &Member {
        &self.subject.cluster.members()[0]
    }

    /// The tail of the first member's log, for an error message.
    pub fn log(&self) -> String {
        let log = fs::read_to_string(&self.member().options.log).unwrap_or_default();
        format!("the server's log ends with\n{}\n", log_tail(&log))
    }

    /// The first member's database.
    pub fn database(&self) -> PathBuf {
        self.member().options.data_dir.join("member/snap/db")
    }

    pub fn database_bytes(&self) -> Result<f64> {
        Ok(fs::metadata(self.database()).context("find the database")?.len() as f64)
    }

    /// The load generator with one connection to each voter.
    fn generator(&self, workload: &str) -> Result<Command> {
        let voters = &self.subject.cluster.members()[..self.voters];
        let endpoints: Vec<String> = voters.iter().map(Member::endpoint).collect();
        let mut command = self.subject.client(&endpoints.join(","));
        command.args([workload, "--format=json", &format!("--conns={}", self.voters)]);
        for voter in voters {
            command.arg(format!("--pids={}", voter.server()?.pid()));
        }
        Ok(command)
    }

    /// Starts updates at `rate`, which run for `seconds` or else until they are finished.
    pub fn updates(&self, rate: u32, seconds: Option<f64>) -> Result<Generator> {
        let mut command = self.generator("kubernetes-updates")?;
        command.args(&self.objects).arg(format!("--rate={rate}"));
        command.arg(seconds.map_or("--until-eof".to_owned(), |it| format!("--seconds={it}")));
        let generator = Generator::start(command)?;
        if seconds.is_none() { generator.started() } else { Ok(generator) }
    }

    /// Lists the objects in pages of `limit`, until the end or for `period`.
    pub fn list(&self, limit: u32, period: Duration) -> Result<Report> {
        let mut command = self.generator("kubernetes-list")?;
        command.args([format!("--limit={limit}"), format!("--seconds={}", period.as_secs_f64())]);
        Generator::start(command)?.finish()
    }

    /// The revision that the member at `position` has applied.
    pub fn revision(&self, position: usize) -> Result<i64> {
        let mut command = self.subject.client_of(position);
        command.args(["--total=1", "--format=json", "range", "none", "--consistency=s"]);
        let output = output_within(command, READ_MAX)?.context("the member does not respond")?;
        serde_json::from_str::<Value>(&output)?["newest_revision"].as_i64().context("no revision")
    }

    /// Runs `etcdctl` against the first member. Returns its output, or `None` at `limit`.
    pub fn etcdctl(&self, arguments: &[&str], limit: Duration) -> Result<Option<String>> {
        self.control(&self.etcdctl, arguments, limit)
    }

    /// Like [`etcdctl`](Self::etcdctl), with another build of that program.
    pub fn control(
        &self,
        etcdctl: &Path,
        arguments: &[&str],
        limit: Duration,
    ) -> Result<Option<String>> {
        let mut command = Command::new(etcdctl);
        command.arg(format!("--endpoints={}", self.member().endpoint()));
        command.args(["--dial-timeout=1m", "--command-timeout=24h", "--keepalive-timeout=24h"]);
        command.args(arguments);
        output_within(command, limit).with_context(|| format!("etcdctl {}", arguments.join(" ")))
    }
}

/// The output of a command that succeeds; `None` if it was killed at `limit`.
pub fn output_within(command: Command, limit: Duration) -> Result<Option<String>> {
    let mut lines = Vec::new();
    let (status, _) =
        process::lines_within(command, limit, || false, |line| lines.push(line.to_owned()))?;
    ensure!(status.is_none_or(|status| status.success()), "{}", lines.join("\n"));
    Ok(status.map(|_| lines.join("\n")))
}

/// Removes a directory tree and syncs the removal, which would otherwise delay the next row's syncs.
pub fn remove(folder: &Path) -> Result<()> {
    let parent = folder.parent().context("the folder has no parent")?;
    let removed = fs::remove_dir_all(folder).and_then(|()| File::open(parent)?.sync_all());
    removed.with_context(|| format!("remove {}", folder.display()))
}

/// Runs `work`, and also returns the highest anonymous memory of the process `pid` meanwhile, in MiB.
pub fn with_peak_memory<T>(pid: u32, work: impl FnOnce() -> T) -> (T, f64) {
    let sample = move || {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
        Some(line.split_whitespace().next()?.parse::<f64>().ok()? / 1024.0)
    };
    let (working, finished) = mpsc::sync_channel::<()>(0);
    let sampler = std::thread::spawn(move || {
        let mut peak = f64::NAN;
        loop {
            let is_last = finished.recv_timeout(MEMORY_INTERVAL) != Err(RecvTimeoutError::Timeout);
            peak = peak.max(sample().unwrap_or(f64::NAN));
            if is_last {
                return peak;
            }
        }
    });
    let result = work();
    drop(working);
    (result, sampler.join().unwrap_or(f64::NAN))
}

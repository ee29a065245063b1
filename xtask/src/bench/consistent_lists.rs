//! How long a real kube-apiserver's consistent lists wait for its watch cache, and what it costs
//! while idle. Needs `curl`, `openssl` and `micromamba`.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::{Background, Port, poll};
use serde_json::Value;

use super::results::{Side, median};
use super::subject::{Run, Subject, log_tail, write_certificates};

/// How the API server is connected to the three members.
#[derive(Clone, Copy, Debug)]
pub struct Layout {
    pub row: &'static str,
    /// The number of members in `--etcd-servers`.
    endpoints: usize,
}

/// As kubeadm sets up a control plane.
pub const ONE_ENDPOINT: Layout = Layout { row: "apiserver-1", endpoints: 1 };
pub const ALL_ENDPOINTS: Layout = Layout { row: "apiserver-3", endpoints: 3 };

const PACKAGE: &str = "kubernetes-server=1.34";
const TOKEN: &str = "benchmark";
const NAMESPACE: &str = "/api/v1/namespaces/default";
const LISTS: u64 = 50;
/// The API server requests progress at most every 100 ms, so a list after a longer pause need not wait.
const PAUSE: Duration = Duration::from_millis(150);
const SPACED_LISTS: u64 = 11;
/// The time without requests over which CPU time is measured.
const IDLE_MS: u64 = 5000;

/// An API server on three members.
pub struct ControlPlane {
    server: ApiServer,
    subject: Subject,
}

impl ControlPlane {
    pub fn start(run: &Run, layout: Layout) -> Result<Self> {
        // Go 3.5 has only the experimental name, and Go 3.7 only the other.
        let prefix = if run.side == Side::Reference { "experimental-" } else { "" };
        // kubeadm sets this interval.
        let flag = format!("--{prefix}watch-progress-notify-interval=5s");
        let subject = run.subjects.start_program(run.subjects.program(run.side), 3, &[&flag])?;
        // Most API servers of a control plane use a follower.
        run.subjects.move_leader(&subject, 2)?;
        let server = ApiServer::start(&subject, layout.endpoints)?;
        Ok(Self { server, subject })
    }

    pub fn measure(&self, run: &mut Run, row: &str) -> Result<()> {
        let Self { server, subject } = self;
        let lists = run.scale.of(LISTS);
        server.write_and_list(lists.div_ceil(10))?;

        let [seconds_before, waits_before] = server.cache_waits()?;
        let times = server.write_and_list(lists)?;
        let [seconds, waits] = server.cache_waits()?;
        ensure!(waits - waits_before >= lists as f64, "lists bypassed the watch cache");
        run.record(&format!("{row}.wait"), (seconds - seconds_before) * 1000.0 / lists as f64);
        run.record(&format!("{row}.p50"), median(times));

        let mut spaced = Vec::new();
        for _ in 0..run.scale.of(SPACED_LISTS) {
            std::thread::sleep(PAUSE);
            spaced.extend(server.write_and_list(1)?);
        }
        run.record(&format!("{row}.spaced"), median(spaced));

        let cpu_seconds = || anyhow::Ok([subject.usage()?.cpu_s, server.cpu_seconds()?]);
        let (before, start) = (cpu_seconds()?, Instant::now());
        std::thread::sleep(Duration::from_millis(run.scale.of(IDLE_MS)));
        let (after, idle) = (cpu_seconds()?, start.elapsed().as_secs_f64());
        for (at, name) in ["members-cpu", "apiserver-cpu"].into_iter().enumerate() {
            run.record(&format!("{row}.{name}"), (after[at] - before[at]) * 1000.0 / idle);
        }
        Ok(())
    }
}

/// A kube-apiserver on loopback.
struct ApiServer {
    process: Background,
    port: Port,
    /// Has the certificates.
    folder: PathBuf,
}

impl ApiServer {
    fn start(subject: &Subject, endpoints: usize) -> Result<Self> {
        let prefix = harness::target_folder().join("third-party").join(PACKAGE.replace('=', "-"));
        let program = prefix.join("bin/kube-apiserver");
        if !program.is_file() {
            harness::conda_package(PACKAGE, &prefix)?;
        }
        let (folder, port) = (subject.cluster.folder().to_owned(), Port::take()?);
        write_certificates(&folder)?;
        fs::write(folder.join("tokens.csv"), format!("{TOKEN},admin,admin,system:masters\n"))?;
        let (members, log) = (subject.cluster.endpoints(), folder.join("apiserver.log"));
        let process = Command::new(program)
            .current_dir(&folder)
            .arg(format!("--etcd-servers=http://{}", members[..endpoints].join(",http://")))
            .arg(format!("--secure-port={}", port.number()))
            .args(["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1"])
            .args(["--tls-cert-file=server.crt", "--tls-private-key-file=server.key"])
            .args(["--token-auth-file=tokens.csv", "--endpoint-reconciler-type=none"])
            .args(["--service-account-issuer=benchmark", "--service-account-key-file=client.crt"])
            .arg("--service-account-signing-key-file=client.key")
            .arg("--service-cluster-ip-range=10.96.0.0/12")
            .stderr(File::create(&log)?)
            .spawn()
            .context("start kube-apiserver")?;
        let server = Self { process: Background(process), port, folder };
        let checks = [("/readyz", &[][..]), (NAMESPACE, &[])];
        poll::within(3 * poll::DEADLINE, "kube-apiserver is ready", || server.send(&checks))
            .with_context(|| log_tail(&fs::read_to_string(&log).unwrap_or_default()))?;
        Ok(server)
    }

    /// Sends requests, each a path with arguments for `curl`, one after another on one connection.
    fn send(&self, requests: &[(&str, &[&str])]) -> Result<String> {
        let mut curl = Command::new("curl");
        curl.current_dir(&self.folder).args(["--disable", "--no-progress-meter", "--fail-early"]);
        for (at, (path, arguments)) in requests.iter().enumerate() {
            curl.args((at > 0).then_some("--next")).args(*arguments);
            curl.args(["--fail", "--max-time", "60", "--noproxy", "127.0.0.1"]);
            curl.args(["--cacert", "ca.crt", "--oauth2-bearer", TOKEN]);
            curl.arg(format!("https://127.0.0.1:{}{path}", self.port.number()));
        }
        let output = curl.output().context("run curl")?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Creates a secret and lists the config maps, `count` times. Returns each list's milliseconds.
    fn write_and_list(&self, count: u64) -> Result<Vec<f64>> {
        let [secrets, maps] = ["secrets", "configmaps"].map(|name| format!("{NAMESPACE}/{name}"));
        let secret = r#"{"metadata": {"generateName": "unrelated-"}}"#;
        let write = ["--header", "Content-Type: application/json", "--data", secret];
        let pair = [(&*secrets, &write[..]), (&*maps, &["--write-out", "%{time_total}\n"])];
        list_times(&self.send(&pair.repeat(count as usize))?)
    }

    /// The total seconds and the number of the waits for the cache of config maps.
    fn cache_waits(&self) -> Result<[f64; 2]> {
        let metrics = self.send(&[("/metrics", &[])])?;
        let metric = |suffix| {
            let name = format!("apiserver_watch_cache_read_wait_seconds_{suffix}");
            let line =
                metrics.lines().find(|it| it.starts_with(&name) && it.contains("configmaps"));
            let value = line.and_then(|line| line.rsplit(' ').next()?.parse().ok());
            value.with_context(|| format!("no metric {name}"))
        };
        Ok([metric("sum")?, metric("count")?])
    }

    /// The sum over its threads, which Go's runtime keeps.
    fn cpu_seconds(&self) -> Result<f64> {
        let mut nanos = 0.0;
        for thread in fs::read_dir(format!("/proc/{}/task", self.process.0.id()))? {
            let counters = fs::read_to_string(thread?.path().join("schedstat"))?;
            nanos += counters.split(' ').next().unwrap_or_default().parse::<f64>()?;
        }
        Ok(nanos / 1e9)
    }
}

/// The milliseconds of the lists in a sequence of written objects, lists and their seconds. Fails if
/// a list is older than the write before it.
fn list_times(output: &str) -> Result<Vec<f64>> {
    let values = serde_json::Deserializer::from_str(output).into_iter();
    let values = values.collect::<Result<Vec<Value>, _>>().context("parse the responses")?;
    let version = |object: &Value| -> Result<u64> {
        Ok(object["metadata"]["resourceVersion"]
            .as_str()
            .context("no resource version")?
            .parse()?)
    };
    let times = values.as_chunks().0.iter().map(|[written, list, seconds]| {
        let (written, listed) = (version(written)?, version(list)?);
        ensure!(listed >= written, "a list at revision {listed} followed a write at {written}");
        Ok(seconds.as_f64().context("a list has no time")? * 1000.0)
    });
    times.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_that_is_older_than_its_write_fails_the_row() {
        let object = |version| format!(r#"{{"metadata": {{"resourceVersion": "{version}"}}}}"#);
        let times = |listed| list_times(&format!("{}{}0.25\n", object(10), object(listed)));
        assert_eq!(times(10).unwrap(), [250.0]);
        assert!(times(9).is_err());
    }
}

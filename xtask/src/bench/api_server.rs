//! A real kube-apiserver on three members. Needs `curl`, `openssl` and `micromamba`.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Background, Port, poll};

use super::results::Side;
use super::subject::{Run, Subject, log_tail, write_certificates};

const PACKAGE: &str = "kubernetes-server=1.34";
const TOKEN: &str = "benchmark";
pub const NAMESPACE: &str = "/api/v1/namespaces/default";
/// The arguments of `curl` that create an object with a new name.
pub const CREATE: [&str; 4] = [
    "--header",
    "Content-Type: application/json",
    "--data",
    r#"{"metadata": {"generateName": "unrelated-"}}"#,
];
/// The leader's position. Most API servers of a control plane use a follower.
pub const LEADER: usize = 2;

/// An API server on three members.
pub struct ControlPlane {
    pub server: ApiServer,
    pub subject: Subject,
}

impl ControlPlane {
    /// The first `endpoints` members are in `--etcd-servers`.
    pub fn start(run: &Run, endpoints: usize) -> Result<Self> {
        // Go 3.5 has only the experimental name, and Go 3.7 only the other.
        let prefix = if run.side == Side::Reference { "experimental-" } else { "" };
        // kubeadm sets this interval.
        let flag = format!("--{prefix}watch-progress-notify-interval=5s");
        let subject = run.subjects.start_program(run.subjects.program(run.side), 3, &[&flag])?;
        run.subjects.move_leader(&subject, LEADER)?;
        let server = ApiServer::start(&subject, endpoints)?;
        Ok(Self { server, subject })
    }
}

/// A kube-apiserver on loopback.
pub struct ApiServer {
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

    /// A command that sends requests, each a path with arguments for `curl`, one after another on
    /// one connection.
    pub fn curl(&self, requests: &[(&str, &[&str])]) -> Command {
        let mut curl = Command::new("curl");
        curl.current_dir(&self.folder).args(["--disable", "--no-progress-meter", "--fail-early"]);
        for (at, (path, arguments)) in requests.iter().enumerate() {
            curl.args((at > 0).then_some("--next"));
            curl.args(["--fail", "--max-time", "60", "--noproxy", "127.0.0.1"]);
            curl.args(["--cacert", "ca.crt", "--oauth2-bearer", TOKEN]);
            curl.args(*arguments);
            curl.arg(format!("https://127.0.0.1:{}{path}", self.port.number()));
        }
        curl
    }

    /// The output of [`curl`](Self::curl), whose requests must succeed.
    pub fn send(&self, requests: &[(&str, &[&str])]) -> Result<String> {
        let output = self.curl(requests).output().context("run curl")?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// The sum over its threads, which Go's runtime keeps.
    pub fn cpu_seconds(&self) -> Result<f64> {
        let mut nanos = 0.0;
        for thread in fs::read_dir(format!("/proc/{}/task", self.process.0.id()))? {
            let counters = fs::read_to_string(thread?.path().join("schedstat"))?;
            nanos += counters.split(' ').next().unwrap_or_default().parse::<f64>()?;
        }
        Ok(nanos / 1e9)
    }
}

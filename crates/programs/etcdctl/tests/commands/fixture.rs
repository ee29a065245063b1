//! Servers and `etcdctl` processes for the tests.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use harness::pki::{Ca, Profile};
use harness::{Finished, Folder, Port, Run, Server, ServerOptions, reference};
use rustix::process::{Pid, Signal, kill_process};

pub use harness::{Etcd, on_both_servers};

const DEADLINE: Duration = Duration::from_secs(120);

/// Timeouts for `etcdctl` that suffice on a busy machine.
pub const TIMEOUTS: [&str; 2] = ["--dial-timeout=30s", "--command-timeout=60s"];

/// oxetcd's `etcdctl`.
pub fn etcdctl() -> PathBuf {
    env!("CARGO_BIN_EXE_etcdctl").into()
}

/// One of Go's programs.
pub fn go(name: &str) -> PathBuf {
    reference().unwrap().program(name)
}

/// A command with the words of `line`, and no `ETCDCTL_*` variables.
pub fn command(program: &Path, line: &str) -> Command {
    let mut command = Command::new(program);
    command.args(line.split_whitespace());
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("ETCDCTL_")) {
        command.env_remove(name);
    }
    command
}

/// Runs a command without input.
pub fn run(command: Command) -> Finished {
    harness::run_within(command, DEADLINE).unwrap()
}

/// The exit code, standard output, and standard error without log lines.
pub fn outcome(finished: &Finished) -> (i32, String, String) {
    let stderr = finished.err();
    let messages: Vec<&str> = stderr.lines().filter(|line| !line.starts_with('{')).collect();
    (finished.code, finished.out(), messages.join("\n"))
}

/// A single-member cluster.
pub struct Member {
    server: Option<Server>,
    options: ServerOptions,
    ports: [Port; 3],
    /// The flags with which `etcdctl` connects.
    pub flags: Vec<String>,
    /// Holds the data directory `data`, and `ca.crt`, `client.crt` and `client.key` with TLS.
    pub folder: Folder,
}

impl Member {
    /// Starts either server.
    pub fn start(etcd: Etcd) -> Self {
        Self::new(etcd.program()).started()
    }

    /// Starts Go's server.
    pub fn go() -> Self {
        Self::start(Etcd::Go)
    }

    /// Starts oxetcd's server.
    pub fn oxetcd() -> Self {
        Self::start(Etcd::Oxetcd)
    }

    /// Starts oxetcd's server under a name.
    #[cfg(target_os = "linux")]
    pub fn named(name: &str) -> Self {
        let mut member = Self::new(Etcd::Oxetcd.program());
        name.clone_into(&mut member.options.name);
        member.started()
    }

    /// Starts the server at `program` with additional flags.
    pub fn with_flags(program: PathBuf, flags: &[&str]) -> Self {
        let mut member = Self::new(program);
        member.options.arguments.extend(flags.iter().map(|&flag| flag.to_owned()));
        member.started()
    }

    /// Runs `snapshot restore` of the `etcdutl` beside the server `program`, and starts that server.
    pub fn restored(program: &Path, arguments: &str) -> Self {
        let member = Self::new(program.to_owned());
        let url = member.ports[1].url();
        let cluster = format!("--initial-cluster=m1={url} --initial-advertise-peer-urls={url}");
        let line = format!("snapshot restore {arguments} --name=m1 {cluster} --data-dir");
        let mut restore = command(&program.with_file_name("etcdutl"), &line);
        restore.arg(&member.options.data_dir);
        let finished = run(restore);
        assert_eq!(finished.code, 0, "{}", finished.err());
        member.started()
    }

    /// Starts Go's server with TLS and required client certificates.
    pub fn go_with_tls() -> Self {
        let mut member = Self::new(go("etcd"));
        let ca = Ca::new(member.folder.path(), "ca").unwrap();
        let server = ca.issue("server", &Profile::loopback("server")).unwrap();
        let client = ca.issue("client", &Profile::client("client")).unwrap();
        let url = format!("https://{}", member.endpoint());
        member.options.arguments.extend([
            format!("--listen-client-urls={url}"),
            format!("--advertise-client-urls={url}"),
            format!("--listen-metrics-urls={}", member.ports[2].url()),
            format!("--cert-file={}", server.cert_file.display()),
            format!("--key-file={}", server.key_file.display()),
            format!("--trusted-ca-file={}", ca.cert_file.display()),
        ]);
        member.flags.extend([
            format!("--cacert={}", ca.cert_file.display()),
            format!("--cert={}", client.cert_file.display()),
            format!("--key={}", client.key_file.display()),
        ]);
        member.started()
    }

    fn new(program: PathBuf) -> Self {
        let folder = Folder::new("ctl-commands").unwrap();
        let arguments = ["--max-txn-ops=5000", "--bcrypt-cost=4", "--election-timeout=500"];
        let options = ServerOptions {
            program,
            name: "m1".to_owned(),
            data_dir: folder.path().join("data"),
            log: folder.path().join("log"),
            arguments: arguments.map(str::to_owned).into(),
            variables: Vec::new(),
        };
        let ports = [(); 3].map(|()| Port::take().unwrap());
        let flags = vec![format!("--endpoints=127.0.0.1:{}", ports[0].number())];
        Self { server: None, options, ports, flags, folder }
    }

    /// Starts the stopped server.
    pub fn started(mut self) -> Self {
        self.server = Some(Server::start(&self.options, &self.ports[0], &self.ports[1]).unwrap());
        self
    }

    /// Stops the server.
    pub fn stop(&mut self) {
        self.server.take().unwrap().terminate().unwrap();
    }

    /// Stops the server with SIGKILL.
    pub fn kill(&mut self) {
        self.server = None;
    }

    /// The client address.
    pub fn endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.ports[0].number())
    }

    /// The `etcdctl` that is released with this member's server.
    pub fn bundled_etcdctl(&self) -> PathBuf {
        self.options.program.with_file_name("etcdctl")
    }

    /// A command of the `etcdctl` at `program` for this member.
    pub fn command(&self, program: &Path, line: &str) -> Command {
        let mut command = command(program, line);
        command.args(&self.flags);
        if !line.contains("-timeout") {
            command.args(TIMEOUTS);
        }
        command
    }

    /// Runs oxetcd's `etcdctl`, which must succeed, and returns its output.
    pub fn ok(&self, line: &str) -> String {
        let finished = run(self.command(&etcdctl(), line));
        assert_eq!(finished.code, 0, "{line}: {}", finished.err());
        finished.out()
    }

    /// Runs operations such as `put a 1` in one transaction.
    pub fn txn(&self, operations: impl IntoIterator<Item = String>) {
        let operations: Vec<String> = operations.into_iter().collect();
        let stdin = format!("\n{}\n\n\n", operations.join("\n")).into_bytes();
        let command = self.command(&etcdctl(), "txn");
        let finished = harness::run(Run { command, stdin, deadline: DEADLINE }).unwrap();
        assert_eq!(finished.code, 0, "{}", finished.err());
    }
}

/// A process with piped streams. Killed on drop.
pub struct Background(pub Child);

impl Background {
    /// Starts the command.
    pub fn start(mut command: Command) -> Self {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Self(command.spawn().unwrap())
    }

    /// Sends SIGINT.
    pub fn interrupt(&self) {
        kill_process(Pid::from_child(&self.0), Signal::INT).unwrap();
    }

    /// Reads the remaining output and waits for the exit.
    pub fn finish(mut self) -> Finished {
        let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
        self.0.stdout.take().unwrap().read_to_end(&mut stdout).unwrap();
        self.0.stderr.take().unwrap().read_to_end(&mut stderr).unwrap();
        Finished { stdout, stderr, code: self.0.wait().unwrap().code().unwrap() }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

//! A server process: starts it, probes its readiness, and signals it by process id.

use crate::http::http_get_within;
use crate::poll::{self, DEADLINE};
use crate::port::Port;
use crate::process;
use anyhow::{Context, Result, anyhow, bail};
use rustix::process::Signal;
use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// A server that is not ready may accept a probe without responding.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The configuration of a server process.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// The `etcd` executable.
    pub program: PathBuf,
    /// The value of `--name`.
    pub name: String,
    /// The value of `--data-dir`; the server creates it if it is missing.
    pub data_dir: PathBuf,
    /// The file that standard output and standard error are appended to.
    pub log: PathBuf,
    /// Extra flags, passed after the generated ones.
    pub arguments: Vec<String>,
    /// Extra environment variables.
    pub variables: Vec<(String, String)>,
}

/// Where a member listens, and how it finds its cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Address {
    /// The address of the client listener.
    pub client: SocketAddr,
    /// The address of the peer listener.
    pub peer: SocketAddr,
    /// The advertised peer address. Differs from `peer` if a proxy is in between.
    pub advertised_peer: SocketAddr,
    /// The value of `--initial-cluster`.
    pub initial_cluster: String,
    /// The name of the network namespace to run in.
    pub namespace: Option<String>,
}

/// A running server. Killed on drop.
#[derive(Debug)]
pub struct Server {
    child: Child,
    client: SocketAddr,
    /// Where readiness is probed over plain HTTP.
    probe: SocketAddr,
    log: PathBuf,
}

/// How a server exited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Exit {
    /// The exit code; 128 + n after signal n.
    pub code: i32,
}

impl Server {
    /// Starts a single-member server on two ports and waits until it is ready.
    ///
    /// # Errors
    /// If it fails to start, exits, or is not ready in time; includes the tail of its log.
    pub fn start(options: &ServerOptions, client: &Port, peer: &Port) -> Result<Self> {
        let mut server = Self::spawn(options, client, peer)?;
        server.wait_ready()?;
        Ok(server)
    }

    /// Starts a single-member server without waiting for it.
    ///
    /// # Errors
    /// If the process cannot be spawned.
    pub fn spawn(options: &ServerOptions, client: &Port, peer: &Port) -> Result<Self> {
        let at = |port: &Port| SocketAddr::from((Ipv4Addr::LOCALHOST, port.number()));
        let address = Address {
            client: at(client),
            peer: at(peer),
            advertised_peer: at(peer),
            initial_cluster: format!("{}={}", options.name, peer.url()),
            namespace: None,
        };
        Self::spawn_at(options, &address)
    }

    /// Starts a cluster member without waiting for it.
    ///
    /// # Errors
    /// If the process cannot be spawned.
    pub fn spawn_at(options: &ServerOptions, address: &Address) -> Result<Self> {
        let log = File::options().create(true).append(true).open(&options.log);
        let log = log.with_context(|| format!("open {}", options.log.display()))?;
        let mut command = match &address.namespace {
            // `nsenter` execs the server, so the child's process id is the server's.
            Some(namespace) => {
                let mut command = Command::new("nsenter");
                command.arg(format!("--net=/run/netns/{namespace}")).arg(&options.program);
                command
            }
            None => Command::new(&options.program),
        };
        command
            .arg(format!("--name={}", options.name))
            .arg(format!("--data-dir={}", options.data_dir.display()))
            .arg(format!("--listen-client-urls=http://{}", address.client))
            .arg(format!("--advertise-client-urls=http://{}", address.client))
            .arg(format!("--listen-peer-urls=http://{}", address.peer))
            .arg(format!("--initial-advertise-peer-urls=http://{}", address.advertised_peer))
            .arg(format!("--initial-cluster={}", address.initial_cluster))
            .args(&options.arguments)
            .envs(options.variables.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(log.try_clone().context("copy a file handle")?)
            .stderr(log);
        let child = command.spawn();
        let child = child.with_context(|| format!("start {}", options.program.display()))?;
        let probe = metrics_address(&options.arguments).unwrap_or(address.client);
        Ok(Self { child, probe, client: address.client, log: options.log.clone() })
    }

    /// Waits until `/readyz` returns 200, or `/health` on versions without `/readyz`.
    ///
    /// # Errors
    /// If the server exits or is not ready in time; includes the tail of its log.
    pub fn wait_ready(&mut self) -> Result<()> {
        self.wait_ready_within(DEADLINE)
    }

    pub(crate) fn wait_ready_within(&mut self, limit: Duration) -> Result<()> {
        let ready_or_exited = || self.is_ready().map(|ready| ready.then_some(())).transpose();
        poll::within(limit, "the server is ready", ready_or_exited)
            .map_err(|error| anyhow!("{error}; {}", self.log_tail()))?
    }

    /// Probes readiness once.
    ///
    /// # Errors
    /// If the server has exited; includes the tail of its log.
    pub fn is_ready(&mut self) -> Result<bool> {
        if let Some(status) = self.child.try_wait().context("wait for a server")? {
            bail!("the server exited with {}; {}", process::code(status), self.log_tail());
        }
        let good =
            |path| http_get_within(self.probe, path, PROBE_TIMEOUT).is_ok_and(|r| r.status == 200);
        Ok(good("/readyz") || good("/health"))
    }

    /// The server's process id.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The client address: `127.0.0.1:<port>` unless the server has its own network namespace.
    #[must_use]
    pub fn endpoint(&self) -> String {
        self.client.to_string()
    }

    /// The contents of the log file so far.
    #[must_use]
    pub fn log(&self) -> String {
        self.wait_for_logger();
        std::fs::read(&self.log)
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
            .unwrap_or_default()
    }

    /// Waits until the threads that write oxetcd's log are idle. On a busy machine, a response can
    /// otherwise arrive before the line that was queued for it is in the file.
    pub(crate) fn wait_for_logger(&self) {
        let is_writing = |task: std::fs::DirEntry| {
            let stat = std::fs::read_to_string(task.path().join("stat")).unwrap_or_default();
            stat.contains("(logger) R") || stat.contains("(logger) D")
        };
        // A server that never stops logging is read as it is.
        let _ = poll::within(Duration::from_secs(5), "an idle logger", || {
            let tasks = std::fs::read_dir(format!("/proc/{}/task", self.child.id()));
            !tasks.into_iter().flatten().flatten().any(is_writing)
        });
    }

    /// Sends SIGTERM and waits for the process to exit.
    ///
    /// # Errors
    /// If it has not exited in time.
    pub fn terminate(mut self) -> Result<Exit> {
        self.signal(Signal::TERM)?;
        match process::wait(&mut self.child, DEADLINE)? {
            Some(status) => Ok(Exit { code: process::code(status) }),
            None => {
                bail!("the server is still running {DEADLINE:?} after SIGTERM; {}", self.log_tail())
            }
        }
    }

    /// Sends SIGKILL and waits for the process to exit.
    ///
    /// # Errors
    /// If killing or waiting fails.
    pub fn kill(mut self) -> Result<()> {
        self.child.kill().context("kill a server")?;
        self.child.wait().context("wait for a killed server")?;
        Ok(())
    }

    /// Sends any signal. After SIGSTOP, waits until the server has stopped.
    ///
    /// # Errors
    /// If the signal cannot be sent.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        process::signal(&self.child, signal)
    }

    /// Waits for the server to exit on its own; `None` if the deadline passes first.
    ///
    /// # Errors
    /// If the process's status cannot be read.
    pub fn wait(&mut self, deadline: Duration) -> Result<Option<Exit>> {
        let exited = process::wait(&mut self.child, deadline)?;
        Ok(exited.map(|status| Exit { code: process::code(status) }))
    }

    fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        let last = &lines[lines.len().saturating_sub(20)..];
        format!("the tail of its log:\n{}", last.join("\n"))
    }
}

/// The plain-text metrics listener of a server whose client listener uses TLS.
fn metrics_address(arguments: &[String]) -> Option<SocketAddr> {
    let value = |flag| arguments.iter().rev().find_map(|argument| argument.strip_prefix(flag));
    let client_urls = value("--listen-client-urls=")?;
    let metrics = value("--listen-metrics-urls=")?.split(',');
    let mut addresses = metrics.filter_map(|url| url.strip_prefix("http://")?.parse().ok());
    addresses.next().filter(|_| !client_urls.starts_with("http://"))
}

impl Drop for Server {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

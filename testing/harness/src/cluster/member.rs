//! A cluster member: a server that can be restarted on the same data directory.

use crate::log_line::{LogLine, read_log};
use crate::port::Port;
use crate::server::{Address, Exit, Server, ServerOptions};
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::time::Duration;

/// A member. Its server is killed on drop.
#[derive(Debug)]
pub struct Member {
    server: Option<Server>,
    /// The options for the next start.
    pub options: ServerOptions,
    /// The addresses for the next start.
    pub address: Address,
    /// Keeps the member's ports reserved.
    _ports: Vec<Port>,
}

impl Member {
    /// Creates a stopped member that owns `ports`.
    #[must_use]
    pub fn new(options: ServerOptions, address: Address, ports: Vec<Port>) -> Self {
        Self { server: None, options, address, _ports: ports }
    }

    /// Starts the server without waiting for it.
    ///
    /// # Errors
    /// If it is already running or cannot be spawned.
    pub fn spawn(&mut self) -> Result<()> {
        ensure!(self.server.is_none(), "{} is already running", self.options.name);
        self.server = Some(Server::spawn_at(&self.options, &self.address)?);
        Ok(())
    }

    /// Starts the server and waits until it is ready.
    ///
    /// # Errors
    /// If it fails to start, exits, or is not ready in time; includes the tail of its log.
    pub fn start(&mut self) -> Result<()> {
        self.spawn()?;
        self.wait_ready()
    }

    /// Waits until the server is ready.
    ///
    /// # Errors
    /// If it exits or is not ready in time; includes the tail of its log.
    pub fn wait_ready(&mut self) -> Result<()> {
        self.wait_ready_within(crate::poll::DEADLINE)
    }

    /// Waits up to `limit` for the server to become ready.
    ///
    /// # Errors
    /// If it exits or is not ready in time.
    pub fn wait_ready_within(&mut self, limit: Duration) -> Result<()> {
        let name = self.options.name.clone();
        self.server_mut()?.wait_ready_within(limit).with_context(|| name)
    }

    /// Sends SIGTERM and waits for the process to exit.
    ///
    /// # Errors
    /// If the server is not running or has not exited in time.
    pub fn terminate(&mut self) -> Result<Exit> {
        self.take()?.terminate()
    }

    /// Sends SIGKILL and waits for the process to exit.
    ///
    /// # Errors
    /// If the server is not running.
    pub fn kill(&mut self) -> Result<()> {
        self.take()?.kill()
    }

    /// Sends SIGSTOP, which suspends the process until [`resume`](Self::resume).
    ///
    /// # Errors
    /// If the server is not running.
    pub fn pause(&self) -> Result<()> {
        self.server()?.signal(Signal::STOP)
    }

    /// Sends SIGCONT.
    ///
    /// # Errors
    /// If the server is not running.
    pub fn resume(&self) -> Result<()> {
        self.server()?.signal(Signal::CONT)
    }

    /// Waits for the server to exit on its own.
    ///
    /// # Errors
    /// If it is still running at the deadline.
    pub fn wait_exit(&mut self, deadline: Duration) -> Result<Exit> {
        let mut server = self.take()?;
        let exited = server.wait(deadline)?;
        exited.with_context(|| format!("{} is still running after {deadline:?}", self.options.name))
    }

    /// Kills the server if it is running, and returns its options.
    pub(crate) fn into_stopped(mut self) -> Result<ServerOptions> {
        if let Some(server) = self.server.take() {
            server.kill()?;
        }
        Ok(self.options.clone())
    }

    /// Removes the data directory of a stopped member.
    ///
    /// # Errors
    /// If the server is running or the removal fails.
    pub fn wipe(&self) -> Result<()> {
        ensure!(self.server.is_none(), "{} is running", self.options.name);
        let folder = &self.options.data_dir;
        std::fs::remove_dir_all(folder).with_context(|| format!("remove {}", folder.display()))
    }

    /// Whether the server was started and not stopped since. Does not detect a crash.
    #[must_use]
    pub const fn is_running(&self) -> bool {
        self.server.is_some()
    }

    /// The running server.
    ///
    /// # Errors
    /// If the server is not running.
    pub fn server(&self) -> Result<&Server> {
        self.server.as_ref().with_context(|| format!("{} is not running", self.options.name))
    }

    fn server_mut(&mut self) -> Result<&mut Server> {
        self.server.as_mut().with_context(|| format!("{} is not running", self.options.name))
    }

    fn take(&mut self) -> Result<Server> {
        self.server.take().with_context(|| format!("{} is not running", self.options.name))
    }

    /// The value of `--name`.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.options.name
    }

    /// The client address, as `host:port`.
    #[must_use]
    pub fn endpoint(&self) -> String {
        self.address.client.to_string()
    }

    /// The advertised peer URL.
    #[must_use]
    pub fn peer_url(&self) -> String {
        format!("http://{}", self.address.advertised_peer)
    }

    /// The member's log lines from all its starts.
    #[must_use]
    pub fn log(&self) -> Vec<LogLine> {
        if let Ok(server) = self.server() {
            server.wait_for_logger();
        }
        read_log(&self.options.log)
    }
}

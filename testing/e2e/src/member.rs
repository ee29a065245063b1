//! A single member with its own directory and ports, which can be stopped and restarted.

use super::api::Api;
use harness::{Folder, Port, Server, ServerOptions, poll};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The result of a start that may fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Start {
    /// The server serves clients.
    Ready,
    /// The server exited with this code.
    Exited(i32),
    /// The server neither became ready nor exited, and was killed.
    TimedOut,
}

/// A single-member cluster. Dropping it kills the server and removes the directory.
#[derive(Debug)]
pub struct Member {
    // Declared before `folder`, so that the server is dropped first.
    server: Option<Server>,
    /// The options for the next start.
    pub options: ServerOptions,
    client: Port,
    peer: Port,
    folder: Folder,
}

impl Member {
    /// Creates a member without starting it.
    pub fn new(name: &str, program: PathBuf, arguments: &[&str]) -> Self {
        let folder = Folder::new(name).unwrap();
        let options = ServerOptions {
            program,
            name: name.to_owned(),
            data_dir: folder.path().join("data"),
            log: folder.path().join("log"),
            arguments: arguments.iter().map(|&argument| argument.to_owned()).collect(),
            variables: Vec::new(),
        };
        let (client, peer) = (Port::take().unwrap(), Port::take().unwrap());
        Self { server: None, options, client, peer, folder }
    }

    /// Creates a member and waits until it is ready.
    pub fn started(name: &str, program: PathBuf, arguments: &[&str]) -> Self {
        let mut member = Self::new(name, program, arguments);
        member.start();
        member
    }

    /// Starts the server and waits until it is ready.
    pub fn start(&mut self) {
        self.try_start().unwrap_or_else(|error| panic!("{error:#}"));
    }

    /// Like [`start`](Self::start), but returns an error if the server refuses to start.
    pub fn try_start(&mut self) -> anyhow::Result<()> {
        assert!(self.server.is_none(), "the server is already running");
        self.server = Some(Server::start(&self.options, &self.client, &self.peer)?);
        Ok(())
    }

    /// Starts the server without waiting for it.
    pub fn spawn(&mut self) {
        assert!(self.server.is_none(), "the server is already running");
        self.server = Some(Server::spawn(&self.options, &self.client, &self.peer).unwrap());
    }

    /// Starts a server that is expected to fail, and returns its exit code.
    pub fn start_and_fail(&mut self, deadline: Duration) -> i32 {
        self.spawn();
        self.wait(deadline)
    }

    /// Starts a server that may either become ready or exit.
    pub fn start_within(&mut self, deadline: Duration) -> Start {
        assert!(self.server.is_none(), "the server is already running");
        let mut server = Server::spawn(&self.options, &self.client, &self.peer).unwrap();
        let outcome = poll::within(deadline, "the server is ready or exits", || {
            match server.wait(Duration::ZERO).unwrap() {
                Some(exit) => Some(Start::Exited(exit.code)),
                None => server.is_ready().ok()?.then_some(Start::Ready),
            }
        });
        let outcome = outcome.unwrap_or(Start::TimedOut);
        self.server = (outcome == Start::Ready).then_some(server);
        outcome
    }

    /// Waits for the server to exit on its own, and returns its exit code.
    pub fn wait(&mut self, deadline: Duration) -> i32 {
        let mut server = self.server.take().expect("the server was started");
        let exited = server.wait(deadline).unwrap();
        exited.unwrap_or_else(|| panic!("the server is still running:\n{}", server.log())).code
    }

    /// Starts the server and kills it after the given time, however far its startup got.
    pub fn start_and_kill(&mut self, after: Duration) {
        assert!(self.server.is_none(), "the server is already running");
        let mut server = Server::spawn(&self.options, &self.client, &self.peer).unwrap();
        let exited = server.wait(after).unwrap();
        assert!(exited.is_none(), "the server exited on its own: {exited:?}\n{}", server.log());
        server.kill().unwrap();
    }

    /// The running server.
    pub fn server(&self) -> &Server {
        self.server.as_ref().expect("the server was started")
    }

    /// Sends SIGTERM and returns the exit code.
    pub fn terminate(&mut self) -> i32 {
        let server = self.server.take().expect("the server was started");
        server.terminate().unwrap_or_else(|error| panic!("{error:#}")).code
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) {
        self.server.take().expect("the server was started").kill().unwrap();
    }

    /// Drops the server, killing it if it is still running.
    pub fn forget(&mut self) {
        self.server = None;
    }

    /// The client address, `127.0.0.1:<port>`.
    pub fn endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.client.number())
    }

    /// The port of the client listener.
    pub fn client_port(&self) -> u16 {
        self.client.number()
    }

    /// The port of the peer listener.
    pub fn peer_port(&self) -> u16 {
        self.peer.number()
    }

    /// The peer URL, `http://127.0.0.1:<port>`.
    pub fn peer_url(&self) -> String {
        self.peer.url()
    }

    /// A directory for the test's own files.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Connects a client.
    pub async fn api(&self) -> Api {
        Api::connect(&self.endpoint(), None).await
    }
}

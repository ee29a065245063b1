//! What the tests of several modules share: a real server with a configuration file that they edit,
//! and a waiter that is asleep.

use std::collections::BTreeMap;

use client::Client;
use config::{Config, Outcome, ParseContext};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use harness::poll::DEADLINE;
use harness::{Folder, Port};

use crate::{Error, Handle, Server};

/// The folder, the ports and the settings of a member. It is alone unless an edit adds peers.
pub struct Fixture {
    pub folder: Folder,
    pub client_port: Port,
    pub peer_port: Port,
    settings: BTreeMap<String, String>,
}

impl Fixture {
    pub fn new() -> Self {
        let mut fixture = Self {
            folder: Folder::new("server").unwrap(),
            client_port: Port::take().unwrap(),
            peer_port: Port::take().unwrap(),
            settings: BTreeMap::new(),
        };
        let client = fixture.client_port.url();
        let peer = fixture.peer_port.url();
        fixture.edit(&format!(
            "name=a data-dir=$/data listen-client-urls={client} advertise-client-urls={client} \
             listen-peer-urls={peer} initial-advertise-peer-urls={peer} initial-cluster=a={peer} \
             unsafe-no-fsync=true"
        ));
        fixture
    }

    /// Applies words of the form `key=value` to the file. An empty value removes the key. `$`
    /// stands for the folder, and `%` for a space.
    pub fn edit(&mut self, words: &str) {
        let folder = self.folder.path().display().to_string();
        for word in words.split_whitespace() {
            let (key, value) = word.split_once('=').unwrap();
            if value.is_empty() {
                self.settings.remove(key);
            } else {
                self.settings.insert(key.to_owned(), value.replace('%', " ").replace('$', &folder));
            }
        }

        let lines = Vec::from_iter(self.settings.iter().map(|(key, it)| format!("{key}: {it}")));
        std::fs::write(self.folder.path().join("etcd.yaml"), lines.join("\n")).unwrap();
    }

    pub fn config(&self) -> Config {
        let file = format!("--config-file={}/etcd.yaml", self.folder.path().display());
        let context = ParseContext {
            variables: Vec::new(),
            default_host: None,
            read_file: &|path| crate::read_config_file(&env::RealDisk, path),
        };
        match config::parse(&["etcd".to_owned(), file], &context) {
            Outcome::Start { config, .. } => *config,
            Outcome::Refused { reason, .. } => panic!("{reason}"),
            Outcome::Exit { stderr, .. } => panic!("{stderr}"),
        }
    }

    /// Starts the server, and waits until it is ready.
    pub async fn start(&self) -> Result<Handle, Error> {
        let server = Server::start(self.config())?;
        tokio::time::timeout(DEADLINE, server.ready()).await.unwrap()?;
        Ok(server)
    }

    pub async fn client(&self) -> Client {
        let options = client::Options { dial_timeout: DEADLINE, ..client::Options::default() };
        let config =
            client::Config { endpoints: vec![self.client_port.url()], options, user: None };
        config.connect().sticky().await.unwrap().with_timeout(DEADLINE)
    }
}

/// A future that has been polled once and is waiting. Only its waker makes it run again.
pub struct Asleep<F>(FuturesUnordered<F>);

impl<F: Future> Asleep<F> {
    pub fn new(future: F) -> Self {
        let mut asleep = Self([future].into_iter().collect());
        assert!(asleep.output().is_none(), "the future did not wait");
        asleep
    }

    /// The output, if the future was woken and has finished.
    pub fn output(&mut self) -> Option<F::Output> {
        self.0.next().now_or_never().flatten()
    }

    pub async fn finish(mut self) -> F::Output {
        tokio::time::timeout(DEADLINE, self.0.next()).await.unwrap().unwrap()
    }
}

//! Completes the caller's flags, starts the member, and owns its resources.
//!
//! Invariant: the member has stopped before its temporary directory is removed.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::PathBuf;

use config::Config;
use server::Handle;
use tempfile::TempDir;

use super::ports::Ports;
use super::{ServerError, directory};

/// Values by flag name, without dashes.
pub(super) type Flags = BTreeMap<String, String>;

/// The listeners that every member has, each with the flag that advertises it.
const LISTENERS: [(&str, &str); 2] = [
    ("listen-client-urls", "advertise-client-urls"),
    ("listen-peer-urls", "initial-advertise-peer-urls"),
];

/// The flags that provide the initial cluster.
const CLUSTER_SOURCES: [&str; 4] =
    ["initial-cluster", "discovery", "discovery-srv", "discovery-endpoints"];

#[derive(Debug)]
pub(super) struct Member {
    pub handle: Handle,
    pub config: Box<Config>,
    /// The member restarted, and its advertised peer URL has a newly chosen port.
    pub has_new_peer_port: bool,
    // These are released after `drop` has stopped the member.
    _ports: Ports,
    _lock: Option<File>,
    _temporary: Option<TempDir>,
}

impl Member {
    /// Blocks until the listeners are bound and the data is loaded.
    pub(super) fn start(mut flags: Flags, data_dir: Option<PathBuf>) -> Result<Self, ServerError> {
        let given_peer_urls = flags.get("initial-advertise-peer-urls");
        let given_peer_urls = given_peer_urls.or(flags.get("listen-peer-urls")).cloned();
        let ports = complete_urls(&mut flags)?;
        let arguments = flags.iter().map(|(name, value)| format!("--{name}={value}"));
        let mut config = config::from_flags(arguments)?;

        let mut temporary = None;
        if let Some(data_dir) = data_dir {
            config.data_dir = data_dir;
        } else if !flags.contains_key("data-dir") {
            // The member creates the inner directory, with access for its owner only.
            let parent = temporary.insert(TempDir::with_prefix("oxetcd-")?);
            config.data_dir = parent.path().join("data");
        }

        let lock = directory::lock(&config.data_dir)?;
        // Checked before the start, which creates the WAL directory.
        let has_new_peer_port = config.wal_path().exists()
            && given_peer_urls.as_ref() != flags.get("initial-advertise-peer-urls");

        let handle = server::Server::start(config.clone())?;
        let config = Box::new(config);
        Ok(Self {
            handle,
            config,
            has_new_peer_port,
            _ports: ports,
            _lock: lock,
            _temporary: temporary,
        })
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // A graceful stop would wait for clients, which may run on the thread that this blocks.
        self.handle.abort();
    }
}

/// Assigns free ports, and derives the advertised URLs and the initial cluster unless they are set.
fn complete_urls(flags: &mut Flags) -> io::Result<Ports> {
    let mut ports = Ports::default();
    for (_, urls) in flags.iter_mut().filter(|(name, _)| name.starts_with("listen-")) {
        *urls = ports.assign(urls)?;
    }

    for (listen, advertise) in LISTENERS {
        if !flags.contains_key(listen) {
            flags.insert(listen.to_owned(), ports.assign("http://127.0.0.1:0")?);
        }
        let urls = flags[listen].clone();
        flags.entry(advertise.to_owned()).or_insert(urls);
    }

    if !CLUSTER_SOURCES.iter().any(|name| flags.contains_key(*name)) {
        let name = flags.get("name").map_or(config::DEFAULT_NAME, String::as_str);
        let urls = flags["initial-advertise-peer-urls"].split(',');
        let pairs: Vec<_> = urls.map(|url| format!("{name}={url}")).collect();
        flags.insert("initial-cluster".to_owned(), pairs.join(","));
    }
    Ok(ports)
}

pub(super) fn strings(urls: &[impl ToString]) -> Vec<String> {
    urls.iter().map(ToString::to_string).collect()
}

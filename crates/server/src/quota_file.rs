//! Reads `--quota-file` at the start, and again when its content changes.

use std::sync::Arc;
use std::time::Duration;

use config::Config;
use env::Disk;
use flow::quota::Quota;
use node::Node;
use telemetry::Registry;

use crate::config_file::read_config_file;
use crate::{Error, StartCause, StartError};

/// A change counts once two reads in a row have seen it, since an editor first empties the file.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The file's bytes, or why they cannot be read.
type Content = Result<Vec<u8>, String>;

/// A quota file that was valid at the start.
pub struct QuotaFile {
    path: String,
    content: Content,
    quotas: Vec<Quota>,
}

impl QuotaFile {
    /// `None` without the flag.
    pub fn load(config: &Config, disk: &dyn Disk) -> Result<Option<Self>, StartError> {
        let Some(path) = &config.quota_file else { return Ok(None) };
        let path = path.display().to_string();
        let content = read_config_file(disk, &path);
        let quotas =
            parse(&path, &content).map_err(|why| StartCause::QuotaFile.of(Error::Start(why)))?;
        Ok(Some(Self { path, content, quotas }))
    }

    /// Counts and reloads the quotas until the member stops.
    pub fn start(self, disk: &Arc<dyn Disk>, node: &Node, registry: &Registry) -> Arc<api::Quotas> {
        tracing::info!(path = self.path, quotas = self.quotas.len(), "loaded the quota file");
        let quotas = api::Quotas::new(node, &self.path, self.quotas, registry);
        let watcher = Watcher {
            disk: Arc::clone(disk),
            path: self.path,
            previous: self.content.clone(),
            loaded: self.content,
            quotas: Arc::clone(&quotas),
        };
        let (node, count) = (node.clone(), Arc::clone(&quotas).count());
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = node.stopped() => {}
                () = count => {}
                () = watcher.run() => {}
            }
        });
        quotas
    }
}

fn parse(path: &str, content: &Content) -> Result<Vec<Quota>, String> {
    let content = content.as_ref().map_err(|error| format!("--quota-file: {error}"))?;
    config::parse_quotas(content).map_err(|error| format!("--quota-file: {path}: {error}"))
}

struct Watcher {
    disk: Arc<dyn Disk>,
    path: String,
    /// The results of the last read, and of the last one that was parsed.
    previous: Content,
    loaded: Content,
    quotas: Arc<api::Quotas>,
}

impl Watcher {
    async fn run(mut self) {
        while let Ok(watcher) = tokio::task::spawn_blocking(move || self.poll()).await {
            self = watcher;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn poll(mut self) -> Self {
        let content = read_config_file(&*self.disk, &self.path);
        if content != self.loaded && content == self.previous {
            let quotas = parse(&self.path, &content);
            match quotas.as_ref().map(Vec::len) {
                Ok(quotas) => tracing::info!(path = self.path, quotas, "reloaded the quota file"),
                Err(error) => tracing::warn!(%error, "invalid quota file; the last quotas stay"),
            }
            self.quotas.reload(quotas);
            self.loaded.clone_from(&content);
        }
        Self { previous: content, ..self }
    }
}

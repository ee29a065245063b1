//! Reads `--quota-file` at the start, and again when its content changes.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use config::Config;
use env::Disk;
use flow::quota::Quota;
use node::{Job, JobSpec, Node, OnPanic};
use telemetry::Registry;
use types::locked;

use crate::config_file::read_config_file;
use crate::{Error, StartCause};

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
    pub fn load(config: &Config, disk: &dyn Disk) -> Result<Option<Self>, Error> {
        let Some(path) = &config.quota_file else { return Ok(None) };
        let path = path.display().to_string();
        let content = read_config_file(disk, &path);
        let quotas = parse(&path, &content).map_err(|why| StartCause::QuotaFile.of(why))?;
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
            is_valid: true,
            quotas: Arc::clone(&quotas),
        };

        let counted = Arc::clone(&quotas);
        node.spawn_job(api::Quotas::COUNT_JOB, OnPanic::Restart, move |_, _| {
            Arc::clone(&counted).count()
        });

        // A restart must know which content is in use.
        let watcher = Arc::new(Mutex::new(watcher));
        node.spawn_job(JobSpec::periodic("quota-file"), OnPanic::Restart, move |node, job| {
            watch(node.clone(), Arc::clone(&watcher), job)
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
    /// Whether `loaded` could be parsed.
    is_valid: bool,
    quotas: Arc<api::Quotas>,
}

/// Polls the file. Only a valid one counts as a success.
async fn watch(node: Node, watcher: Arc<Mutex<Watcher>>, job: Job) {
    loop {
        let watcher = Arc::clone(&watcher);
        let poll = move || {
            let mut watcher = locked(&watcher);
            watcher.poll();
            watcher.is_valid
        };
        if node.blocking(poll).await == Some(true) {
            job.succeeded();
        }
        node.sleep(POLL_INTERVAL).await;
    }
}

impl Watcher {
    fn poll(&mut self) {
        let content = read_config_file(&*self.disk, &self.path);
        if content != self.loaded && content == self.previous {
            let quotas = parse(&self.path, &content);
            match quotas.as_ref().map(Vec::len) {
                Ok(quotas) => tracing::info!(path = self.path, quotas, "reloaded the quota file"),
                Err(error) => tracing::warn!(%error, "invalid quota file; the last quotas stay"),
            }
            self.is_valid = quotas.is_ok();
            self.quotas.reload(quotas);
            self.loaded.clone_from(&content);
        }
        self.previous = content;
    }
}

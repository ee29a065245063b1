//! Connects the parts of `--audit-log`: the member's lines, their writer, and the search.

use std::sync::Arc;

use audit::Log;
use config::Config;
use diagnostics::{AuditSearch, AuditWriter};
use proto::oxetcd::v1;
use telemetry::Registry;
use tokio::sync::Mutex;

use crate::{Error, go_error_text};

/// A member's open audit log.
pub struct AuditLog {
    pub log: Arc<Log>,
    destination: String,
    writer: AuditWriter,
    /// `None` for the standard output. The lock lets a file system that hangs hold only one thread.
    search: Option<Arc<Mutex<AuditSearch>>>,
}

impl AuditLog {
    /// `None` without the flag.
    pub fn open(config: &Config, registry: &Registry) -> Result<Option<Arc<Self>>, Error> {
        let Some(audit) = &config.audit else { return Ok(None) };
        let file = audit.file.as_deref();
        let destination = file.map_or_else(|| "stdout".to_owned(), |it| it.display().to_string());
        let log = Log::new(Arc::new(env::RealClock::new()), &config.name, &audit.reads);
        let writer =
            AuditWriter::start(Arc::clone(&log), file, audit.rotation).map_err(|error| {
                Error::Start(format!("--audit-log: {destination}: {}", go_error_text(&error)))
            })?;
        let counted = Arc::clone(&log);
        registry.counter_fn(
            "oxetcd_audit_lost_lines_total",
            "The number of audit log lines that the destination did not take.",
            move || counted.report().lost_lines as f64,
        );
        let search = file.map(|file| Arc::new(Mutex::new(AuditSearch::new(file, audit.rotation))));
        Ok(Some(Arc::new(Self { log, destination, writer, search })))
    }

    pub fn report(&self) -> v1::AuditLog {
        let mut report = self.log.report();
        report.destination.clone_from(&self.destination);
        report
    }

    /// Searches the files, once the queued lines are in them.
    pub async fn authors(self: Arc<Self>, revisions: Vec<i64>) -> Result<Vec<v1::Author>, String> {
        let Some(search) = self.search.clone() else { return Ok(Vec::new()) };
        let mut search = search.lock_owned().await;
        let found = tokio::task::spawn_blocking(move || {
            self.writer.flush();
            search.authors(revisions.into_iter().collect()).map_err(|error| {
                format!("cannot search {}: {}", self.destination, go_error_text(&error))
            })
        });
        found.await.map_err(|error| error.to_string())?
    }

    /// Writes the last lines of a member that has stopped. Blocks.
    pub fn close(&self) {
        self.log.stop();
        self.writer.flush();
    }
}

//! Connects the parts of `--audit-log`: the member's lines, their writer, and the search.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use audit::{Call, Log, Outcome};
use config::Config;
use env::{Disk, RealDisk};
use exporters::{AuditSearch, AuditWriter};
use node::{JobSpec, Jobs};
use proto::oxetcd::v1;
use telemetry::Registry;
use tokio::sync::Mutex;

use crate::listen::transport_security::TransportSecurity;
use crate::{Error, StartCause, go_error_text};

/// The log leaves a quarter of a data volume free, within these bounds. That is at least twice the
/// member's own reserve.
const RESERVE_BYTES_MIN: u64 = 16 << 20;
const RESERVE_BYTES_MAX: u64 = 1 << 30;

/// A member's open audit log.
pub struct AuditLog {
    pub log: Arc<Log>,
    destination: String,
    writer: AuditWriter,
    /// `None` for the standard output. The lock lets a file system that hangs hold only one thread.
    search: Option<Arc<Mutex<AuditSearch>>>,
}

impl AuditLog {
    /// `None` without the flag. Listeners that are bound later log the certificates they refuse.
    pub fn open(
        config: &Config,
        registry: &Registry,
        security: &mut TransportSecurity,
        jobs: &Jobs,
    ) -> Result<Option<Arc<Self>>, Error> {
        let Some(audit) = &config.audit else { return Ok(None) };
        let file = audit.file.as_deref();
        let destination = file.map_or_else(|| "stdout".to_owned(), |it| it.display().to_string());
        let log = Log::new(Arc::new(env::RealClock::new()), &config.name, &audit.reads);

        let data = [config.member_dir(), config.wal_path()];
        let check = Box::new(move |file: &Path| check_room(file, &data));
        let job = jobs.get(JobSpec::periodic("audit-log"));
        let writer = AuditWriter::start(Arc::clone(&log), file, audit.rotation, check, job)
            .map_err(|error| {
                let reason = format!("--audit-log: {destination}: {}", go_error_text(&error));
                StartCause::AuditLog.of(reason)
            })?;

        security.denials = Some(Arc::new(Handshakes(Arc::clone(&log))));
        let counted = Arc::clone(&log);
        registry.counter_fn(
            "oxetcd_audit_lost_lines_total",
            "The number of audit log lines that the destination did not take.",
            move || counted.report().lost_lines as f64,
        );

        let search =
            file.map(|file| Arc::new(Mutex::new(AuditSearch::new(&log, file, audit.rotation))));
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

/// Fails if `file` would take the last room of a volume that holds one of the `data` directories.
/// Refused requests have lines too, so any client could otherwise raise `NOSPACE`.
fn check_room(file: &Path, data: &[PathBuf]) -> io::Result<()> {
    let (Ok(available), Ok(volume)) = (RealDisk.available(file), RealDisk.volume(file)) else {
        return Ok(());
    };
    let is_shared = |dir: &PathBuf| RealDisk.volume(dir).is_ok_and(|it| it.id == volume.id);
    let reserve = (volume.size / 4).clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX);
    if available < reserve && file.is_file() && data.iter().any(is_shared) {
        return Err(io::Error::other("the rest of the volume is kept for the member's data"));
    }
    Ok(())
}

/// Logs refused client certificates, which are failed logins.
struct Handshakes(Arc<Log>);

impl fmt::Debug for Handshakes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Handshakes")
    }
}

impl tls::Denials for Handshakes {
    fn record(&self, remote: Option<SocketAddr>, leaf: &tls::Certificate, error: &str) {
        let address = remote.map_or_else(|| "@".to_owned(), |it| it.to_string());
        // The field `certificate` is for verified names.
        let guard = Call::begin(&self.0, "Handshake", &address, "");
        guard.call().describe(|fields| _ = fields.text("name", leaf.common_name()));
        guard.finish(Outcome::Denied(error.to_owned()));
    }
}

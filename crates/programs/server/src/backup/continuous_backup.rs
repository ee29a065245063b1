//! Connects the `--backup-*` flags to the `backup` crate.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use backup::Settings;
use backup::layout::Recipients;
use backup::store::{Guard, Location};
use config::Config;
use env::{Disk, RealClock};
use node::Member;
use offline::origin::Origin;
use telemetry::Registry;
use uploader::{Service, Source};

use crate::Error;

/// The checked flags of a member with `--backup-url`.
pub struct BackupFlags {
    location: Location,
    settings: Settings,
}

impl BackupFlags {
    /// `None` without `--backup-url`. Does not contact the store.
    ///
    /// # Errors
    /// If the URL or a recipient is malformed, a recipient would be ignored, or the URL is inside the
    /// member's directories.
    pub fn parse(config: &Config) -> Result<Option<Self>, Error> {
        let invalid = |flag, reason| Error::Start(format!("invalid --{flag}: {reason}"));
        let recipients = Recipients::parse(&config.backup_recipient)
            .map_err(|reason| invalid("backup-recipient", reason))?;
        if config.backup_url.is_empty() {
            return Ok(None);
        }
        if let Some(reason) = &config.unenforced.backup {
            return Err(Error::Start(format!("cannot encrypt the backup as requested: {reason}")));
        }

        let location =
            Location::parse(&config.backup_url).map_err(|reason| invalid("backup-url", reason))?;
        if let Location::Directory(path) = &location {
            for (name, own) in [("data", &config.data_dir), ("WAL", &config.wal_path())] {
                if resolve(path).starts_with(resolve(own)) {
                    let own = own.display();
                    let reason = format!(
                        "it is inside the {name} directory {own}, and would be lost with the member"
                    );
                    return Err(invalid("backup-url", reason));
                }
            }
        }

        let settings = Settings {
            full_interval: or_seconds(config.backup_full_interval, 6 * 3600),
            log_interval: log_interval(config),
            retention: config.backup_retention,
            recipients,
            starts_timeline: config.force_new_cluster,
            continues: None,
            former_members: Vec::new(),
            restored: None,
        };
        Ok(Some(Self { location, settings }))
    }

    /// A member only warns, because a refusal would stop one whose role works.
    pub fn warn_of_ignored_profile(&self) {
        if let Err(reason) = self.location.check_profile() {
            tracing::warn!(reason, "the backup uses the role of the pod or the machine");
        }
    }
}

fn or_seconds(interval: Duration, default: u64) -> Duration {
    if interval.is_zero() { Duration::from_secs(default) } else { interval }
}

/// The interval between uploads of entries.
pub fn log_interval(config: &Config) -> Duration {
    or_seconds(config.backup_log_interval, 5)
}

/// Returns a token and a store's guard. The guard fails once the token is dropped.
pub fn guard_until_dropped() -> (Arc<()>, Guard) {
    let awaited = Arc::new(());
    let weak = Arc::downgrade(&awaited);
    let guard = Box::new(move || weak.upgrade().is_none().then(|| "the server stops".to_owned()));
    (awaited, guard)
}

/// Runs blocking `work` on a store. Its guard fails once this future is dropped.
pub async fn on_store_thread<T: Send + 'static>(
    work: impl FnOnce(Guard) -> offline::error::Result<T> + Send + 'static,
) -> Result<T, String> {
    // The token lives as long as this future.
    let (_awaited, guard) = guard_until_dropped();
    let done = tokio::task::spawn_blocking(|| work(guard)).await;
    done.map_err(|error| error.to_string())?.map_err(|error| error.message().to_owned())
}

/// Checks `--backup-url` and `--backup-recipient`, which `config` keeps as text. A start checks
/// them too; this lets a program report them like other invalid flags.
///
/// # Errors
/// What is wrong with one of them.
pub fn check_backup_flags(config: &Config) -> Result<(), config::Error> {
    BackupFlags::parse(config).map(drop).map_err(|error| config::Error::Invalid(error.to_string()))
}

/// The absolute path, without symbolic links as far as it exists.
fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let through = |part: &Path| Some(part.canonicalize().ok()?.join(path.strip_prefix(part).ok()?));
    path.ancestors().find_map(through).unwrap_or_else(|| path.clone())
}

/// Starts the member's backup, if it has one.
///
/// # Errors
/// If its threads cannot start. The member is stopped then.
pub fn start(
    flags: Option<BackupFlags>,
    config: &Config,
    member: Member,
    disk: &Arc<dyn Disk>,
    registry: &Registry,
) -> Result<(Member, Option<Service>), Error> {
    let Some(BackupFlags { location, mut settings }) = flags else { return Ok((member, None)) };

    match Origin::load(&**disk, &config.member_dir()) {
        Ok(Some(origin)) => origin.configure(&mut settings),
        Ok(None) => {}
        Err(error) => tracing::error!(%error, "cannot tell which timeline this cluster continues"),
    }
    settings.restored = offline::restore::note::load(&**disk, &config.member_dir());

    tracing::info!(url = %location, encrypted = settings.recipients.encrypts(),
        "starting continuous backup");
    let clock = Arc::new(RealClock::new());
    let disk = Arc::clone(disk);
    let source = Source::new(member.node().clone(), settings, clock, disk, config.wal_path())
        .recording_in(resolve(&config.member_dir()), location.to_string());

    match Service::start(source, location) {
        Ok(service) => {
            service.monitor().register(registry);
            member.node().memory().meter(flow::Budget::Backup, backup::store::buffered_bytes);
            Ok((member, Some(service)))
        }
        Err(error) => {
            tokio::task::block_in_place(|| member.stop());
            Err(Error::Fatal(format!("start the backup: {error}")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(flag: &str) -> String {
        BackupFlags::parse(&config::from_flags([flag]).unwrap()).err().unwrap().to_string()
    }

    #[test]
    fn memory_plan_covers_a_part_of_each_upload() {
        assert!(2 * backup::store::PART_BYTES <= flow::Budget::Backup.of(0));
    }

    #[test]
    fn zero_intervals_are_the_defaults() {
        let intervals = |flags: &[&str]| {
            let flags = [&["--backup-url=file:///backup"], flags].concat();
            let parsed = BackupFlags::parse(&config::from_flags(flags).unwrap());
            let BackupFlags { settings, .. } = parsed.unwrap().unwrap();
            (settings.full_interval, settings.log_interval)
        };
        let zeros = ["--backup-full-interval=0", "--backup-log-interval=0"];
        assert_eq!(intervals(&zeros), intervals(&[]));
    }

    #[test]
    fn malformed_flags_are_refused_without_their_secrets() {
        let url = error("--backup-url=s3://id:secret@bucket");
        assert!(url.contains("invalid --backup-url: credentials belong in"), "{url}");
        let key = error("--backup-recipient=AGE-SECRET-KEY-1secret");
        assert!(key.contains("invalid --backup-recipient: key 1 is not"), "{key}");
        assert!(!url.contains("secret") && !key.contains("secret"));
    }
}

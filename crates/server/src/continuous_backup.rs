//! Connects the `--backup-*` flags to the `backup` crate.

use std::sync::Arc;

use backup::Service;
use backup::layout::Recipients;
use backup::store::Location;
use backup::upload::{Settings, Source};
use config::Config;
use env::{Disk, RealClock};
use node::Node;
use telemetry::Registry;

use crate::Error;

/// The checked flags of a member with `--backup-url`.
pub struct BackupFlags(Location, Settings);

impl BackupFlags {
    /// `None` without `--backup-url`. Does not contact the store.
    ///
    /// # Errors
    /// If the URL or a recipient is malformed.
    pub fn parse(config: &Config) -> Result<Option<Self>, Error> {
        let invalid = |flag, reason| Error::Start(format!("invalid --{flag}: {reason}"));
        let recipients = Recipients::parse(&config.backup_recipient)
            .map_err(|reason| invalid("backup-recipient", reason))?;
        if config.backup_url.is_empty() {
            return Ok(None);
        }
        let location =
            Location::parse(&config.backup_url).map_err(|reason| invalid("backup-url", reason))?;
        let settings = Settings {
            full_interval: config.backup_full_interval,
            log_interval: config.backup_log_interval,
            retention: config.backup_retention,
            recipients,
            starts_timeline: config.force_new_cluster,
        };
        Ok(Some(Self(location, settings)))
    }

    /// Starts the backup of `node`.
    ///
    /// # Errors
    /// If its threads cannot start.
    pub fn start(
        self,
        config: &Config,
        node: &Node,
        disk: &Arc<dyn Disk>,
        registry: &Registry,
    ) -> Result<Service, Error> {
        let Self(location, settings) = self;
        tracing::info!(url = %location, encrypted = settings.recipients.encrypts(),
            "starting continuous backup");
        let (clock, disk) = (Arc::new(RealClock::new()), Arc::clone(disk));
        let source = Source::new(node.clone(), settings, clock, disk, config.wal_path());
        let service = Service::start(source, location)
            .map_err(|error| Error::Fatal(format!("start the backup: {error}")))?;
        service.monitor().register(registry);
        Ok(service)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(flag: &str) -> String {
        BackupFlags::parse(&config::from_flags([flag]).unwrap()).err().unwrap().to_string()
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

//! The joiner's access to the store of `--backup-url`.

use std::sync::Arc;

use backup::RestoreError;
use backup::layout::{Choice, Identities, Recipients, Timeline};
use backup::newest::Listing;
use backup::store::{Guard, Location, Remote};
use config::{Config, RestoreFromBackup};
use data_dir::Paths;
use env::{Clock as _, RealClock};
use futures_util::future::BoxFuture;
use join::{Backup, BackupSource, Built};
use offline::continuous::restore_newest;
use offline::continuous::source::Source;
use offline::error::{IoContext as _, Result, failure, restore_error};
use offline::restore::{Destination, NewCluster};

use crate::Error;
use crate::backup::continuous_backup::{log_interval, on_store_thread};

/// Builds the joiner's settings for the backup. Sends no request to the store.
pub fn backup(config: &Config) -> Result<Backup, Error> {
    let location = Location::parse(&config.backup_url).map_err(Error::Start)?;
    Ok(Backup {
        url: location.to_string(),
        log_interval: log_interval(config),
        identity_file: config.backup_identity_file.clone(),
        is_encrypted: !config.backup_recipient.is_empty(),
        clock: Arc::new(RealClock::new()),
        store: Box::new(RemoteStore { config: Arc::new(config.clone()), location }),
    })
}

/// The [`BackupSource`] of a real process.
struct RemoteStore {
    config: Arc<Config>,
    location: Location,
}

impl BackupSource for RemoteStore {
    fn list(&self) -> BoxFuture<'_, Result<Listing, String>> {
        let location = self.location.clone();
        let may_be_absent = self.config.restore_from_backup == RestoreFromBackup::Unset;
        Box::pin(on_store_thread(move |guard| {
            let store = Remote::new(location, guard)?;
            // The first upload creates a directory, so an absent one usually means a new cluster.
            if may_be_absent && Timeline::list(&store)?.is_empty() {
                return Ok(Listing { catalogs: Vec::new(), choice: None });
            }
            Ok(Listing::load(&store)?)
        }))
    }

    fn build(
        &self,
        timeline: Timeline,
        target: Paths,
        token: String,
    ) -> BoxFuture<'_, Result<Built, RestoreError>> {
        let config = Arc::clone(&self.config);
        let location = self.location.clone();
        let work = move |guard| Ok(restore(&config, location, guard, timeline, target, &token));
        Box::pin(async { on_store_thread(work).await.map_err(RestoreError::new)? })
    }

    fn record(&self, choice: Choice) -> BoxFuture<'_, Result<(), String>> {
        let location = self.location.clone();
        Box::pin(on_store_thread(move |guard| Ok(choice.write(&Remote::new(location, guard)?)?)))
    }
}

/// Restores `timeline` to `target`, as a cluster of only this member. Blocks.
fn restore(
    config: &Config,
    location: Location,
    guard: Guard,
    timeline: Timeline,
    target: Paths,
    token: &str,
) -> Result<Built, RestoreError> {
    let cluster = NewCluster::sole(&config.name, &config.advertise_peer_urls, token)
        .map_err(restore_error)?;

    let reader = Remote::for_restore(location.clone(), guard).map_err(RestoreError::new)?;
    let keys = identities(config).map_err(restore_error)?;
    let source = Source::over(Box::new(reader), location.clone()).with_keys(keys);
    let store = Remote::new(location, Box::new(|| None)).map_err(RestoreError::new)?;

    let destination = Destination::new(("data-dir", target.data), ("wal-dir", Some(target.wal)))
        .map_err(restore_error)?;
    let now_ms = RealClock::new().wall().unix_millis();
    let members = restore_newest(source, &store, timeline, &cluster, &destination, now_ms)?;
    Ok(Built { cluster: cluster.id, members })
}

fn identities(config: &Config) -> Result<Identities> {
    let keys = match &config.backup_identity_file {
        Some(path) => Identities::read(path).context("read --backup-identity-file", path)?,
        None => Identities::default(),
    };
    Ok(keys.with_flag("--backup-identity-file"))
}

/// Fails if a restore could not decrypt what this member uploads.
pub fn check_keys(config: &Config) -> Result<()> {
    let recipients = Recipients::parse(&config.backup_recipient).map_err(failure)?;
    let needs_keys = config.restore_from_backup == RestoreFromBackup::Auto
        || config.backup_identity_file.is_some();
    if needs_keys && !identities(config)?.can_read(&recipients) {
        return Err(failure("--backup-identity-file must hold a key of --backup-recipient"));
    }
    Ok(())
}

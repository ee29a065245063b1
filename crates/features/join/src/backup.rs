//! What a joiner needs from the continuous backup.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use backup::RestoreError;
use backup::layout::{Choice, Timeline};
use backup::newest::Listing;
use data_dir::Paths;
use env::Clock;
use futures_util::future::BoxFuture;
use membership::Member;
use types::ClusterId;

/// The flags of a member that must not start empty beside its backup, and its means to restore.
pub struct Backup {
    /// `--backup-url`.
    pub url: String,
    /// `--backup-log-interval`.
    pub log_interval: Duration,
    /// `--backup-identity-file`.
    pub identity_file: Option<PathBuf>,
    /// Whether `--backup-recipient` is set.
    pub is_encrypted: bool,
    /// Dates the store's heads.
    pub clock: Arc<dyn Clock>,
    /// Carries out the decisions.
    pub store: Box<dyn BackupSource>,
}

/// A restore that is ready to be installed.
pub struct Built {
    /// The ID of the new cluster.
    pub cluster: ClusterId,
    /// The members of the backup's cluster.
    pub members: Vec<Member>,
}

/// The blocking work on the store of `--backup-url`. It decides nothing.
pub trait BackupSource: Send + Sync {
    /// Calls [`Listing::load`].
    fn list(&self) -> BoxFuture<'_, Result<Listing, String>>;

    /// Durably restores the newest point of `timeline` to `target`, as a cluster of only the local
    /// member, whose IDs derive from `token`.
    fn build(
        &self,
        timeline: Timeline,
        target: Paths,
        token: String,
    ) -> BoxFuture<'_, Result<Built, RestoreError>>;

    /// Calls [`Choice::write`].
    fn record(&self, choice: Choice) -> BoxFuture<'_, Result<(), String>>;
}

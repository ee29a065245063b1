//! What a joiner needs from the continuous backup.

use futures_util::future::BoxFuture;
use node::data_dir::Paths;
use serde::{Deserialize, Serialize};

/// The values of `--restore-from-backup` that keep a cluster from starting empty beside its backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Policy {
    /// Restore the newest point.
    Auto,
    /// Wait for the operator.
    Wait,
}

/// What the store holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Holding {
    /// The store exists, and has no backup.
    Nothing,
    /// It may have a backup, which cannot be restored now, for this reason.
    Blocked(String),
    /// It has one newest point.
    Restorable {
        /// Describes the point; different points have different texts.
        point: String,
        /// What the operator can do.
        choices: String,
    },
}

/// The store of `--backup-url`.
pub trait Backup: Send + Sync {
    /// Looks for the newest point.
    fn examine(&self) -> BoxFuture<'_, Holding>;

    /// Durably restores the point that was last examined to `target`, as a cluster of only the local
    /// member, whose IDs derive from `token`. Returns the peer URLs of the backup's members.
    fn build(&self, target: Paths, token: String) -> BoxFuture<'_, Result<Vec<String>, String>>;
}

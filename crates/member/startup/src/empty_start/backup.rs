//! What an empty member needs from the continuous backup.

use futures_util::future::BoxFuture;
use membership::Member;
use serde::{Deserialize, Serialize};

/// The values of `--restore-from-backup` that members report to each other.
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
    /// The store has no backup.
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

/// The store of `--backup-url`. A restore calls these methods in their order.
pub trait BackupAccess: Send + Sync {
    /// Looks for the newest point.
    fn examine(&mut self) -> BoxFuture<'_, Holding>;

    /// Stages the point that was last examined. Returns the members of the backup's cluster.
    fn build(&mut self, token: String) -> BoxFuture<'_, Result<Vec<Member>, String>>;

    /// Records in the store that the staged restore replaces its timelines. Their members may
    /// return before the restored cluster has uploaded anything.
    fn record(&self) -> BoxFuture<'_, Result<(), String>>;
}

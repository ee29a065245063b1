//! What a member is told to upload.

use std::time::Duration;

use crate::layout::{Recipients, Timeline};

/// The `--backup-*` flags, except for the URL.
pub struct Settings {
    /// The interval between full snapshots.
    pub full_interval: Duration,
    /// The interval between logs.
    pub log_interval: Duration,
    /// How long a point stays restorable; zero for ever.
    pub retention: Duration,
    /// The keys that uploads are encrypted to.
    pub recipients: Recipients,
    /// Continues no timeline that exists already, as after `--force-new-cluster`.
    pub starts_timeline: bool,
    /// The timeline that the member was restored from.
    pub continues: Option<Timeline>,
    /// After a restore from a database, the IDs of its members, which identify that timeline.
    pub former_members: Vec<u64>,
    /// When and from which point the member was restored. The text starts with the time.
    pub restored: Option<String>,
}

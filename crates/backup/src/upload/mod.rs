//! What a member uploads, and when.
//!
//! * [`Source`] is the member as the uploader sees it, and samples when entries were applied.
//! * [`Uploader`] runs a round per log interval: it finds the timeline, uploads the committed
//!   entries from the WAL files, and writes the head. It stands by while another member does that.
//! * A [`Job`] is the work that may take minutes: a full snapshot, a hash, a check, or retention.
//!
//! Nothing here has a thread, a timer or a socket, so the simulator runs the same code.
//!
//! Invariants: a log is uploaded only after the member's own WAL has shown the head's link; the head
//! is written only after the objects that it names.

mod check;
mod clock;
mod encryption;
mod forks;
mod handover;
mod heartbeat;
mod job;
mod last_timeline;
mod log;
mod log_check;
mod marks;
mod metrics;
mod removal;
mod retention;
mod schedule;
mod source;
mod status;
mod timeline;
mod uploader;
#[cfg(test)]
pub(crate) mod uploader_test;

pub use self::job::{Done, Job};
pub use self::source::{Context, Source, Wait};
pub use self::uploader::{Next, Reply, Uploader};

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

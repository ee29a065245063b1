//! What a member uploads to its continuous backup, and when. The `backup` crate has the format.
//!
//! * [`Source`] is the member as the uploader sees it, and samples when entries were applied.
//! * [`Uploader`] runs a round per log interval: it finds the timeline, uploads the committed
//!   entries from the WAL files, and writes the head. It stands by while another member does that.
//!   Its decisions, which do no I/O, are in `role`, `heartbeat`, `pending` and `jobs`.
//! * A [`Job`] is the work that may take minutes: a full snapshot, a hash, a check, or retention.
//!
//! These have no thread, timer or socket, so the simulator runs the same code. `Service` runs them
//! in a server.
//!
//! Invariants: a log is uploaded only after the member's own WAL has shown the head's link; the head
//! is written only after the objects that it names; no object holds an auth token; a member's
//! threads never wait for the store.
#![cfg_attr(not(feature = "remote"), allow(dead_code, reason = "`Service` is the only caller"))]

mod check;
mod clock;
mod encryption;
mod forks;
mod heartbeat;
mod job;
mod jobs;
mod last_timeline;
mod log;
mod log_check;
mod marks;
mod metrics;
mod pending;
mod removal;
mod retention;
mod role;
mod schedule;
#[cfg(feature = "remote")]
mod service;
mod source;
mod status;
mod timeline;
mod uploader;
#[cfg(test)]
mod uploader_test;

pub use self::job::{Done, Job};
pub use self::jobs::Reply;
#[cfg(feature = "remote")]
pub use self::service::{Monitor, Service};
pub use self::source::{Context, Source, Wait};
pub use self::uploader::{Next, Uploader};

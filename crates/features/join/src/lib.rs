//! `--join`: a member without a WAL adds itself to a cluster, replaces its former self there, or
//! bootstraps the cluster together with the other initial members. With `--restore-from-backup`,
//! one of them restores the cluster instead, and the others join it. Without that flag, no member
//! bootstraps beside a backup, even if it lacks `--join` ([`Joiner::wait_beside_backup`]).
//!
//! `decide` is the core, without I/O. [`Joiner`] gathers its input in rounds, through `endpoints`
//! and the peers' [`REPORT_PATH`], and carries out its steps. `record` is the state on disk,
//! `files` moves a member's files, `restorer` judges the backup, and `promote` makes the running
//! learner a voter. All connections, timers and randomness come from a [`Host`] and a [`Backup`],
//! so the simulator runs this crate unchanged.
//!
//! Invariants:
//! - A member ID is used by one data directory only. A joiner never adopts an existing entry.
//! - A member is added or removed only after a linearizable read, and only by the process that its
//!   peer URLs lead to.
//! - A cluster is bootstrapped only after every initial member has stored that fact. So there is no
//!   second cluster unless all of them lose their directories.
//! - A voter is added only if the running voters are a quorum of the larger cluster.
//! - A backup is restored only while every initial member reports that it has no WAL, no other
//!   member responds with data, and the local member's silent fellow voters are no quorum.
//! - The membership is changed only if the local member supports the cluster's version.
//! - A directory that was restored for a peer is not started (`restored`).
//! - No member's data is removed.

mod backup;
mod decide;
#[cfg(test)]
mod decide_test;
mod endpoints;
mod files;
mod host;
mod joiner;
mod promote;
mod record;
#[cfg(test)]
mod rejoin_test;
mod restored;
mod restorer;
mod waiting;

pub use self::backup::{Backup, BackupStore, Built, Policy};
pub use endpoints::confirmed_members;
pub use host::{Call, CallError, Connection, Host, Login, Settings};
pub use joiner::{Joiner, REPORT_PATH};

/// Why a member cannot join. The text says what to do.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("cannot join the cluster: {0}")]
pub struct Error(String);

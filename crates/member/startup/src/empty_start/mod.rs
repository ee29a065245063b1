//! The start of a member that has no data.
//!
//! Such a member cannot tell a first start from a lost disk. Suppose that a, b and c form a cluster,
//! and b and c come back empty while a is down. If they bootstrapped, they would serve an empty
//! store under the old cluster ID, and outvote the only member that has the data.
//!
//! So one rule holds here: **doubt ends by evidence or by the operator, never by time or by an
//! error.** A timeout, a refused handshake and an unreadable store all leave the member waiting.
//!
//! `decide::decide` is that rule, as a pure function of the flags, the directory and a round of
//! observations. `driver` is the loop around it. It observes through `queries` (the peers' member
//! lists) and the [`Joiner`] (`--join` and the backup), and carries out each step. All I/O goes
//! through traits, so the simulator runs this module unchanged.
//!
//! Invariants, with `--join`:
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
mod candidate;
mod decide;
#[cfg(test)]
mod decide_test;
mod driver;
mod endpoints;
mod files;
mod host;
mod join_version;
mod joiner;
mod queries;
mod record;
#[cfg(test)]
mod rejoin_test;
mod resolve;
mod restored;
mod waiting;

pub use self::backup::{BackupAccess, Holding, Policy};
pub use self::decide::{Flags, Initial};
pub(crate) use self::driver::confirm;
pub use self::driver::is_first_start;
pub use self::endpoints::{Endpoints, confirmed_members, denial};
pub use self::host::{Call, CallError, Connection, Host, Login, Settings};
pub(crate) use self::join_version::fetch_cluster_version;
pub use self::joiner::Joiner;
pub use self::waiting::Waiting;

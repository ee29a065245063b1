//! Everything that runs before a member's threads do.
//!
//! [`assemble`] is the sequence. It has `bootstrap` open or create the files, and `repair` replace
//! those that are corrupt or that an operator wants resynced.
//!
//! A start has these steps. Paths are under `crates/node/src`.
//!
//! 1. `open` calls `assemble` (`startup/assemble.rs`), which refuses a WAL from before a restore,
//!    removes the state files that a restore has made stale, and performs a requested resync. It
//!    then calls `assemble_once`, which runs steps 2 to 4. If they find a corrupt file,
//!    `startup/repair` replaces it with a peer's data and repeats them, except in a forced start.
//! 2. `BootContext::boot` (`startup/bootstrap/mod.rs`) opens the data directory and the database,
//!    and picks a path. A blank WAL, with no entry and no vote, is left by an interrupted first
//!    start, which `repeat_first_start` then repeats. On a restart, `store_loader.rs` loads a large
//!    store on two more threads while the WAL is recovered. It reads the index file, to which the
//!    commit thread appends every commit, or else scans the database.
//! 3. `startup/bootstrap/checks.rs` rejects an incompatible cluster, or a member that is known to
//!    have lost its data.
//! 4. `assemble_once` loads the state, starts the transport, and builds the drivers and `Node`. In
//!    a new cluster, `raft_core` also bootstraps the raft log with the initial members.
//! 5. `pipeline/threads.rs` starts the threads, and `member/background.rs` the background jobs.
//! 6. `cluster/publish.rs` publishes the member's client URLs. `Node::ready` then resolves. The
//!    member is out of service until the server's `serve_when_ready` (`server/src/start/steps.rs`)
//!    has seen that.
//!
//! A forced start with a revision bump (`--force-new-cluster-bump-amount`) is called a *takeover*,
//! and has two more steps in `startup/bootstrap/forced/`. Before step 1, `running_quorum.rs` checks that
//! the other voters have no quorum. In step 2, `mod.rs` records the bump in a state
//! file. After the cluster check of step 3, `takeover.rs` raises the revision and rewrites the
//! files, which step 2 then opens again. `taken_over.rs` records the flags. If they stay after the
//! cluster has grown, the supervisor clears them before its first instance
//! (`server/src/start/takeover_flags.rs`).

mod assemble;
mod bootstrap;
mod first_start_check;
mod repair;

pub(crate) use self::assemble::{Assembled, assemble};
pub use self::bootstrap::{Remedy, check_join_version, has_stale_takeover_flags, is_first_start};
pub use self::bootstrap::{WalFit, wal_fit};
pub(crate) use self::bootstrap::{copied, log_remedy};
pub use self::first_start_check::check_first_start;

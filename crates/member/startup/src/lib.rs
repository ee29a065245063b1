//! Everything that runs before a member's threads do.
//!
//! [`bootstrap`] opens or creates the files, and [`repair`] replaces those that are corrupt or that
//! an operator wants resynced. `node::open` calls them in this order:
//!
//! 1. `assemble` (`node/src/assemble.rs`) refuses a WAL from before a restore, removes the state
//!    files that a restore has made stale, and performs a requested resync. It then calls
//!    `assemble_once`, Go's `NewServer`, which runs steps 2 to 5. If they find a corrupt file,
//!    `repair` replaces it with a peer's data and they are repeated, except in a forced start.
//! 2. `BootContext::boot` (`bootstrap/mod.rs`) opens the data directory and the database
//!    (`openBackend`).
//! 3. It chooses the start mode: a first start (`startNode`), a restart (`restartNode`) or a forced
//!    start (`restartAsStandaloneNode`). A blank WAL, with no entry and no vote, is left by an
//!    interrupted first start, which is then repeated. [`empty_start`] decides whether a first
//!    start may happen. With `--join` or a backup, the server runs it before step 1.
//! 4. `bootstrap/checks.rs` rejects an incompatible cluster, or a member that is known to
//!    have lost its data.
//! 5. `assemble_once` loads the state, starts the transport, and builds the drivers and `Node`. In
//!    a new cluster, `raft_core` also bootstraps the raft log with the initial members.
//! 6. In `node`, `pipeline/threads.rs` starts the threads, and `member/background.rs` the jobs.
//! 7. `cluster/publish.rs` publishes the member's client URLs. `Node::ready` then resolves, and the
//!    server begins to serve clients.
//!
//! A forced start with a revision bump is called a *takeover*. `bootstrap/forced/` has its further
//! steps. With `--force-new-cluster-bump-amount`, `running_quorum` checks before step 1 that
//! the other voters have no quorum. After the cluster check of step 4, `takeover` raises the
//! revision and rewrites the files, which step 2 then opens again. `taken_over` records the flags of
//! every forced start, so that the server can ignore them if they stay after the cluster has grown.

// The database, and what replaces it.
pub mod database;
pub mod received;
pub mod store_loader;

// A rule about the peers, which also holds after the start.
pub mod old_members;

// The start, and the checks that precede it.
pub mod bootstrap;
pub mod empty_start;
mod first_start_check;
pub mod next_start;
pub mod repair;

pub use bootstrap::{BOOTSTRAP_TERM, Remedy, WalFit, has_stale_takeover_flags, wal_fit};
pub use empty_start::is_first_start;
pub use first_start_check::check_first_start;

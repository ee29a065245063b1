//! From a configuration to a running member, and from there to its exit or its restart.
//!
//! A start has these steps. Go etcd's name for each is in brackets.
//!
//! 1. The program's `main` (`Main`) parses the flags, and calls `Server::start_in`, which
//!    spawns the server's thread. That thread runs one `instance` after another (`supervisor`).
//! 2. `Supervisor::serve` (`startEtcdOrProxyV2`) chooses between member and proxy by the kind of
//!    data directory (`identifyDataDirOrDie`).
//! 3. `Instance::start` (`StartEtcd`) calls the `steps`. The first two validate the flags and bind
//!    the listeners.
//! 4. `member::start` calls `node::open` (`NewServer`). That opens the backend, chooses between a
//!    first start, a restart and a forced start, and starts the transport.
//! 5. The last three steps serve the listeners (`servePeers`, `serveClients`, `serveMetrics`).
//!
//! The optional `features` hang off those steps. A member with `--join`, or one that restores
//! itself, goes through `joining` before `node::open`. `unopened` serves the listeners during a
//! join or a repair, and while `replaced_directory` delays an exit.

mod bootstrap_defrag;
mod deleted_mount;
pub mod features;
pub mod instance;
pub mod joining;
mod member;
mod replaced_directory;
pub mod root_password;
pub mod runtimes;
pub mod startup_log;
mod steps;
pub mod supervisor;
mod takeover_flags;
pub mod unopened;

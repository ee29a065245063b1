//! An etcd server as a library: the counterpart of Go's `embed` package.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let config = config::from_flags(["--name=embedded", "--data-dir=embedded.etcd"])?;
//! let server = server::Server::start(config)?;
//! server.ready().await?;
//! // Clients can connect to localhost:2379 now.
//! server.stop().await?;
//! # Ok(()) }
//! ```
//!
//! `start/mod.rs` lists the steps of a start. Each server has its own threads, runtimes and
//! metrics, so one process can run several, from any runtime or from none.
//!
//! The library leaves the process to its caller: it reads no arguments, installs no logger (it logs
//! through `tracing`), catches no signals and never exits.

mod audit_log;
mod backup;
mod cgroup;
mod config_file;
mod environment;
mod error;
#[cfg(test)]
mod fixture_test;
mod handle;
mod listen;
mod memory;
mod options;
mod proxy;
mod quota_file;
mod report;
mod start;
mod threads;
mod validation;

pub use self::backup::continuous_backup::check_backup_flags;
pub use config_file::read_config_file;
pub use discovery::ServiceError as DiscoveryError;
pub use environment::Environment;
pub use error::{Error, StartCause};
pub use go_format::go_error_text;
pub use handle::Handle;
pub use memory::{detect_memory, planned_bytes};
pub use report::metrics::register_process_metrics;
pub use start::supervisor::Server;
pub use threads::client_threads;
pub use validation::{ConfigCheck, DryDisk, check_config};

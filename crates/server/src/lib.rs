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
//! The start-up sequence is `Instance::start` in `instance.rs`. Each server has its own threads,
//! runtimes and metrics, so one process can run several, from any runtime or from none.
//!
//! The library leaves the process to its caller: it reads no arguments, installs no logger (it logs
//! through `tracing`), catches no signals and never exits.

mod access;
mod audit_log;
mod config_file;
mod console_source;
mod continuous_backup;
mod data_paths;
mod deployment;
mod descriptors;
mod environment;
mod error;
mod gateway_metrics;
mod handle;
mod http2_debug;
mod instance;
mod joining;
mod listeners;
mod member;
mod memory;
mod metrics;
mod peers;
mod proxy;
mod quota_file;
mod repairing;
mod restored_alarms;
mod root_password;
mod router;
mod runtimes;
mod start_error;
mod startup_log;
mod supervisor;
mod threads;
mod transport_security;
mod trial;
mod unrestored;

pub use config_file::read_config_file;
pub use continuous_backup::check_backup_flags;
pub use discovery::ServiceError as DiscoveryError;
pub use environment::Environment;
pub use error::Error;
pub use go_format::go_error_text;
pub use handle::Handle;
pub use memory::detect_memory;
pub use metrics::register_process_metrics;
pub use start_error::{StartCause, StartError};
pub use supervisor::Server;
pub use threads::client_threads;

//! Startup of a real server: flags, configuration files, bootstrap and resource limits.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod bootstrap;
mod config_files;
mod diagnostics;
mod flags;
mod process_limits;
mod proxies;
mod reference;
mod startup_log;
mod system_flags;

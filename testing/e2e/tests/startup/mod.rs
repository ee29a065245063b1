//! Startup of a real server: flags, configuration files, bootstrap and resource limits.

mod bootstrap;
mod check_config;
mod config_files;
mod diagnostics;
mod directories;
mod empty_members;
mod encoding;
mod flags;
mod listeners;
mod looks_dead;
mod mistakes;
mod not_ready;
mod process_limits;
mod proxies;
mod reference;
mod secrets;
mod startup_log;
mod system_flags;
mod without_ipv6;
mod zero_flags;

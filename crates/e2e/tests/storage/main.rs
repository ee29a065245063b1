//! Data directories under a real server: layouts, versions, corruption, disk failures, SIGKILL.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod corruption;
mod disk_faults;
mod foreign_directories;
mod golden;
mod kill_rounds;
mod operator_directories;

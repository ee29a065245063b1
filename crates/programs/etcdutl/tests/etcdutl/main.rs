//! Runs `etcdutl` on the backups and data directories of real servers: oxetcd, and Go etcd 3.5.16.

#![allow(clippy::unwrap_used)]

mod bad_input;
mod best_survivor;
mod command_line;
mod container;
mod continuous;
mod crashed;
mod directories;
mod fixture;
mod output;
mod recover;
mod restore;
mod setup;
mod v2;
mod wal_tail;

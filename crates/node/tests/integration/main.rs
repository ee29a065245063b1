//! Members and clusters in one process, on simulated disks and an in-memory network.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod admission;
mod bootstrap;
mod cluster;
mod expiry;
#[cfg(debug_assertions)]
mod jobs;
mod member;
mod renewals;
mod repair;
mod support;
mod tokens;
mod unused_snapshots;
mod watches;
mod wiped;

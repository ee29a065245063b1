//! Snapshot directories, and recorded snapshots.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod directory;
mod golden;

//! The WAL against recorded files, crashes and corruption.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod clean_shutdown;
mod committed;
mod corruption;
mod crash;
mod golden;
mod histories;
mod in_place;
mod mutation;
mod support;
mod torn_tail;
mod writing;
mod zeros;

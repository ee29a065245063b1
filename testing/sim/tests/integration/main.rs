//! Simulated runs, crash images, corruption, and the `sim` program.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod arguments;
mod corruption;
mod images;
mod memory;
mod minimize;
mod page;
#[cfg(feature = "planted-bugs")]
mod planted;
mod seeds;
mod starts;

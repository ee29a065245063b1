//! Shared by the catch-up tests: background writers and memory sampling.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod memory;
mod writers;

pub use memory::{MemorySampler, MemoryUsage};
pub use writers::{Writers, fill};

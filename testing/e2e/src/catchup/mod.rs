//! Shared by the catch-up tests: background writers and memory sampling.

mod memory;
mod writers;

pub use memory::{MemorySampler, MemoryUsage};
pub use writers::{Writers, fill};

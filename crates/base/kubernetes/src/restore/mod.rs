//! The fields that decide whether a deleted object is safe to write while controllers run.

mod fields;
mod objects;

pub use objects::*;

#[cfg(test)]
#[path = "restore_test.rs"]
mod tests;

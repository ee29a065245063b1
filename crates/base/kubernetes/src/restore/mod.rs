//! What it takes to bring a namespace's objects back while controllers run: their [`Order`], and
//! the fields that decide whether an object is safe to write.

mod fields;
mod objects;
mod order;

pub use objects::*;
pub use order::{Order, Step};

#[cfg(test)]
#[path = "restore_test.rs"]
mod tests;

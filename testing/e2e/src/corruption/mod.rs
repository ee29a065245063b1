//! Data directories with a single corruption, and how servers handle them.

pub mod cases;
pub mod opened;
pub mod pages;
pub mod segment;
pub mod table;
pub mod template;

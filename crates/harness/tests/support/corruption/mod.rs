//! Data directories with a single corruption, and how servers handle them.
#![allow(dead_code, reason = "each test program uses a part of this")]

pub mod cases;
pub mod opened;
pub mod pages;
pub mod segment;
pub mod table;
pub mod template;

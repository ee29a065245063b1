//! Commands that run for long, use files or return much data, against real servers; and the list
//! of all commands and flags.

#![allow(clippy::unwrap_used)]

mod check;
mod completion;
mod fixture;
mod large_get;
mod make_mirror;
mod offline;
mod surface;

//! The file format against a model, recorded databases, crashes and corruption.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod checksums;
mod corruption;
mod crash;
mod density;
mod format;
mod golden;
mod in_place;
mod locations;
mod long_values;
mod malformed;
mod model;
mod scattered;
mod support;

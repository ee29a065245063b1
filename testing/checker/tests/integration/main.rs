//! The checker accepts valid histories and rejects invalid ones.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod large;
mod leases;
mod support;
mod values;
mod watches;

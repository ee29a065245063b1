//! Randomized clusters, and interaction scripts.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod branches;
mod cluster;
mod scenario;
mod scenarios;
mod seeds;

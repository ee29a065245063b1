//! Tests of real server processes, by subject.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod api;
mod cluster;
mod operations;
mod security;
mod startup;
mod storage;
mod third_party;

//! Tests of the API on a member with real files, without a transport.
#![allow(clippy::unwrap_used)]

mod auth;
mod cluster;
mod fixture;
mod kv;
mod lagging;
mod large_range;
mod lease;
mod maintenance;
mod watch;

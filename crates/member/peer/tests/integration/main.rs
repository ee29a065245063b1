//! The transport on loopback sockets, and against recorded traffic.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod abandoned_requests;
mod borrowed_streams;
mod bound_proposals;
mod endpoints;
mod golden;
mod probes;
mod replaced_streams;
mod snapshot;
mod support;
mod transport;

//! Clusters of real servers, also mixed with Go etcd and under network faults.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod basic;
mod catchup;
mod discovery;
mod downgrade;
mod faults;
mod golden;
mod harness;
mod load;
mod manual;
mod mixed;
mod peer_wire;
mod swap;

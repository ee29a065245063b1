//! Runs the cores of a whole cluster against each other: in scenario files, and exhaustively.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod agreement;
mod cluster;
mod hand_over;
mod model;
mod removed_leader;
mod scenarios;

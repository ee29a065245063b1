//! The backend against a model, recorded databases, crashes and fail points.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod backend;
mod crash;
#[cfg(feature = "failpoints")]
mod failpoints;
mod golden;
mod model;
mod schema;
mod support;

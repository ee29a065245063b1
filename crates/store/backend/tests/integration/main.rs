//! The backend against a model, recorded databases, crashes and fail points.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod backend;
mod checksums;
mod crash;
#[cfg(feature = "failpoints")]
mod failpoints;
mod golden;
mod in_place;
mod index_file;
mod model;
mod received;
mod schema;
mod support;

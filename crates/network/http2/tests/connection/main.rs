//! Drives a connection with hand-made frames, and with the `h2` crate as its client.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod errors;
mod floods;
mod h2_client;
mod lifecycle;
mod peer;
mod requests;
mod responses;

//! TLS, authorization and access to the repair routes.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod authorization;
mod repair;
mod tls;

//! TLS: the crate `tls` in process, and the server binary beside Go etcd.
//!
//! Certificates come from `harness::pki`, from the `openssl` program, and from a DER writer that
//! can build faulty ones.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod chains;
mod files;
mod limits;
mod listeners;
mod names;
mod openssl_made;
mod protocols;
mod renewal;
mod revocation;
mod support;
mod users;
mod variants;

//! TLS: the crate `tls` in process, and the server binary beside Go etcd.
//!
//! Certificates come from `harness::pki`, from the `openssl` program, and from a DER writer that
//! can build faulty ones.

mod auto_renewal;
mod bundles;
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

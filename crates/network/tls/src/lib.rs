//! TLS for listeners and dials: rustls for the protocol, Go etcd's rules for certificates.
//!
//! A [`Context`] holds the files that one set of [`Options`] names. An [`Acceptor`] and a
//! [`Connector`] run handshakes with it on any stream. Listeners, auto-TLS and metrics need the
//! feature `server`.
//!
//! Does not know: sockets, HTTP, flags, members or users.
//!
//! Invariants: every handshake uses the files as they are on disk, or else the last good ones. It
//! reads them on a blocking thread, so a stalled file delays no established connection. No session
//! is resumed, so every connection passes every check. A [`Certificate`] leaves this crate only
//! after it was verified, except in the record of a denial. No error or log line holds key
//! material.
//!
//! # Minor differences from Go etcd
//!
//! - Name constraints refuse quoted mailboxes, IPv4-mapped addresses, and wildcards that cover an
//!   excluded name.
//! - An expired auto-TLS certificate is replaced; Go keeps presenting it.
//! - Negative serial numbers are accepted, as in Go 3.5.16. Go 3.7 refuses them.
#![cfg_attr(not(feature = "server"), allow(dead_code, reason = "listeners share the context"))]

#[cfg(feature = "server")]
mod acceptor;
#[cfg(feature = "server")]
mod address;
mod authorities;
#[cfg(feature = "server")]
mod auto;
mod connector;
mod context;
mod defects;
mod error;
mod expiry;
#[doc(hidden)]
pub mod fuzzing;
#[cfg(feature = "server")]
mod metrics;
mod options;
#[cfg(test)]
mod options_test;
mod pem_file;
#[cfg(feature = "server")]
mod pending;
mod reload;
mod reload_queue;
mod revocation;
#[cfg(test)]
#[cfg(feature = "server")]
mod revocation_test;
mod suites;
mod verifier;
mod web;
#[cfg(test)]
mod web_test;
mod x509;

use std::time::Duration;

#[cfg(feature = "server")]
pub use acceptor::{Acceptor, Denials, ListenerKind};
pub use authorities::Authorities;
#[cfg(feature = "server")]
pub use auto::{self_signed, self_signed_options};
pub use connector::{Connector, Protocol};
pub use context::Context;
pub use defects::Defect;
pub use error::{Error, describe};
pub use expiry::Expiry;
#[cfg(feature = "server")]
pub use metrics::register_metrics;
pub use options::{Options, Pem, Version};
pub use revocation::{Revocable, Revocations, serial_number};
pub use suites::is_cipher_suite;
pub use tokio_rustls::client::TlsStream as ClientStream;
pub use web::WebTrust;
pub use x509::Certificate;

/// An accepted connection.
pub type ServerStream<S> = tokio_rustls::server::TlsStream<Revocable<S>>;

/// The deadline of a handshake, including the checks that follow it.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The most unfinished handshakes of one [`Acceptor`]. One more evicts the oldest.
pub const HANDSHAKES_MAX: usize = 2048;

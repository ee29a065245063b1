//! etcd for Rust programs: the client, and with the feature `server` a member inside the process.
//!
//! Start with [`Client::connect`], or with `Server::builder`. `docs/client.md` and
//! `docs/embedding.md` have examples.
//!
//! Invariants: every type in a signature can be named through this crate. Without `server`, it does
//! not depend on the storage engine.

#[cfg(feature = "server")]
mod embedded;

pub use client::*;
#[cfg(feature = "server")]
pub use {
    config::Error as ConfigError,
    embedded::{Server, ServerBuilder, ServerError},
    server::{DiscoveryError, Error as MemberError},
};
pub use {prost, proto, tonic, types};

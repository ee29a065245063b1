//! The v2 proxy (`etcd --proxy`): forwards HTTP requests to the members of a cluster, which it
//! finds through their peer URLs.
//!
//! [`Proxy`] forwards requests. [`Refresher`] keeps its endpoints current, and the peer URLs in the
//! [`ClusterFile`]. Both dial through a [`Dialer`], which applies the read and write timeouts.
//!
//! Does not know: flags, listeners, CORS or discovery.
//!
//! Invariants: a request is sent to each endpoint at most once; at most one member executes a write;
//! responses are streamed, so waits work; the cluster file is replaced atomically.
//!
//! # Minor differences from Go etcd
//!
//! - The v2 proxy limits request bodies, and sends each CORS header once where Go sends both its
//!   own and the member's. Its auto-TLS certificates are in `fixtures/`, as a member's are.
//! - A fallback to the v2 proxy leaves no `member/` behind.

mod cluster_file;
mod dialer;
mod director;
mod metrics;
mod refresh;
mod reverse;

pub use cluster_file::ClusterFile;
pub use dialer::{Dialer, Timeouts};
pub use refresh::Refresher;
pub use reverse::{Proxy, ResponseBody};

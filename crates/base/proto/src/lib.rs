//! etcd's wire and storage messages, and its error table.
//!
//! The client API, the stored messages and the requests in the raft log are generated from the
//! `.proto` files in this crate's folder `proto/` (`../proto/proto` from another crate's build
//! script, which can generate services with `extern_path` to the types here). Raft's messages, WAL
//! records and snapshot files have custom codecs, because their bytes must match Go's exactly.
//!
//! The crate knows nothing of gRPC, files, threads or the meaning of a request.
//!
//! Invariants: encodings for storage are byte-identical to Go etcd's; untrusted bytes never cause a
//! panic, or an allocation larger than a constant multiple of their size.

pub mod access;
pub mod backup_state;
pub mod error;
pub mod inspection;
pub mod outage;
pub mod raftpb;
pub mod raw;
pub mod redacted;
pub mod self_check;
pub mod snappb;
pub mod space;
pub mod status_error;
pub mod varint;
pub mod version;
pub mod walpb;

mod kind;
mod nesting;
mod runtime;
mod secrets;
mod wire;

#[cfg(test)]
#[path = "golden_test.rs"]
mod golden;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod testing;

pub use kind::RequestKind;
pub use nesting::{NESTING_MAX, decode, decode_request};
pub use wire::DecodeError;

/// Defines a module with the generated messages of a package.
macro_rules! package {
    ($(#[$doc:meta])* $name:ident, $file:literal) => {
        $(#[$doc])*
        #[allow(missing_docs, clippy::all, clippy::pedantic)]
        pub mod $name {
            include!(concat!("../generated/", $file, ".rs"));
        }
    };
}

package!(
    /// Users and roles as stored.
    authpb, "authpb");
package!(
    /// The client API and the requests in the raft log.
    etcdserverpb, "etcdserverpb");
package!(
    /// Leases as stored.
    leasepb, "leasepb");
package!(
    /// Cluster membership requests in the raft log.
    membershippb, "membershippb");
package!(
    /// Key-values and events, as stored and as sent.
    mvccpb, "mvccpb");
package!(
    /// The Election service.
    v3electionpb, "v3electionpb");
package!(
    /// The Lock service.
    v3lockpb, "v3lockpb");

/// oxetcd's own packages, which Go etcd does not have.
pub mod oxetcd {
    package!(
        /// The Inspect service.
        v1, "oxetcd.v1");
}

/// gRPC's own packages.
pub mod grpc {
    /// gRPC's health check.
    pub mod health {
        package!(
            /// Version 1 of the health checking protocol.
            v1, "grpc.health.v1");
    }
}

/// The encoded `google.protobuf.FileDescriptorSet` of all `.proto` files here, their imports
/// included, with the names as etcd spells them.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("../generated/descriptors.bin");

//! The gRPC transport of the API: one small adapter per service.
//!
//! Converts tonic's requests into calls of [`service::Service`], and converts the responses, errors and
//! streams back. Does not know the store or HTTP routes. The use of tonic stays inside this crate.
//!
//! Invariant: an adapter makes no decisions; authorization and semantics belong to `api`.

mod adapter;
mod auth;
mod calls;
mod cluster;
mod codec;
mod election;
mod go_compat;
mod health;
mod kv;
mod lease;
mod lock;
mod maintenance;
mod metadata;
mod renewals;
mod routes;
mod stats;
mod status;
mod stream;
mod traffic;
mod unary;
mod watch;

pub use calls::Call;
pub use routes::{Grpc, ResponseFuture, Settings, is_grpc};
pub use unary::GrpcBody;

/// The generated services.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
mod grpc {
    pub mod etcdserverpb {
        tonic::include_proto!("etcdserverpb");
    }
    pub mod v3lockpb {
        tonic::include_proto!("v3lockpb");
    }
    pub mod v3electionpb {
        tonic::include_proto!("v3electionpb");
    }
    pub mod health {
        tonic::include_proto!("grpc.health.v1");
    }
}

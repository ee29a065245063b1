//! The generated gRPC clients, one module per protobuf package.

#![allow(missing_docs, clippy::all, clippy::pedantic)]

/// Package `etcdserverpb`.
pub mod etcdserverpb {
    include!("../generated/etcdserverpb.rs");
}
/// Package `v3lockpb`.
pub mod v3lockpb {
    include!("../generated/v3lockpb.rs");
}
/// Package `v3electionpb`.
pub mod v3electionpb {
    include!("../generated/v3electionpb.rs");
}
/// Package `grpc.health.v1`.
pub mod health {
    include!("../generated/grpc.health.v1.rs");
}
/// Package `oxetcd.v1`.
pub mod oxetcd {
    include!("../generated/oxetcd.v1.rs");
}

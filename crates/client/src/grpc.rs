//! The generated gRPC clients, one module per protobuf package.

#![allow(missing_docs, clippy::all, clippy::pedantic)]

/// Package `etcdserverpb`.
pub mod etcdserverpb {
    tonic::include_proto!("etcdserverpb");
}
/// Package `v3lockpb`.
pub mod v3lockpb {
    tonic::include_proto!("v3lockpb");
}
/// Package `v3electionpb`.
pub mod v3electionpb {
    tonic::include_proto!("v3electionpb");
}
/// Package `grpc.health.v1`.
pub mod health {
    tonic::include_proto!("grpc.health.v1");
}
/// Package `oxetcd.v1`.
pub mod oxetcd {
    tonic::include_proto!("oxetcd.v1");
}

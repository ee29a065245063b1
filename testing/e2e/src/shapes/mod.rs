//! Raw clients that record the *shape* of a response: its frames, chunks and header names.
//!
//! The protocols allow many shapes for one response, and client libraries hide them. But small clients
//! were tested only with Go etcd, and rely on its choices. A shape is text, with a line for each part.

pub mod grpc;
pub mod http1;

//! The client API of a real server: gRPC, the JSON gateway and the HTTP endpoints.

mod bad_endpoints;
mod bad_input;
mod bad_streams;
mod errors;
mod etcdctl;
mod everyday;
mod gateway;
mod http2_debug;
mod keys_only;
mod overload;
mod sequences;
mod shapes;
mod v2;
mod watch_keys;

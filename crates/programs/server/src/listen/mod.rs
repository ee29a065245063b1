//! The sockets, and the way from a connection to its handler.
//!
//! `listeners` binds and serves the sockets, with the TLS settings of `transport_security`. `router`
//! dispatches the requests of clients, and `peers` those of other members.

pub mod access;
pub mod data_requests;
pub mod descriptors;
pub mod gateway_metrics;
pub mod http2_debug;
pub mod listeners;
pub mod peers;
pub mod router;
pub mod transport_security;

#[cfg(test)]
mod listen_test;

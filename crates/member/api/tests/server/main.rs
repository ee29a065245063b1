//! Tests of the API on a member with real files, without a transport.
#![allow(clippy::unwrap_used)]

mod allocations;
mod auth;
mod borrowed;
mod calls;
mod cluster;
mod every_rpc;
mod fixture;
mod forwarded_leases;
mod header_term;
mod kv;
mod lagging;
mod large_response;
mod lease;
mod located_lists;
mod lost_rights;
mod maintenance;
mod partial_rights;
mod quotas;
mod range_stream;
mod refusals;
mod reports;
mod revocation;
mod shapes;
mod stepping;
mod tenants;
mod two_tenants;
mod waits;
mod watch;

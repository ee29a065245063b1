//! The v2 API (`--enable-v2`), mostly compared with Go etcd.

mod auth;
mod client;
mod generator;
mod mixed;
mod routes;
mod sequences;

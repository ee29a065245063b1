//! The typed API against real servers. Each scenario runs on oxetcd and on Go etcd.

#![allow(clippy::unwrap_used)]

mod admin;
mod auth;
mod balancing;
mod broken_leases;
mod broken_snapshots;
mod broken_watches;
mod contention;
mod endpoints;
mod http_proxy;
mod keys;
mod late_responses;
mod locks;
mod lost_locks;
mod namespaces;
mod recipes;
mod renewals;
mod resume;
mod retries;
mod scripted;
mod silent_members;
mod stream_ids;
mod streams;
mod support;
mod waits;

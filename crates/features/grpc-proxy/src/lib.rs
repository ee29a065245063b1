//! `etcd grpc-proxy`: implements [`service::Service`] on top of a cluster, and serves it with the
//! transports of a member.
//!
//! ```text
//! client -> grpc -> proxy -> kv (cache -> leasing -> store) -> upstream -> members
//!                         -> watches (stream -> cursor -> feed) ->
//!                         -> keep_alive ->
//! ```
//!
//! `cluster` has the background tasks that follow the cluster, and `program` the command line and
//! the listeners. The crate does not know the store, users or roles: members authorize everything.
//!
//! Invariants: a request is sent with its caller's token and no other identity. Whatever was
//! fetched with one token is returned only to callers with the same token, and only after a member
//! has accepted that token again.
//!
//! # Minor differences from Go etcd
//!
//! | case | Go | oxetcd |
//! |---|---|---|
//! | `RangeStream`, `MemberPromote` | not implemented | forwarded |
//! | `/health` under auth | 503 | 200 |
//! | `/proxy/health` | dials `--advertise-client-url` | is checked inside the process |
//! | call logging | logs whole messages | logs KV requests without their values, and each response's status |
//! | `--max-concurrent-streams` | does not apply to gRPC | applies to every HTTP/2 connection |
//! | a progress notification, at a watcher with a later start revision | forwarded | not forwarded |

mod call_log;
mod cluster;
mod keep_alive;
mod kv;
mod metrics;
mod program;
mod proxy;
mod session;
mod stream_renewals;
mod upstream;
mod watches;

pub use program::{Host, ROUTES, main};

//! The v2 HTTP API, as Go etcd 3.5 serves it under `--enable-v2`: keys, members, statistics and v2
//! auth (`docs/v2.md`).
//!
//! [`V2Api`] serves requests from a member's v2 store. [`Route`], [`Form`] and [`KeyRequest`] are
//! the request parser, which does no I/O. The crate does not know listeners, CORS or the host
//! whitelist. [`proxy`] is the v2 proxy mode.
//!
//! Invariants: a key request never leaves the store's directory for keys, and a user or role name
//! never leaves the directory for auth; membership changes go through the v3 API's authorization;
//! every body and path is bounded.
//!
//! # Minor differences from Go etcd
//!
//! | case | Go 3.5 | oxetcd |
//! |---|---|---|
//! | a `PUT` to a key that contains `/0/members/ID/attributes` | changes that member's attributes, or crashes every member | error 209 |
//! | a TTL beyond the year 2262 | wraps around, which can delete the key | never expires |
//! | a user or role name with `/` | a path in the store, also outside the users' directory | does not exist |
//! | a password above 72 bytes | status 500 | status 400 with the reason |
//! | malformed JSON for a member | the JSON parser's message | `Invalid JSON in request body.` |
//! | `PUT` to a removed member | status 500 | status 410 |
//! | bodies | forms up to 10 MiB | also JSON up to 1 MiB, and a write up to `--max-request-bytes` |
//! | listings without `sorted=true` | in any order | sorted |
//! | password hashes | cost 10 | `--bcrypt-cost` |
//! | `/v2/stats/self` of a leader that was cut off | still says leader | says follower |
//! | `/health`, `/livez`, `/readyz` | `/health` reads the v2 store; the others are missing | the same as without the flag |

mod api;
mod auth;
mod body;
mod keys;
mod members;
pub mod proxy;
mod reply;
mod route;
mod stats;

pub use api::{Options, V2Api};
pub use keys::{Form, KeyRequest, Wait};
pub use reply::Reply;
pub use route::Route;

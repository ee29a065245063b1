//! etcd's API as a trait, independent of both the transport and the implementation.
//!
//! `grpc`, `json-gateway` and `httpd` serve a [`Service`]; `api` implements it for a member, and
//! `grpc-proxy` for a proxy. This crate also has what implementations share: the [`check`]s of
//! requests, and the Lock and Election services as [`recipes`]. Each RPC is declared once, in the
//! [`table`].
//!
//! Invariant: streams buffer at most [`stream::STREAM_MESSAGES_MAX`] messages.

mod caller;
pub mod cancel_reason;
pub mod check;
mod chunked;
pub mod dispatch;
mod health;
mod method;
mod overlap;
pub mod recipes;
mod service;
pub mod stream;
pub mod table;
mod txn_count;
pub mod unsent;

pub use crate::service::{Attempt, Service, WatchStream};
pub use caller::{Caller, ClientApi, Remote, StreamLogin, is_proxy_header};
pub use chunked::{Chunked, Reply, Share};
pub use flow::ConnectionId;
pub use health::{Health, Read, Versions};
pub use method::{Kind, Method, Retry, Rule};
pub use proto::error::Status as Error;
pub use proto::inspection::{Child, Children, KeyHistory, KeyRevision, Sample, User};
pub use proto::outage::Outage;
pub use stream::{Replies, Requests, replies, requests};

//! The server side of an HTTP/2 connection (RFC 9113), as a state machine without I/O or a clock.
//!
//! A driver passes the bytes that it has read to [`Connection::next_event`], responds through the
//! `send_*` methods, and writes what [`Connection::output`] returns. Events borrow the input and
//! not the connection, so the driver may respond while it handles one.
//!
//! A small call costs no allocation and no hashing:
//! - Request bodies are slices of the input.
//! - A header is validated and parsed ([`Meaning`]) once, when it enters the HPACK table.
//! - Response headers use no dynamic table, so they can be constants ([`block`]).
//! - Small responses are encoded directly into the output buffer. Larger ones wait in their
//!   stream's queue, by reference, and the streams take turns of a full frame's bytes.
//!
//! Invariants:
//! - Work is linear in the input, plus at most one pass over the streams per input buffer. Floods
//!   of PING, SETTINGS, RST_STREAM or empty frames therefore need no limit of their own, and the
//!   size of the driver's reads decides the fairness between connections.
//! - Memory is bounded by [`Config`] and the constants beside it, provided that the driver obeys
//!   [`Connection::wants_input`] and limits its responses by [`Connection::buffered`].
//! - A stream yields no event after the caller has ended or reset it, or after [`Event::Reset`].
//!
//! Server push, priorities and extended CONNECT are not supported. As in Go, field values may start
//! or end with whitespace, and `:authority` may be any field value.
//!
//! No test tier runs the conformance suites `h2spec -P /version` and `httpwg`. For them, start a
//! server with `--max-concurrent-streams=100`, because h2spec opens as many streams as a server
//! advertises. Cases that send a bad frame after a valid head can fail when the response is faster.

mod backlog;
pub mod block;
mod config;
mod connection;
mod error;
mod exchange;
mod frame;
mod head;
pub mod hpack;
mod output;
mod pings;
mod streams;
mod window;

pub use config::{Config, Keepalive};
pub use connection::{Connection, Event};
pub use error::{Closed, ErrorCode};
pub use exchange::Exchange;
pub use frame::PREFACE;
pub use head::Head;
pub use hpack::{Field, Meaning};
pub use streams::Stream;

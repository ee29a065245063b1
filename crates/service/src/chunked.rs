//! Range responses that are too large to be held in memory while a client receives them.

use bytes::Bytes;
use proto::raw;

use crate::Replies;

/// The response to `KV.Range`, for a transport that can send one message in pieces.
#[derive(Debug)]
pub enum RangeReply {
    /// A response that is in memory.
    Whole(raw::RangeResponse),
    /// A response that is read from the store while it is sent.
    Chunked(ChunkedRange),
}

/// An encoded `RangeResponse` in pieces.
#[derive(Debug)]
pub struct ChunkedRange {
    /// The response's `count`.
    pub count: i64,
    /// The total length of the chunks, unless one is an error.
    pub bytes: usize,
    /// The pieces, in order. Only a few are read ahead of the caller.
    pub chunks: Replies<Bytes>,
}

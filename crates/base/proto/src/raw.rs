//! Raw variants of the hot-path responses, which hold key-values and events as already encoded
//! bytes.
//!
//! A stored record is an encoded `mvccpb.KeyValue`, and on the wire a bytes field is
//! indistinguishable from a message field. A raw message therefore encodes to the same bytes as the
//! generated message of the same name in [`etcdserverpb`] or [`mvccpb`], without decoding any
//! record.
//!
//! The bytes are not validated; the caller must supply valid encodings.
//!
//! Invariant: for every generated message `m`, the raw message converted from `&m` encodes to the
//! same bytes as `m`, and so does a raw message decoded from those bytes.

use bytes::{Buf, BufMut, Bytes};
use prost::{DecodeError, Message, Oneof};

use crate::etcdserverpb::{self, ResponseHeader};
use crate::mvccpb;
use crate::runtime::encoding::{self, DecodeContext, WireType};

/// The raw form of [`etcdserverpb::RangeResponse`].
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "crate::runtime")]
pub struct RangeResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Encoded [`mvccpb::KeyValue`]s.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub kvs: Vec<Bytes>,
    /// Whether the range has more keys than were returned.
    #[prost(bool, tag = "3")]
    pub more: bool,
    /// The total number of keys in the range.
    #[prost(int64, tag = "4")]
    pub count: i64,
}

/// The raw form of [`etcdserverpb::RangeStreamResponse`].
#[derive(Clone, Default, Debug)]
pub struct RangeStreamResponse {
    /// One chunk of the range.
    pub range_response: Option<RangeResponse>,
    /// The encoding of the chunk's field `kvs`, if its key-values are slices of that; otherwise
    /// empty. A transport may send it in their place, and save a copy. It is no field of the
    /// message, so all others can ignore it.
    pub encoded_kvs: Bytes,
}

impl RangeStreamResponse {
    /// The number of the field `range_response`.
    const RANGE_RESPONSE: u32 = 1;
}

impl From<RangeResponse> for RangeStreamResponse {
    fn from(chunk: RangeResponse) -> Self {
        Self { range_response: Some(chunk), encoded_kvs: Bytes::new() }
    }
}

impl PartialEq for RangeStreamResponse {
    fn eq(&self, other: &Self) -> bool {
        self.range_response == other.range_response
    }
}

/// prost cannot derive a message with a member that is no field.
impl Message for RangeStreamResponse {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        if let Some(chunk) = &self.range_response {
            encoding::message::encode(Self::RANGE_RESPONSE, chunk, buffer);
        }
    }

    fn merge_field(
        &mut self,
        number: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        if number != Self::RANGE_RESPONSE {
            return encoding::skip_field(wire_type, number, buffer, context);
        }
        self.encoded_kvs.clear();
        let chunk = self.range_response.get_or_insert_default();
        encoding::message::merge(wire_type, chunk, buffer, context)
    }

    fn encoded_len(&self) -> usize {
        let chunk = self.range_response.as_ref();
        chunk.map_or(0, |chunk| encoding::message::encoded_len(Self::RANGE_RESPONSE, chunk))
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

/// The raw form of [`etcdserverpb::PutResponse`].
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "crate::runtime")]
pub struct PutResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// An encoded [`mvccpb::KeyValue`].
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub prev_kv: Option<Bytes>,
}

/// The raw form of [`etcdserverpb::DeleteRangeResponse`].
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "crate::runtime")]
pub struct DeleteRangeResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The number of keys deleted.
    #[prost(int64, tag = "2")]
    pub deleted: i64,
    /// Encoded [`mvccpb::KeyValue`]s.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub prev_kvs: Vec<Bytes>,
}

/// The raw form of [`etcdserverpb::TxnResponse`].
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "crate::runtime")]
pub struct TxnResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Whether all compares held, so that the `success` branch ran.
    #[prost(bool, tag = "2")]
    pub succeeded: bool,
    /// One response per operation of the branch that ran.
    #[prost(message, repeated, tag = "3")]
    pub responses: Vec<ResponseOp>,
}

/// The raw form of [`etcdserverpb::ResponseOp`].
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "crate::runtime")]
pub struct ResponseOp {
    /// The response to one operation of a transaction.
    #[prost(oneof = "Response", tags = "1, 2, 3, 4")]
    pub response: Option<Response>,
}

/// The raw form of [`etcdserverpb::response_op::Response`].
#[derive(Clone, PartialEq, Oneof)]
#[prost(prost_path = "crate::runtime")]
#[allow(missing_docs)]
pub enum Response {
    #[prost(message, tag = "1")]
    ResponseRange(RangeResponse),
    #[prost(message, tag = "2")]
    ResponsePut(PutResponse),
    #[prost(message, tag = "3")]
    ResponseDeleteRange(DeleteRangeResponse),
    #[prost(message, tag = "4")]
    ResponseTxn(TxnResponse),
}

/// The raw form of [`etcdserverpb::WatchResponse`].
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "crate::runtime")]
pub struct WatchResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The id of the watcher that this response is for.
    #[prost(int64, tag = "2")]
    pub watch_id: i64,
    /// Whether this responds to a create request.
    #[prost(bool, tag = "3")]
    pub created: bool,
    /// Whether the watcher is canceled.
    #[prost(bool, tag = "4")]
    pub canceled: bool,
    /// The compact revision, if the watcher was canceled by compaction.
    #[prost(int64, tag = "5")]
    pub compact_revision: i64,
    /// Why the watcher was canceled.
    #[prost(string, tag = "6")]
    pub cancel_reason: String,
    /// Whether more fragments of this response follow.
    #[prost(bool, tag = "7")]
    pub fragment: bool,
    /// Encoded [`mvccpb::Event`]s, each encoded once for any number of watchers ([`Event`]).
    #[prost(bytes = "bytes", repeated, tag = "11")]
    pub events: Vec<Bytes>,
}

/// The raw form of [`mvccpb::Event`].
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "crate::runtime")]
pub struct Event {
    /// Whether the event is a put or a delete.
    #[prost(enumeration = "mvccpb::event::EventType", tag = "1")]
    pub r#type: i32,
    /// An encoded [`mvccpb::KeyValue`].
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub kv: Option<Bytes>,
    /// An encoded [`mvccpb::KeyValue`].
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub prev_kv: Option<Bytes>,
}

fn encoded<M: Message>(message: &M) -> Bytes {
    message.encode_to_vec().into()
}

impl From<&etcdserverpb::RangeResponse> for RangeResponse {
    fn from(generated: &etcdserverpb::RangeResponse) -> Self {
        let etcdserverpb::RangeResponse { header, kvs, more, count } = generated;
        let kvs = kvs.iter().map(encoded).collect();
        Self { header: *header, kvs, more: *more, count: *count }
    }
}

impl From<&etcdserverpb::RangeStreamResponse> for RangeStreamResponse {
    fn from(generated: &etcdserverpb::RangeStreamResponse) -> Self {
        let range_response = generated.range_response.as_ref().map(Into::into);
        Self { range_response, encoded_kvs: Bytes::new() }
    }
}

impl From<&etcdserverpb::PutResponse> for PutResponse {
    fn from(generated: &etcdserverpb::PutResponse) -> Self {
        Self { header: generated.header, prev_kv: generated.prev_kv.as_ref().map(encoded) }
    }
}

impl From<&etcdserverpb::DeleteRangeResponse> for DeleteRangeResponse {
    fn from(generated: &etcdserverpb::DeleteRangeResponse) -> Self {
        let etcdserverpb::DeleteRangeResponse { header, deleted, prev_kvs } = generated;
        let prev_kvs = prev_kvs.iter().map(encoded).collect();
        Self { header: *header, deleted: *deleted, prev_kvs }
    }
}

impl From<&etcdserverpb::TxnResponse> for TxnResponse {
    fn from(generated: &etcdserverpb::TxnResponse) -> Self {
        let etcdserverpb::TxnResponse { header, succeeded, responses } = generated;
        let responses = responses.iter().map(Into::into).collect();
        Self { header: *header, succeeded: *succeeded, responses }
    }
}

impl From<&etcdserverpb::ResponseOp> for ResponseOp {
    fn from(generated: &etcdserverpb::ResponseOp) -> Self {
        use etcdserverpb::response_op::Response as Generated;
        let response = generated.response.as_ref().map(|response| match response {
            Generated::ResponseRange(range) => Response::ResponseRange(range.into()),
            Generated::ResponsePut(put) => Response::ResponsePut(put.into()),
            Generated::ResponseDeleteRange(delete) => Response::ResponseDeleteRange(delete.into()),
            Generated::ResponseTxn(txn) => Response::ResponseTxn(txn.into()),
        });
        Self { response }
    }
}

impl From<&etcdserverpb::WatchResponse> for WatchResponse {
    fn from(generated: &etcdserverpb::WatchResponse) -> Self {
        let generated = generated.clone();
        Self {
            header: generated.header,
            watch_id: generated.watch_id,
            created: generated.created,
            canceled: generated.canceled,
            compact_revision: generated.compact_revision,
            cancel_reason: generated.cancel_reason,
            fragment: generated.fragment,
            events: generated.events.iter().map(encoded).collect(),
        }
    }
}

impl From<&mvccpb::Event> for Event {
    fn from(generated: &mvccpb::Event) -> Self {
        Self {
            r#type: generated.r#type,
            kv: generated.kv.as_ref().map(encoded),
            prev_kv: generated.prev_kv.as_ref().map(encoded),
        }
    }
}

#[cfg(test)]
#[path = "raw_test.rs"]
mod tests;

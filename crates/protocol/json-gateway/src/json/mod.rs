//! The protobuf JSON mapping, as Go etcd configures it: original field names, no zero values,
//! unknown fields and unknown enum names ignored. Unlike in Go, they must not change a transaction's
//! guard.
//!
//! A request passes three steps: [`Splitter`] finds and validates one JSON value in a byte stream,
//! [`to_protobuf`] transcodes the value to the protobuf wire format, and `proto::decode` builds the
//! message. A response is encoded as for gRPC, then transcoded by [`from_protobuf`]; that also
//! covers `proto::raw` messages, which hold encoded records.
//!
//! The message descriptors drive both directions. Only the field types that etcd's API uses are
//! supported: no maps, floats or well-known types.
//!
//! Invariant: no step recurses, so the stack use does not depend on the input.

mod decode;
mod encode;
mod guards;
mod scalar;
mod split;

pub use decode::to_protobuf;
pub(crate) use encode::Transcoder;
pub use encode::from_protobuf;
pub use split::Splitter;

/// Why JSON was rejected. The texts follow Go's `encoding/json` and `protojson`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The text is not JSON, or does not fit the message type. Never contains a password.
    #[error("{0}")]
    Invalid(String),
    /// Messages are nested deeper than [`proto::NESTING_MAX`].
    #[error("exceeded max recursion depth")]
    TooDeep,
    /// One JSON value is longer than the limit.
    #[error("grpc: received message larger than max (more than {limit} bytes of JSON)")]
    TooLong {
        /// The limit in bytes.
        limit: usize,
    },
}

/// A single, syntactically valid JSON value. Only [`Splitter`] creates one.
#[derive(Clone, PartialEq, Eq)]
pub struct Value(Vec<u8>);

impl Value {
    /// The value's text, without surrounding whitespace.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Shows only the length, because the text may contain a password.
impl std::fmt::Debug for Value {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Value({} bytes)", self.0.len())
    }
}

const fn is_whitespace(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

#[cfg(test)]
mod json_test;

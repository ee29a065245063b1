//! A protobuf codec for the messages whose bytes must match Go's exactly.
//!
//! Each message implements two methods: [`Fields::write`] emits its fields in Go's order, and
//! [`Fields::merge_field`] accepts them in any order. This module handles lengths, nesting, unknown
//! fields and malformed input for all of them, and defines no message itself.
//!
//! Invariants: `encoded_len` equals the length that `encode` writes; a reader never reads past its
//! end, and `at <= end <= bytes.len()`; decoding allocates only for elements that are present in
//! the input.

use bytes::{BufMut, Bytes};

use crate::varint;

/// The maximum nesting depth of messages. Raft's messages never exceed 6.
const NESTING_MAX: u32 = 16;

/// Why a message could not be decoded.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeError {
    /// The bytes violate the wire format, or a field has the wrong wire type.
    #[error("malformed message at byte {offset}: {reason}")]
    Malformed {
        /// The byte offset from the start of the outermost message.
        offset: usize,
        /// What is wrong at that offset.
        reason: &'static str,
    },
    /// Messages are nested too deeply to decode safely.
    #[error("message is nested more than {limit} levels deep")]
    TooDeep {
        /// The maximum depth, including the outermost message.
        limit: u32,
    },
    /// The generated decoder rejected the bytes.
    #[error("{0}")]
    Refused(#[from] prost::DecodeError),
}

impl DecodeError {
    /// Whether the error is invalid UTF-8 in a string field.
    #[must_use]
    pub fn is_of_text(&self) -> bool {
        matches!(self, Self::Refused(error) if error.to_string().contains("UTF-8"))
    }
}

/// A message in this module's codec.
pub(crate) trait Fields: Default {
    /// Emits every field to be encoded, in order.
    fn write(&self, out: &mut impl Sink);

    /// Merges one field, skipping unknown ones. If a field occurs twice, a message is merged and a
    /// scalar is replaced.
    fn merge_field(&mut self, number: u32, value: Value<'_>) -> Result<(), DecodeError>;

    /// Called after the last field is merged.
    fn finish(&mut self) {}
}

/// Receives the fields of a message, either to encode them or to sum their lengths.
pub(crate) trait Sink {
    fn varint(&mut self, number: u32, value: u64);
    fn bytes(&mut self, number: u32, value: &[u8]);
    fn message(&mut self, number: u32, message: &impl Fields);

    /// Emits a bytes field unless it is empty, as Go omits nil.
    fn nonempty_bytes(&mut self, number: u32, value: &[u8]) {
        if !value.is_empty() {
            self.bytes(number, value);
        }
    }

    fn varints(&mut self, number: u32, values: &[u64]) {
        for value in values {
            self.varint(number, *value);
        }
    }
}

/// The length of a message's encoding.
pub(crate) fn encoded_len(message: &impl Fields) -> usize {
    length_of(|length| message.write(length))
}

/// The encoded length of the fields that `write` emits.
pub(crate) fn length_of(write: impl FnOnce(&mut Length)) -> usize {
    let mut length = Length(0);
    write(&mut length);
    length.0
}

/// Encodes a message. Panics if the buffer is too small and cannot grow.
pub(crate) fn encode(message: &impl Fields, out: &mut impl BufMut) {
    message.write(&mut Encoder::new(out));
}

/// Decodes a message that spans all of `bytes`. The result's bytes fields share its memory.
pub(crate) fn decode<M: Fields>(bytes: &Bytes) -> Result<M, DecodeError> {
    let mut message = M::default();
    let reader = Reader { bytes, at: 0, end: bytes.len(), nesting: 1 };
    reader.merge_into(&mut message)?;
    Ok(message)
}

const VARINT: u32 = 0;
const FIXED64: u32 = 1;
const BYTES: u32 = 2;
const GROUP_BEGIN: u32 = 3;
const GROUP_END: u32 = 4;
const FIXED32: u32 = 5;

/// A sink that sums the encoded lengths of fields.
pub(crate) struct Length(usize);

impl Length {
    fn key(&mut self, number: u32) {
        self.0 += varint::len(u64::from(number << 3));
    }
}

impl Sink for Length {
    fn varint(&mut self, number: u32, value: u64) {
        self.key(number);
        self.0 += varint::len(value);
    }

    fn bytes(&mut self, number: u32, value: &[u8]) {
        self.key(number);
        self.0 += varint::len(value.len() as u64) + value.len();
    }

    fn message(&mut self, number: u32, message: &impl Fields) {
        self.key(number);
        let length = encoded_len(message);
        self.0 += varint::len(length as u64) + length;
    }
}

/// A sink that encodes fields into a buffer.
pub(crate) struct Encoder<'a, B> {
    out: &'a mut B,
}

impl<'a, B: BufMut> Encoder<'a, B> {
    pub(crate) fn new(out: &'a mut B) -> Self {
        Self { out }
    }

    fn key(&mut self, number: u32, wire_type: u32) {
        varint::put(self.out, u64::from(number << 3 | wire_type));
    }
}

impl<B: BufMut> Sink for Encoder<'_, B> {
    fn varint(&mut self, number: u32, value: u64) {
        self.key(number, VARINT);
        varint::put(self.out, value);
    }

    fn bytes(&mut self, number: u32, value: &[u8]) {
        self.key(number, BYTES);
        varint::put(self.out, value.len() as u64);
        self.out.put_slice(value);
    }

    fn message(&mut self, number: u32, message: &impl Fields) {
        self.key(number, BYTES);
        varint::put(self.out, encoded_len(message) as u64);
        message.write(self);
    }
}

/// A field's undecoded value.
pub(crate) enum Value<'a> {
    Varint {
        value: u64,
        offset: usize,
    },
    Bytes(Reader<'a>),
    /// A fixed-width number or a group, which no message here has.
    Other {
        offset: usize,
    },
}

impl<'a> Value<'a> {
    pub(crate) fn varint(self) -> Result<u64, DecodeError> {
        match self {
            Self::Varint { value, .. } => Ok(value),
            other => Err(other.mismatch("expected a varint")),
        }
    }

    pub(crate) fn bool(self) -> Result<bool, DecodeError> {
        Ok(self.varint()? != 0)
    }

    /// Decodes an enum value with the given conversion.
    pub(crate) fn named<T>(self, known: impl Fn(u64) -> Option<T>) -> Result<T, DecodeError> {
        let offset = self.offset();
        known(self.varint()?).ok_or(DecodeError::Malformed { offset, reason: "unknown enum value" })
    }

    /// A slice that shares the message's memory.
    pub(crate) fn bytes(self) -> Result<Bytes, DecodeError> {
        let reader = self.reader()?;
        Ok(reader.bytes.slice(reader.at..reader.end))
    }

    /// Merges a message field.
    pub(crate) fn merge_into(self, message: &mut impl Fields) -> Result<(), DecodeError> {
        self.reader()?.merge_into(message)
    }

    pub(crate) fn message<M: Fields>(self) -> Result<M, DecodeError> {
        let mut message = M::default();
        self.merge_into(&mut message)?;
        Ok(message)
    }

    /// Appends one element of a repeated number, or several packed ones.
    pub(crate) fn push_varints(self, into: &mut Vec<u64>) -> Result<(), DecodeError> {
        match self {
            Self::Varint { value, .. } => into.push(value),
            other => {
                let mut reader = other.reader()?;
                while reader.at < reader.end {
                    into.push(reader.raw_varint()?);
                }
            }
        }
        Ok(())
    }

    fn reader(self) -> Result<Reader<'a>, DecodeError> {
        match self {
            Self::Bytes(reader) => Ok(reader),
            other => Err(other.mismatch("expected a length-delimited field")),
        }
    }

    fn offset(&self) -> usize {
        match self {
            Self::Varint { offset, .. } | Self::Other { offset } => *offset,
            Self::Bytes(reader) => reader.at,
        }
    }

    fn mismatch(&self, reason: &'static str) -> DecodeError {
        DecodeError::Malformed { offset: self.offset(), reason }
    }
}

/// A cursor over a range of the input.
pub(crate) struct Reader<'a> {
    bytes: &'a Bytes,
    at: usize,
    end: usize,
    nesting: u32,
}

impl<'a> Reader<'a> {
    fn merge_into(mut self, message: &mut impl Fields) -> Result<(), DecodeError> {
        if self.nesting > NESTING_MAX {
            return Err(DecodeError::TooDeep { limit: NESTING_MAX });
        }
        while self.at < self.end {
            let (number, value) = self.field()?;
            message.merge_field(number, value)?;
        }
        message.finish();
        Ok(())
    }

    fn malformed(&self, reason: &'static str) -> DecodeError {
        DecodeError::Malformed { offset: self.at, reason }
    }

    fn field(&mut self) -> Result<(u32, Value<'a>), DecodeError> {
        let offset = self.at;
        let (number, wire_type) = self.key()?;
        let value = match wire_type {
            VARINT => Value::Varint { value: self.raw_varint()?, offset },
            BYTES => Value::Bytes(self.delimited()?),
            GROUP_END => return Err(self.malformed("unexpected end of group")),
            _ => {
                self.skip(wire_type)?;
                Value::Other { offset }
            }
        };
        Ok((number, value))
    }

    fn key(&mut self) -> Result<(u32, u32), DecodeError> {
        let key = self.raw_varint()?;
        let number = u32::try_from(key >> 3).unwrap_or(u32::MAX);
        if number == 0 || number > 0x1fff_ffff {
            return Err(self.malformed("invalid field number"));
        }
        Ok((number, (key & 7) as u32))
    }

    fn raw_varint(&mut self) -> Result<u64, DecodeError> {
        let mut rest = &self.bytes[self.at..self.end];
        let value = varint::take(&mut rest);
        self.at = self.end - rest.len();
        value.map_err(|error| self.malformed(error.reason()))
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], DecodeError> {
        if count > self.end - self.at {
            return Err(self.malformed("the message ends inside a field"));
        }
        let taken = &self.bytes[self.at..self.at + count];
        self.at += count;
        Ok(taken)
    }

    fn delimited(&mut self) -> Result<Reader<'a>, DecodeError> {
        let length = self.raw_varint()?;
        let at = self.at;
        self.take(usize::try_from(length).unwrap_or(usize::MAX))?;
        Ok(Reader { bytes: self.bytes, at, end: self.at, nesting: self.nesting + 1 })
    }

    /// Skips a value of a wire type that no message here uses. Nested groups are counted instead of
    /// recursed into.
    fn skip(&mut self, wire_type: u32) -> Result<(), DecodeError> {
        let mut open_groups = 0_usize;
        let mut wire_type = wire_type;
        loop {
            match wire_type {
                VARINT => _ = self.raw_varint()?,
                FIXED64 => _ = self.take(8)?,
                BYTES => _ = self.delimited()?,
                GROUP_BEGIN => open_groups += 1,
                GROUP_END => open_groups -= 1,
                FIXED32 => _ = self.take(4)?,
                _ => return Err(self.malformed("unknown wire type")),
            }
            if open_groups == 0 {
                return Ok(());
            }
            wire_type = self.key()?.1;
        }
    }
}

/// Implements `encoded_len`, `encode`, `encode_to_vec` and `decode` for messages.
macro_rules! codec {
    ($($message:ty),+ $(,)?) => {$(
        impl $message {
            /// The number of bytes that [`encode`](Self::encode) writes.
            #[must_use]
            pub fn encoded_len(&self) -> usize {
                $crate::wire::encoded_len(self)
            }

            /// Encodes the message, byte for byte as Go does.
            ///
            /// # Panics
            /// If the buffer is too small and cannot grow. `Vec` and `BytesMut` can grow.
            pub fn encode(&self, out: &mut impl bytes::BufMut) {
                $crate::wire::encode(self, out);
            }

            /// Encodes the message into an exactly sized allocation.
            #[must_use]
            pub fn encode_to_vec(&self) -> Vec<u8> {
                let mut out = Vec::with_capacity(self.encoded_len());
                self.encode(&mut out);
                out
            }

            /// Decodes a message that spans all of `bytes`. Fields may be in any order or missing;
            /// unknown ones are skipped. The result's bytes fields share the memory of `bytes`.
            ///
            /// # Errors
            /// If the bytes are not a valid encoding of this message.
            pub fn decode(bytes: impl Into<bytes::Bytes>) -> Result<Self, $crate::DecodeError> {
                $crate::wire::decode(&bytes.into())
            }
        }
    )+};
}
pub(crate) use codec;

/// Implements `from_number` for an enum.
macro_rules! from_number {
    ($name:ident { $($variant:ident),+ $(,)? }) => {
        impl $name {
            /// The variant with this number on the wire.
            #[must_use]
            pub fn from_number(number: u64) -> Option<Self> {
                match number {
                    $(number if number == Self::$variant as u64 => Some(Self::$variant),)+
                    _ => None,
                }
            }
        }
    };
}
pub(crate) use from_number;

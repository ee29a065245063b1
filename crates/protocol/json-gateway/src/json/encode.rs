//! Transcodes an encoded protobuf message to JSON, whole or piece by piece.
//!
//! Expects what a protobuf encoder writes: the elements of a repeated field are adjacent, and zero
//! values of fields without presence are omitted.

use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

/// The most bytes of a field's key and its number or length.
const FIELD_HEAD_BYTES_MAX: usize = 15;

/// A message that is being written.
struct Frame {
    message: MessageDescriptor,
    /// The position in the input at which it ends.
    end: usize,
    /// The field that was written last. If it is repeated, its array is still open.
    last: Option<FieldDescriptor>,
}

/// Transcodes one message, whose pieces may be cut anywhere. It holds back a few bytes between
/// pieces, or an incomplete field that is neither a message nor of type `bytes`.
pub(crate) struct Transcoder {
    stack: Vec<Frame>,
    /// The bytes of input that were transcoded.
    position: usize,
    /// The input after `position` that was received.
    held: Vec<u8>,
    /// The position at which the `bytes` field that is being written ends.
    bytes_end: Option<usize>,
}

/// Appends the JSON form of an encoded `message` to `output`, on one line. Returns `None` if the
/// bytes are not such a message.
#[must_use]
pub fn from_protobuf(message: &MessageDescriptor, bytes: &[u8], output: &mut String) -> Option<()> {
    let mut transcoder = Transcoder::new(message, bytes.len(), output);
    transcoder.push(bytes, output)?;
    transcoder.stack.is_empty().then_some(())
}

impl Transcoder {
    /// Begins a message whose encoding has `len` bytes.
    pub(crate) fn new(message: &MessageDescriptor, len: usize, output: &mut String) -> Self {
        output.push('{');
        let stack = vec![Frame { message: message.clone(), end: len, last: None }];
        Self { stack, position: 0, held: Vec::new(), bytes_end: None }
    }

    /// Transcodes as much as the next piece allows. Returns `None` if the message is malformed.
    pub(crate) fn push(&mut self, piece: &[u8], output: &mut String) -> Option<()> {
        let mut joined = std::mem::take(&mut self.held);
        let mut rest = piece;
        if !joined.is_empty() {
            joined.extend_from_slice(piece);
            rest = &joined;
        }

        while let Some(frame) = self.stack.last() {
            let left = frame.end - self.position;
            if left == 0 {
                frame.close_list(output);
                output.push('}');
                self.stack.pop();
                continue;
            }

            let input = &rest[..left.min(rest.len())];
            let used = match self.bytes_end {
                Some(end) => self.write_bytes(input, end, output),
                // The field's head may be cut, which `write_field` would take for malformed input.
                None if input.len() < left.min(FIELD_HEAD_BYTES_MAX) => 0,
                None => self.write_field(input, output)?,
            };
            if used == 0 {
                break;
            }
            self.position += used;
            rest = &rest[used..];
        }

        self.held = rest.to_vec();
        Some(())
    }

    /// Continues a `bytes` field, in whole groups of base64. Returns the bytes of input used.
    fn write_bytes(&mut self, input: &[u8], end: usize, output: &mut String) -> usize {
        let left = end - self.position;
        let used = if left <= input.len() { left } else { input.len() / 3 * 3 };
        STANDARD.encode_string(&input[..used], output);
        if used == left {
            output.push('"');
            self.bytes_end = None;
        }
        used
    }

    /// Writes or opens the next field. Returns the bytes of input used, or 0 if more are needed.
    fn write_field(&mut self, input: &[u8], output: &mut String) -> Option<usize> {
        let frame = self.stack.last_mut()?;
        let mut rest = input;
        let (tag, wire_type) = decode_key(&mut rest).ok()?;
        let (number, len) = match wire_type {
            WireType::Varint => (decode_varint(&mut rest).ok()?, 0),
            WireType::LengthDelimited => (0, usize::try_from(decode_varint(&mut rest).ok()?).ok()?),
            WireType::SixtyFourBit => (0, 8),
            WireType::ThirtyTwoBit => (0, 4),
            WireType::StartGroup | WireType::EndGroup => return None,
        };
        let head = input.len() - rest.len();
        let end = (self.position + head).checked_add(len).filter(|end| *end <= frame.end)?;

        let Some(field) = frame.message.get_field(tag) else {
            // A record that a newer etcd stored may have more fields.
            return Some(if len <= rest.len() { head + len } else { 0 });
        };
        let kind = field.kind();
        // Only messages and bytes are written in pieces. Any other value must be complete.
        if len > rest.len() && !matches!(kind, Kind::Message(_) | Kind::Bytes) {
            return Some(0);
        }

        frame.begin_value(field, output);
        match (wire_type, kind) {
            (WireType::Varint, kind) => write_number(&kind, number, output)?,
            (WireType::LengthDelimited, Kind::Message(message)) => {
                output.push('{');
                self.stack.push(Frame { message, end, last: None });
                return Some(head);
            }
            (WireType::LengthDelimited, Kind::Bytes) => {
                output.push_str(if len == 0 { "\"\"" } else { "\"" });
                self.bytes_end = (len > 0).then_some(end);
                return Some(head);
            }
            (WireType::LengthDelimited, Kind::String) => {
                let text = String::from_utf8_lossy(&rest[..len]);
                output.push_str(&serde_json::to_string(&text).ok()?);
            }
            (WireType::LengthDelimited, kind) => {
                let mut packed = &rest[..len];
                write_number(&kind, decode_varint(&mut packed).ok()?, output)?;
                while !packed.is_empty() {
                    output.push(',');
                    write_number(&kind, decode_varint(&mut packed).ok()?, output)?;
                }
            }
            _ => return None,
        }
        Some(head + len)
    }
}

impl Frame {
    /// Writes what precedes a value: a comma inside the open array, or else the field's name.
    fn begin_value(&mut self, field: FieldDescriptor, output: &mut String) {
        if let Some(last) = &self.last {
            if last.number() == field.number() && field.is_list() {
                output.push(',');
                return;
            }
            self.close_list(output);
            output.push(',');
        }
        output.push('"');
        output.push_str(field.name());
        output.push_str(if field.is_list() { "\":[" } else { "\":" });
        self.last = Some(field);
    }

    fn close_list(&self, output: &mut String) {
        if self.last.as_ref().is_some_and(FieldDescriptor::is_list) {
            output.push(']');
        }
    }
}

/// Writes a varint. 64-bit integers are strings, because JSON parsers round large numbers.
fn write_number(kind: &Kind, number: u64, output: &mut String) -> Option<()> {
    let written = match kind {
        Kind::Bool => write!(output, "{}", number != 0),
        Kind::Int64 => write!(output, "\"{}\"", number.cast_signed()),
        Kind::Uint64 => write!(output, "\"{number}\""),
        Kind::Uint32 => write!(output, "{}", number as u32),
        Kind::Enum(values) => match values.get_value(number as i32) {
            Some(value) => write!(output, "\"{}\"", value.name()),
            None => write!(output, "{}", number as i32),
        },
        _ => return None,
    };
    written.ok()
}

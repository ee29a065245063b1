//! Transcodes an encoded protobuf message to JSON.
//!
//! Expects what a protobuf encoder writes: the elements of a repeated field are adjacent, and zero
//! values of fields without presence are omitted.

use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

/// A message that is being written.
struct Frame<'a> {
    message: MessageDescriptor,
    /// The fields that have not been read yet.
    rest: &'a [u8],
    /// The field that was written last. If it is repeated, its array is still open.
    last: Option<FieldDescriptor>,
}

/// Appends the JSON form of an encoded `message` to `output`, on one line. Returns `None` if the
/// bytes are not such a message.
#[must_use]
pub fn from_protobuf(message: &MessageDescriptor, bytes: &[u8], output: &mut String) -> Option<()> {
    output.push('{');
    let mut stack = vec![Frame { message: message.clone(), rest: bytes, last: None }];
    while let Some(frame) = stack.last_mut() {
        if frame.rest.is_empty() {
            frame.close_list(output);
            output.push('}');
            stack.pop();
        } else {
            let nested = frame.write_field(output)?;
            stack.extend(nested);
        }
    }
    Some(())
}

impl<'a> Frame<'a> {
    /// Writes the next field. The inner option is the frame of a sub-message that was opened.
    fn write_field(&mut self, output: &mut String) -> Option<Option<Self>> {
        let (number, wire_type) = decode_key(&mut self.rest).ok()?;
        let Some(field) = self.message.get_field(number) else {
            // A record that a newer etcd stored may have more fields. None of them is a group.
            (wire_type != WireType::StartGroup).then_some(())?;
            skip_field(wire_type, number, &mut self.rest, DecodeContext::default()).ok()?;
            return Some(None);
        };
        let kind = field.kind();
        self.begin_value(field, output);
        match (wire_type, &kind) {
            (WireType::Varint, _) => write_number(&kind, &mut self.rest, output)?,
            (WireType::LengthDelimited, Kind::Message(message)) => {
                output.push('{');
                let rest = self.delimited()?;
                return Some(Some(Self { message: message.clone(), rest, last: None }));
            }
            (WireType::LengthDelimited, Kind::Bytes) => {
                output.push('"');
                STANDARD.encode_string(self.delimited()?, output);
                output.push('"');
            }
            (WireType::LengthDelimited, Kind::String) => {
                let text = String::from_utf8_lossy(self.delimited()?);
                output.push_str(&serde_json::to_string(&text).ok()?);
            }
            (WireType::LengthDelimited, _) => {
                let mut packed = self.delimited()?;
                write_number(&kind, &mut packed, output)?;
                while !packed.is_empty() {
                    output.push(',');
                    write_number(&kind, &mut packed, output)?;
                }
            }
            _ => return None,
        }
        Some(None)
    }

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

    fn delimited(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(decode_varint(&mut self.rest).ok()?).ok()?;
        let (content, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        Some(content)
    }
}

/// Writes a varint. 64-bit integers are strings, because JSON parsers round large numbers.
fn write_number(kind: &Kind, input: &mut &[u8], output: &mut String) -> Option<()> {
    let number = decode_varint(input).ok()?;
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

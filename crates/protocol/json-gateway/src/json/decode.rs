//! Transcodes a JSON value to the protobuf wire format.
//!
//! Relies on the [`Splitter`](super::Splitter) for syntax: commas and colons are skipped like
//! whitespace.

use prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};

use super::guards::{self, Effect};
use super::{Error, Value, is_whitespace, scalar};

/// Bytes reserved for the length of a sub-message. The length is filled in afterwards as a padded
/// varint, so nested content is never moved.
const LENGTH_BYTES: usize = 5;
/// How many characters of a rejected token an error repeats.
const QUOTED_CHARS_MAX: usize = 64;

struct Decoder<'a> {
    text: &'a str,
    /// The offset after the last token.
    position: usize,
    /// The offset of the last token.
    token_start: usize,
    output: Vec<u8>,
}

/// A message whose closing brace has not been read yet.
struct Frame {
    message: MessageDescriptor,
    /// The offset in the output where the message's fields begin.
    start: usize,
    /// Numbers of the fields read so far.
    seen: Vec<u32>,
    /// Names of the oneofs that have a value.
    oneofs: Vec<String>,
    /// The repeated field whose array is open.
    list: Option<FieldDescriptor>,
    /// Whether a oneof has a value other than zero.
    has_operand: bool,
    /// The error for a comparison's unknown target, which is harmless without an operand.
    unknown_target: Option<Error>,
}

/// Returns `value` as an encoded `message`. The encoding is valid but not canonical.
///
/// # Errors
/// If the value does not fit the message type, or is nested too deeply.
pub fn to_protobuf(message: &MessageDescriptor, value: &Value) -> Result<Vec<u8>, Error> {
    let text = std::str::from_utf8(value.as_bytes())
        .map_err(|_| Error::Invalid("proto: syntax error: invalid UTF-8 in string".to_owned()))?;
    let mut decoder = Decoder { text, position: 0, token_start: 0, output: Vec::new() };
    if decoder.token() != "{" {
        return Err(decoder.unexpected_token());
    }

    // The open messages are on an explicit stack, so nested input cannot overflow the call stack.
    let mut stack = vec![Frame::new(message.clone(), 0)];
    while let Some(frame) = stack.last_mut() {
        let token = decoder.token();
        let nested = match (&frame.list, token) {
            (Some(_), "]") => {
                frame.list = None;
                None
            }
            (Some(field), _) => decoder.value(field, token)?,
            (None, "}") => {
                if let Some(error) = frame.unknown_target.take().filter(|_| frame.has_operand) {
                    return Err(error);
                }
                let start = frame.start;
                stack.pop();
                // The outermost message has no length prefix.
                if !stack.is_empty() {
                    decoder.write_length(start);
                }
                None
            }
            (None, _) => decoder.field(frame, token)?,
        };

        if let Some(nested) = nested {
            stack.push(nested);
        }
        if stack.len() > proto::NESTING_MAX as usize {
            return Err(Error::TooDeep);
        }
    }
    Ok(decoder.output)
}

/// What happens to a transaction's guard if `token` is an unknown name of an enum, and is dropped.
fn effect_of_unknown_name(field: &FieldDescriptor, token: &str) -> Effect {
    if let Kind::Enum(values) = field.kind()
        && guards::is_guard(field.parent_message().full_name())
        && token.starts_with('"')
        && let Some(name) = scalar::string(token)
        && values.get_value_by_name(&name).is_none()
    {
        return guards::of_enum_name(field.name(), &name);
    }
    Effect::None
}

impl Frame {
    const fn new(message: MessageDescriptor, start: usize) -> Self {
        Self {
            message,
            start,
            seen: Vec::new(),
            oneofs: Vec::new(),
            list: None,
            has_operand: false,
            unknown_target: None,
        }
    }
}

impl<'a> Decoder<'a> {
    /// Reads the value that follows `key`. Returns a frame if the value opens a sub-message.
    fn field(&mut self, frame: &mut Frame, key: &str) -> Result<Option<Frame>, Error> {
        let name = scalar::string(key).ok_or_else(|| self.error("invalid escape in field name"))?;
        let message = &frame.message;
        let field = message.get_field_by_name(&name);
        let Some(field) = field.or_else(|| message.get_field_by_json_name(&name)) else {
            return self.skip_unknown(message).map(|()| None);
        };

        if frame.seen.contains(&field.number()) {
            return Err(self.error(&format!("duplicate field \"{name}\"")));
        }
        frame.seen.push(field.number());

        let key_start = self.token_start;
        let token = self.token();
        if token == "null" {
            return Ok(None);
        }
        if let Some(oneof) = field.containing_oneof() {
            let oneof = oneof.full_name();
            if frame.oneofs.iter().any(|set| set == oneof) {
                // The error points at the key, not at its value.
                self.token_start = key_start;
                let reason = format!("error parsing \"{name}\", oneof {oneof} is already set");
                return Err(self.error(&reason));
            }
            frame.oneofs.push(oneof.to_owned());
            frame.has_operand |= !guards::is_default(token);
        }
        match effect_of_unknown_name(&field, token) {
            Effect::None => {}
            Effect::UnlessZero => frame.unknown_target = Some(self.unknown_name(&field)),
            Effect::Changes => return Err(self.unknown_name(&field)),
        }

        if !field.is_list() {
            return self.value(&field, token);
        }
        if token != "[" {
            return Err(self.unexpected_token());
        }
        frame.list = Some(field);
        Ok(None)
    }

    /// Writes a singular value or a list element. Returns a frame if it opens a sub-message.
    fn value(&mut self, field: &FieldDescriptor, token: &str) -> Result<Option<Frame>, Error> {
        let Kind::Message(message) = field.kind() else {
            return match self.write_scalar(field, token) {
                Some(()) => Ok(None),
                None => Err(self.invalid_value(field)),
            };
        };
        if token != "{" {
            return Err(self.unexpected_token());
        }
        encode_key(field.number(), WireType::LengthDelimited, &mut self.output);
        self.output.extend_from_slice(&[0; LENGTH_BYTES]);
        Ok(Some(Frame::new(message, self.output.len())))
    }

    /// Returns `None` if the token is not valid for the field's type.
    fn write_scalar(&mut self, field: &FieldDescriptor, token: &str) -> Option<()> {
        let number = match field.kind() {
            Kind::String => return self.write_bytes(field, scalar::string(token)?.as_bytes()),
            Kind::Bytes => return self.write_bytes(field, &scalar::bytes(token)?),
            Kind::Bool => u64::from(token.parse::<bool>().ok()?),
            Kind::Int64 => scalar::integer::<i64>(token)?.cast_unsigned(),
            Kind::Uint64 => scalar::integer::<u64>(token)?,
            Kind::Uint32 => u64::from(scalar::integer::<u32>(token)?),
            Kind::Enum(values) if token.starts_with('"') => {
                // As in Go etcd, an unknown name is ignored.
                let Some(value) = values.get_value_by_name(&scalar::string(token)?) else {
                    return Some(());
                };
                i64::from(value.number()).cast_unsigned()
            }
            Kind::Enum(_) => i64::from(scalar::integer::<i32>(token)?).cast_unsigned(),
            _ => return None,
        };

        encode_key(field.number(), WireType::Varint, &mut self.output);
        encode_varint(number, &mut self.output);
        Some(())
    }

    fn write_bytes(&mut self, field: &FieldDescriptor, bytes: &[u8]) -> Option<()> {
        encode_key(field.number(), WireType::LengthDelimited, &mut self.output);
        encode_varint(u64::try_from(bytes.len()).ok()?, &mut self.output);
        self.output.extend_from_slice(bytes);
        Some(())
    }

    /// Fills in the length of the sub-message that began at `start`.
    fn write_length(&mut self, start: usize) {
        let length = self.output.len() - start;
        proto::varint::put_padded(&mut self.output[start - LENGTH_BYTES..start], length as u64);
    }

    /// Skips the value of an unknown field, as Go's gateway does, unless a guard would change.
    fn skip_unknown(&mut self, message: &MessageDescriptor) -> Result<(), Error> {
        let key_start = self.token_start;
        let key_end = self.position;
        let value = self.skip_value();
        if !guards::is_guard(message.full_name()) || guards::is_default(value) {
            return Ok(());
        }

        // The error points at the key, not at its value.
        self.token_start = key_start;
        self.position = key_end;
        let known = Vec::from_iter(message.fields().map(|field| field.name().to_owned()));
        let key = self.quoted_token();
        Err(self.error(&format!("unknown field {key}, expected one of {}", known.join(", "))))
    }

    /// Returns the text of the value.
    fn skip_value(&mut self) -> &'a str {
        let mut start = None;
        let mut depth = 0_usize;
        loop {
            let token = self.token();
            let start = *start.get_or_insert(self.token_start);
            match token {
                "{" | "[" => depth += 1,
                "}" | "]" => depth -= 1,
                _ => {}
            }
            if depth == 0 {
                return &self.text[start..self.position];
            }
        }
    }

    /// The next bracket, string (with its quotes), number or literal.
    fn token(&mut self) -> &'a str {
        let bytes = self.text.as_bytes();
        let is_separator = |byte: u8| is_whitespace(byte) || byte == b',' || byte == b':';
        let mut start = self.position;
        while is_separator(bytes[start]) {
            start += 1;
        }

        // The splitter has checked that the value is complete, so no index passes the end.
        let mut end = start + 1;
        match bytes[start] {
            b'{' | b'}' | b'[' | b']' => {}
            b'"' => {
                while bytes[end] != b'"' {
                    end += if bytes[end] == b'\\' { 2 } else { 1 };
                }
                end += 1;
            }
            _ => {
                let continues = |byte: &&u8| !is_separator(**byte) && !b"]}".contains(byte);
                end += bytes[end..].iter().take_while(continues).count();
            }
        }

        self.token_start = start;
        self.position = end;
        &self.text[start..end]
    }

    fn invalid_value(&self, field: &FieldDescriptor) -> Error {
        let kind = match field.kind() {
            Kind::Enum(_) => "enum".to_owned(),
            kind => format!("{kind:?}"),
        };
        let name = field.json_name();
        let is_secret = matches!(name, "password" | "hashedPassword");
        let value = if is_secret { "<redacted>".to_owned() } else { self.quoted_token() };
        self.error(&format!("invalid value for {kind} field {name}: {value}"))
    }

    fn unknown_name(&self, field: &FieldDescriptor) -> Error {
        let kind = field.kind();
        let values = kind.as_enum().into_iter().flat_map(EnumDescriptor::values);
        let known = Vec::from_iter(values.map(|value| value.name().to_owned())).join(", ");
        let name = self.quoted_token();
        self.error(&format!("unknown {} {name}, expected one of {known}", field.name()))
    }

    fn unexpected_token(&self) -> Error {
        let mut token = self.quoted_token();
        // A request that was serialized twice arrives as a string, and may contain a password.
        if token.starts_with('"') {
            token = "<string>".to_owned();
        }
        let location = self.location();
        Error::Invalid(format!("proto: syntax error {location}: unexpected token {token}"))
    }

    fn error(&self, reason: &str) -> Error {
        Error::Invalid(format!("proto: {}: {reason}", self.location()))
    }

    fn quoted_token(&self) -> String {
        self.text[self.token_start..self.position].chars().take(QUOTED_CHARS_MAX).collect()
    }

    /// The line and column of the last token, both counted from 1.
    fn location(&self) -> String {
        let before = &self.text[..self.token_start];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|letter| *letter != '\n').count() + 1;
        format!("(line {line}:{column})")
    }
}

//! Prints a protobuf object as an indented tree, one field on each line.
//!
//! A field that the schema lacks is shown by number, and its type is guessed. With a mask, such a
//! field is hidden instead, so a malformed or newer Secret reveals nothing.

use super::schema::{self, Schema, Shape};
use super::wire::{self, Fields, Value};
use super::{Detail, LAST_APPLIED, Mask, Object};

/// The length after which no further line is added.
const TEXT_BYTES_MAX: usize = 256 * 1024;
/// Deeper messages are shown as bytes.
const DEPTH_MAX: usize = 24;
/// The bytes that are shown of a binary field.
const BINARY_BYTES_MAX: usize = 32;

pub(super) fn render(object: &Object<'_>, detail: Detail, mask: Option<&mut Mask>) -> String {
    let mut tree = Tree { text: String::new(), detail, mask };
    tree.line(0, "apiVersion", &display::name(&object.api_version));
    tree.line(0, "kind", &display::name(&object.kind));
    if wire::is_message(object.body) {
        tree.message(0, object.body, schema::of_kind(&object.kind));
    } else {
        tree.unknown(0, "malformed", Value::Bytes(object.body));
    }
    let rest = if tree.is_full() { "\n(the rest is not shown)" } else { "" };
    tree.text + rest
}

struct Tree<'a> {
    text: String,
    detail: Detail,
    mask: Option<&'a mut Mask>,
}

impl Tree<'_> {
    const fn is_full(&self) -> bool {
        self.text.len() >= TEXT_BYTES_MAX
    }

    fn push(&mut self, depth: usize, parts: &[&str]) {
        if !self.is_full() {
            if !self.text.is_empty() {
                self.text.push('\n');
            }
            self.text.extend(std::iter::repeat_n("  ", depth).chain(parts.iter().copied()));
        }
    }

    fn line(&mut self, depth: usize, label: &str, value: &str) {
        self.push(depth, &[label, if value.is_empty() { ":" } else { ": " }, value]);
    }

    fn message(&mut self, depth: usize, message: &[u8], schema: Schema) {
        let mut previous = 0;
        for (number, value) in Fields(message) {
            if self.is_full() {
                return;
            }
            match schema.iter().find(|field| field.0 == number) {
                Some(&(_, name, _)) if self.detail == Detail::Own && is_repetition(name, value) => {
                    continue;
                }
                Some(&(_, name, shape)) => {
                    let is_first = number != previous;
                    self.known(depth, name, shape, value, is_first)
                }
                None => self.unknown(depth, &number.to_string(), value),
            }
            previous = number;
        }
    }

    /// Prints a field of the schema. The entries of a map share one heading, which is printed if
    /// `is_first`.
    fn known(&mut self, depth: usize, name: &str, shape: Shape, value: Value<'_>, is_first: bool) {
        match (shape, value) {
            (Shape::Scalar | Shape::Time, Value::Bytes([]) | Value::Varint(0)) => {}
            (Shape::Scalar, Value::Varint(number)) => {
                self.line(depth, name, &number.cast_signed().to_string());
            }
            (Shape::Scalar, Value::Bytes(bytes)) => self.string(depth, name, bytes),
            (Shape::Bool, Value::Varint(number)) => {
                self.line(depth, name, &(number != 0).to_string());
            }
            (Shape::Length, Value::Bytes(bytes)) => {
                self.line(depth, name, &format!("({})", display::size(bytes.len() as u64)));
            }
            (Shape::Time, Value::Bytes(bytes)) => match timestamp(bytes) {
                Some(time) => self.line(depth, name, &time),
                None => self.unknown(depth, name, value),
            },
            (Shape::Labels | Shape::Map, Value::Bytes(entry)) if wire::is_message(entry) => {
                if is_first {
                    self.line(depth, name, "");
                }
                let [key, value] = [1, 2].map(|it| wire::bytes_of(entry, it).unwrap_or_default());
                if matches!(shape, Shape::Map)
                    && let Some(mask) = &mut self.mask
                {
                    let hidden = mask.hide(name, key, value);
                    self.line(depth + 1, &display::name(key), &hidden);
                } else {
                    self.string(depth + 1, &display::name(key), value);
                }
            }
            (Shape::Message(schema), Value::Bytes(bytes)) if wire::is_message(bytes) => {
                self.line(depth, name, "");
                self.message(depth + 1, bytes, schema);
            }
            _ => self.unknown(depth, name, value),
        }
    }

    fn unknown(&mut self, depth: usize, label: &str, value: Value<'_>) {
        if let Some(hidden) = self.mask.as_mut().map(|mask| mask.hide_field(label, value)) {
            return self.line(depth, label, &hidden);
        }
        match value {
            Value::Varint(number) => self.line(depth, label, &number.cast_signed().to_string()),
            Value::Fixed(bits) => self.line(depth, label, &format!("{bits:#x}")),
            // Short words often parse as messages too, but a message rarely lacks control bytes.
            Value::Bytes(bytes)
                if depth < DEPTH_MAX
                    && bytes.iter().any(u8::is_ascii_control)
                    && (!is_text(bytes) || bytes[0] == b'\n')
                    && wire::is_message(bytes) =>
            {
                self.line(depth, label, "");
                self.message(depth + 1, bytes, &[]);
            }
            Value::Bytes(bytes) => self.string(depth, label, bytes),
        }
    }

    /// Text of several lines keeps them, so that a diff finds the changed one.
    fn string(&mut self, depth: usize, label: &str, bytes: &[u8]) {
        let Some(text) = display::as_text(bytes) else {
            let shown = bytes.iter().take(BINARY_BYTES_MAX);
            let hex: String = shown.map(|byte| format!("{byte:02x}")).collect();
            let more = if bytes.len() > BINARY_BYTES_MAX { "…" } else { "" };
            let size = display::size(bytes.len() as u64);
            return self.line(depth, label, &format!("0x{hex}{more} ({size})"));
        };
        let text = &text[..text.floor_char_boundary(TEXT_BYTES_MAX)];
        if !text.trim_end().contains('\n') {
            return self.line(depth, label, &display::json_string(text));
        }
        self.line(depth, label, "|");
        text.split_terminator('\n').for_each(|line| self.push(depth + 1, &[line]));
    }
}

/// Whether a field of the metadata only repeats the object's other fields.
fn is_repetition(name: &str, value: Value<'_>) -> bool {
    match (name, value) {
        ("annotations", Value::Bytes(entry)) => {
            wire::bytes_of(entry, 1) == Some(LAST_APPLIED.as_bytes())
        }
        _ => name == "managedFields",
    }
}

/// Whether the only control characters are line breaks and tabs.
fn is_text(bytes: &[u8]) -> bool {
    let is_allowed = |byte: &u8| !byte.is_ascii_control() || b"\n\r\t".contains(byte);
    bytes.iter().all(is_allowed) && str::from_utf8(bytes).is_ok()
}

/// A `meta.v1.Time` in RFC 3339. It has whole seconds.
fn timestamp(message: &[u8]) -> Option<String> {
    let (1, Value::Varint(seconds)) = Fields(message).next()? else { return None };
    display::utc_seconds(seconds.cast_signed())
}

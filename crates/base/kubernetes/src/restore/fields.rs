//! Reads a field of an object by its path, from protobuf or JSON.

use serde_json::Value as Json;

use crate::wire::{Fields, Value};
use crate::{Encoding, Object};

/// A field's number in protobuf, and its name in JSON.
#[derive(Clone, Copy)]
pub struct Field(pub u64, pub &'static str);

/// The strings or numbers at `path`: one for each element of the lists on the way.
pub fn all(value: &[u8], path: &[Field]) -> Vec<String> {
    let Some(Object { encoding, body, .. }) = Object::parse(value) else { return Vec::new() };
    match encoding {
        Encoding::Protobuf => from_protobuf(Value::Bytes(body), path),
        Encoding::Json => from_json(&serde_json::from_slice(body).unwrap_or_default(), path),
    }
}

fn from_protobuf(value: Value<'_>, path: &[Field]) -> Vec<String> {
    match (value, path) {
        (Value::Bytes(message), [Field(wanted, _), rest @ ..]) => {
            let fields = Fields(message).filter(|(number, _)| number == wanted);
            fields.flat_map(|(_, value)| from_protobuf(value, rest)).collect()
        }
        (Value::Bytes(text), []) => vec![String::from_utf8_lossy(text).into_owned()],
        (Value::Varint(number), []) => vec![number.to_string()],
        _ => Vec::new(),
    }
}

fn from_json(value: &Json, path: &[Field]) -> Vec<String> {
    match (value, path) {
        (Json::Array(elements), _) => elements.iter().flat_map(|it| from_json(it, path)).collect(),
        (Json::Object(_), [Field(_, name), rest @ ..]) => from_json(&value[name], rest),
        (Json::String(text), []) => vec![text.clone()],
        (Json::Number(number), []) => vec![number.to_string()],
        _ => Vec::new(),
    }
}

//! JSON as Go's `encoding/json` writes it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
pub use go_format::json::string;
use std::fmt::{Display, Write as _};

/// A JSON object builder. The methods that omit empty values are for protobuf messages, whose
/// fields Go marks `omitempty`; [`always`](Self::always) is for other fields.
#[derive(Debug, Default)]
pub struct Object {
    text: String,
}

impl Object {
    /// An empty object.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a field whose value is already encoded as JSON.
    pub fn always(mut self, name: &str, value: impl Display) -> Self {
        let comma = if self.text.is_empty() { "" } else { "," };
        write!(self.text, "{comma}{}:{value}", string(name))
            .expect("writing to a string cannot fail");
        self
    }

    /// Adds a number unless it is 0.
    pub fn number<T: Display + Default + PartialEq>(self, name: &str, value: T) -> Self {
        if value == T::default() { self } else { self.always(name, value) }
    }

    /// Adds a boolean unless it is false.
    pub fn flag(self, name: &str, value: bool) -> Self {
        if value { self.always(name, true) } else { self }
    }

    /// Adds a string unless it is empty.
    pub fn text(self, name: &str, value: &str) -> Self {
        if value.is_empty() { self } else { self.always(name, string(value)) }
    }

    /// Adds base64-encoded bytes unless they are empty.
    pub fn bytes(self, name: &str, value: &[u8]) -> Self {
        if value.is_empty() { self } else { self.always(name, base64(value)) }
    }

    /// Adds an array of strings unless it is empty.
    pub fn texts(self, name: &str, values: &[String]) -> Self {
        self.list(name, values.iter().map(|value| string(value)))
    }

    /// Adds an array of already encoded values unless it is empty.
    pub fn list(self, name: &str, values: impl IntoIterator<Item = String>) -> Self {
        let mut values = values.into_iter().peekable();
        if values.peek().is_none() { self } else { self.always(name, array(values)) }
    }

    /// Adds an already encoded value unless it is `None`.
    pub fn maybe(self, name: &str, value: Option<String>) -> Self {
        match value {
            Some(value) => self.always(name, value),
            None => self,
        }
    }

    /// Returns the encoded object.
    pub fn finish(self) -> String {
        format!("{{{}}}", self.text)
    }
}

/// Encodes an array of already encoded values.
pub fn array(values: impl IntoIterator<Item = String>) -> String {
    format!("[{}]", values.into_iter().collect::<Vec<_>>().join(","))
}

/// Like [`array()`], but an empty array is `null`, as Go encodes a nil slice.
pub fn array_or_null(values: impl IntoIterator<Item = String>) -> String {
    let mut values = values.into_iter().peekable();
    if values.peek().is_none() { "null".to_owned() } else { array(values) }
}

/// Encodes bytes as a base64 string.
pub fn base64(bytes: &[u8]) -> String {
    format!("\"{}\"", STANDARD.encode(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_fields_are_omitted_as_in_go() {
        let object = Object::new().number("a", 0_i64).text("b", "").flag("c", false);
        let object = object.bytes("d", b"").texts("e", &[]).maybe("f", None).always("g", 0);
        assert_eq!(object.finish(), r#"{"g":0}"#);
        let object = Object::new().number("a", -1_i64).bytes("b", b"\xff").flag("c", true);
        assert_eq!(object.finish(), r#"{"a":-1,"b":"/w==","c":true}"#);
        assert_eq!(array_or_null([]), "null");
    }

    #[test]
    fn string_escaping_matches_go() {
        assert_eq!(string("a\"\\<\n\u{1}ü"), r#""a\"\\\u003c\n\u0001ü""#);
    }
}

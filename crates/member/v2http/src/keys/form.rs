//! The parameters of a key request, from its body and its query string.

use percent_encoding::percent_decode;
use v2store::{Code, Error};

/// The parameters that the API knows. Others are checked and dropped.
#[rustfmt::skip]
const NAMES: [&str; 14] = [
    "dir", "noValueOnSuccess", "prevExist", "prevIndex", "prevValue", "quorum", "recursive",
    "refresh", "sorted", "stream", "ttl", "value", "wait", "waitIndex",
];

/// The first value of each parameter.
#[derive(Default, Debug)]
pub struct Form([Option<String>; NAMES.len()]);

impl Form {
    /// Parses a URL-encoded body and a query string. The body's values take precedence.
    ///
    /// # Errors
    /// [`Code::InvalidForm`] for a malformed escape or a semicolon, with Go's text.
    pub fn parse(body: &[u8], query: &[u8]) -> Result<Self, Error> {
        let mut form = Self::default();
        let added = form.add(body).and_then(|()| form.add(query));
        added.map(|()| form).map_err(|cause| Error::new(Code::InvalidForm, cause, 0))
    }

    fn add(&mut self, encoded: &[u8]) -> Result<(), String> {
        if encoded.contains(&b';') {
            return Err("invalid semicolon separator in query".to_owned());
        }
        for pair in encoded.split(|byte| *byte == b'&').filter(|pair| !pair.is_empty()) {
            let mut halves = pair.splitn(2, |byte| *byte == b'=');
            let name = decode(halves.next().unwrap_or_default())?;
            let value = decode(halves.next().unwrap_or_default())?;
            if let Some(position) = NAMES.iter().position(|known| *known == name) {
                self.0[position].get_or_insert(value);
            }
        }
        Ok(())
    }

    /// The decoded value of a parameter.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<&str> {
        self.0[NAMES.iter().position(|known| *known == name)?].as_deref()
    }

    /// A decimal parameter; 0 if it is missing.
    pub(super) fn number(&self, name: &str, code: Code) -> Result<u64, Error> {
        let Some(text) = self.text(name) else {
            return Ok(0);
        };
        let number = text.parse().ok().filter(|_| !text.starts_with('+'));
        number.ok_or_else(|| Error::new(code, format!("invalid value for {name:?}"), 0))
    }

    /// A boolean parameter; false if it is missing.
    pub(super) fn flag(&self, name: &str) -> Result<bool, Error> {
        Ok(self.boolean(name, "\"")?.unwrap_or(false))
    }

    /// A boolean parameter that may be missing. Go does not quote the names of these in errors.
    pub(super) fn optional_flag(&self, name: &str) -> Result<Option<bool>, Error> {
        self.boolean(name, "")
    }

    fn boolean(&self, name: &str, quote: &str) -> Result<Option<bool>, Error> {
        self.text(name).map(go_format::strconv::parse_bool).transpose().map_err(|_| {
            Error::new(Code::InvalidField, format!("invalid value for {quote}{name}{quote}"), 0)
        })
    }
}

fn decode(encoded: &[u8]) -> Result<String, String> {
    for at in (0..encoded.len()).filter(|at| encoded[*at] == b'%') {
        let escape = &encoded[at..encoded.len().min(at + 3)];
        if escape.len() < 3 || !escape[1..].iter().all(u8::is_ascii_hexdigit) {
            return Err(format!("invalid URL escape {}", go_format::quote(escape)));
        }
    }

    let spaced: Vec<u8> =
        encoded.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
    Ok(v2store::lossy(&percent_decode(&spaced).collect::<Vec<_>>()))
}

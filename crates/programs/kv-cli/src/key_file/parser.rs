//! Splits the input into JSON objects, and finds the line of each.
//!
//! An object may span lines, as after `jq`. The arrays `kvs` and `leases` are streamed, because
//! `get -w json` prints all keys on one line. Any other array or object in a field is skipped.

use cli::failure::Failure;
use display::{InvalidText, TextReader};
use proto::mvccpb::KeyValue;
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use std::cell::Cell;
use std::fmt;
use std::io::{self, BufRead as _, BufReader, Read};

use super::fields::Fields;
use super::{Header, VERSION_FIELD};

/// The longest text of one key or lease. Escapes can make a value six times as long.
const OBJECT_BYTES_MAX: usize = 256 << 20;

pub enum Item {
    Header(Header),
    Key(KeyValue),
    End,
}

pub enum Error {
    /// A problem of the input, with its line.
    Invalid(u64, String),
    Read(io::Error),
    Other(Failure),
}

/// Receives each item with the line on which it starts.
pub type Sink<'a> = &'a mut dyn FnMut(u64, Item) -> Result<(), Error>;

/// Passes all items to `sink`, and returns the line on which the last object ends.
pub fn parse(input: &mut dyn Read, sink: Sink<'_>) -> Result<u64, Error> {
    parse_text(TextReader::new(BufReader::new(input)), sink).map_err(|error| match error {
        Error::Read(error) => match error.downcast::<InvalidText>() {
            Ok(invalid) => Error::Invalid(invalid.line, invalid.cause()),
            Err(error) => Error::Read(error),
        },
        other => other,
    })
}

fn parse_text(input: Text<'_>, sink: Sink<'_>) -> Result<u64, Error> {
    let position = &Position { line: Cell::new(1), object_bytes: Cell::new(0) };
    let mut reader = Reader { input, position };

    let mut last_line = None;
    while let Some(byte) = reader.skip_whitespace().map_err(Error::Read)? {
        let line = position.line.get();
        if byte != b'{' {
            let problem = r#"expected one object on each line, such as {"key":"a","value":"1"}"#;
            return Err(Error::Invalid(line, problem.into()));
        }
        let leases = Vec::new();
        let sink = &mut *sink;
        Parser { position, sink, line, leases, has_values: false, error: None }.run(&mut reader)?;
        last_line = Some(position.line.get());
    }
    last_line.ok_or_else(|| Error::Invalid(1, "the input is empty".into()))
}

type Text<'a> = TextReader<BufReader<&'a mut dyn Read>>;

struct Position {
    line: Cell<u64>,
    /// The bytes since the last object began.
    object_bytes: Cell<usize>,
}

/// Returns one byte at a time, so that the position is exact and no later object is consumed.
struct Reader<'a, 'p> {
    input: Text<'a>,
    position: &'p Position,
}

impl Reader<'_, '_> {
    /// Returns the next byte that is not whitespace, without consuming it.
    fn skip_whitespace(&mut self) -> io::Result<Option<u8>> {
        loop {
            match self.input.fill_buf()? {
                [byte, ..] if byte.is_ascii_whitespace() => self.read_exact(&mut [0])?,
                rest => return Ok(rest.first().copied()),
            }
        }
    }
}

impl Read for Reader<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (&[byte, ..], [first, ..]) = (self.input.fill_buf()?, buffer) else { return Ok(0) };

        let Position { line, object_bytes } = self.position;
        let read_bytes = object_bytes.get();
        object_bytes.set(read_bytes + 1);
        if read_bytes == OBJECT_BYTES_MAX {
            let line = line.get();
            let limit = display::size(OBJECT_BYTES_MAX as u64);
            return Err(io::Error::other(format!("the object on line {line} exceeds {limit}")));
        }

        if byte == b'\n' {
            line.set(line.get() + 1);
        }
        *first = byte;
        self.input.consume(1);
        Ok(1)
    }
}

/// Parses one top-level object.
struct Parser<'a> {
    position: &'a Position,
    sink: Sink<'a>,
    /// The line of the object or array element that began last.
    line: u64,
    /// The ID and the TTL of each element of `leases`.
    leases: Vec<(i64, i64)>,
    /// Whether an element of `kvs` had a value.
    has_values: bool,
    /// The error that stopped serde, which can carry only text.
    error: Option<Error>,
}

impl Parser<'_> {
    fn run(mut self, reader: &mut Reader<'_, '_>) -> Result<(), Error> {
        let line = self.line;
        let mut json = serde_json::Deserializer::from_reader(reader);
        let fields = Object { parser: &mut self, is_top_level: true }.deserialize(&mut json);
        let fields = fields.map_err(|error| self.explain(error))?;

        let invalid = |problem| Error::Invalid(line, problem);
        let item = if fields.has(VERSION_FIELD) {
            fields.into_header(self.leases).map(Item::Header)
        } else if fields.has("end") {
            fields.into_end().map(|()| Item::End)
        } else if fields.has("header") || fields.has("kvs") {
            return fields.into_range_end(self.has_values).map_err(invalid);
        } else {
            fields.into_key().map(Item::Key)
        };
        (self.sink)(line, item.map_err(invalid)?)
    }

    fn explain(&mut self, error: serde_json::Error) -> Error {
        let problem = match self.error.take() {
            Some(own) => return own,
            None if error.is_io() => return Error::Read(error.into()),
            None if error.is_eof() => "the input is cut in the middle of an object".to_owned(),
            None => {
                // serde counts from the start of the object.
                let place = format!(" at line {} column {}", error.line(), error.column());
                let cause = display::name(error.to_string().trim_end_matches(&place));
                format!("not valid JSON: {cause}")
            }
        };
        Error::Invalid(self.line, problem)
    }

    fn stop<E: de::Error>(&mut self, error: Error) -> E {
        self.error = Some(error);
        E::custom("stopped")
    }

    fn refuse<E: de::Error>(&mut self, problem: String) -> E {
        self.stop(Error::Invalid(self.line, problem))
    }
}

struct Object<'p, 'a> {
    parser: &'p mut Parser<'a>,
    is_top_level: bool,
}

impl<'de> DeserializeSeed<'de> for Object<'_, '_> {
    type Value = Fields;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Fields, D::Error> {
        json.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Object<'_, '_> {
    type Value = Fields;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Fields, A::Error> {
        let parser = self.parser;
        let mut fields = Fields::default();
        parser.line = parser.position.line.get();
        parser.position.object_bytes.set(0);

        while let Some(name) = map.next_key::<String>()? {
            let value = if self.is_top_level && (name == "kvs" || name == "leases") {
                map.next_value_seed(Array { parser, has_leases: name == "leases" })?;
                Value::Null
            } else {
                map.next_value_seed(Scalar)?
            };
            fields.insert(name, value).map_err(|problem| parser.refuse(problem))?;
        }
        Ok(fields)
    }
}

/// The value of a field, with `null` in place of an array or an object. As a tree, the wrong JSON
/// file would take many times its size in memory before it is refused.
struct Scalar;

impl<'de> DeserializeSeed<'de> for Scalar {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Value, D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Scalar {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a value")
    }

    fn visit_unit<E: de::Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: de::Error>(self, flag: bool) -> Result<Value, E> {
        Ok(flag.into())
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Value, E> {
        Ok(number.into())
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Value, E> {
        Ok(number.into())
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Value, E> {
        Ok(number.into())
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Value, E> {
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, elements: A) -> Result<Value, A::Error> {
        IgnoredAny.visit_seq(elements)?;
        Ok(Value::Null)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Value, A::Error> {
        IgnoredAny.visit_map(map)?;
        Ok(Value::Null)
    }
}

/// The value of `kvs` or of `leases`.
struct Array<'p, 'a> {
    parser: &'p mut Parser<'a>,
    /// True for `leases`, and false for `kvs`.
    has_leases: bool,
}

impl<'de> DeserializeSeed<'de> for Array<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for Array<'_, '_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        let parser = self.parser;
        while let Some(fields) =
            elements.next_element_seed(Object { parser, is_top_level: false })?
        {
            if self.has_leases {
                let lease = fields.into_lease().map_err(|problem| parser.refuse(problem))?;
                parser.leases.push(lease);
            } else {
                let kv = fields.into_range_key().map_err(|problem| parser.refuse(problem))?;
                parser.has_values |= !kv.value.is_empty();
                (parser.sink)(parser.line, Item::Key(kv)).map_err(|error| parser.stop(error))?;
            }
        }
        Ok(())
    }
}

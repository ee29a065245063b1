//! Splits a byte stream into JSON values and validates their syntax (RFC 8259).
//!
//! Values may be separated by whitespace or by nothing, and may span chunks. Does not know message
//! types, and does not check that strings are UTF-8.
//!
//! Invariant: the buffer holds at most one value, of at most `bytes_max` bytes.

use bytes::{Buf, Bytes};

use super::{Error, Value, is_whitespace};

/// Maximum depth of objects and arrays: each message level may be an object inside an array.
const DEPTH_MAX: usize = 2 * proto::NESTING_MAX as usize;

/// An incremental JSON scanner. Do not use it again after an error.
pub struct Splitter {
    state: State,
    open: Vec<Container>,
    buffer: Vec<u8>,
    bytes_max: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Container {
    /// An object, up to the colon after a key.
    ObjectKey,
    /// An object, after the colon.
    ObjectValue,
    Array,
}

/// What the next byte must be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Value,
    ValueOrClose,
    Key,
    KeyOrClose,
    AfterValue,
    String,
    Escape,
    /// The number of hex digits left in a `\u` escape.
    Hex(u8),
    /// `true`, `false` or `null`, and how many of its bytes have been read.
    Literal(&'static str, usize),
    Number(Number),
}

/// The part of a number that was read last.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Number {
    Minus,
    Zero,
    Integer,
    Point,
    Fraction,
    E,
    ExponentSign,
    Exponent,
}

impl Splitter {
    /// A scanner for values of at most `bytes_max` bytes each.
    #[must_use]
    pub const fn new(bytes_max: usize) -> Self {
        Self { state: State::Value, open: Vec::new(), buffer: Vec::new(), bytes_max }
    }

    /// Consumes `chunk` up to the end of the next value. `None` means that the whole chunk was
    /// consumed and more input is needed.
    ///
    /// # Errors
    /// If the input is not JSON, or the value is too long or too deep.
    pub fn next(&mut self, chunk: &mut Bytes) -> Result<Option<Value>, Error> {
        if self.is_idle() {
            chunk.advance(chunk.iter().take_while(|byte| is_whitespace(**byte)).count());
        }

        // Scan one byte beyond the limit: it ends a number, or shows that the value is too long.
        let room = self.bytes_max - self.buffer.len();
        let input = &chunk[..chunk.len().min(room.saturating_add(1))];
        let mut used = 0;
        while used < input.len() && !self.is_complete() {
            let byte = input[used];
            let is_plain = self.state == State::String && byte >= b' ' && !b"\"\\".contains(&byte);
            if is_plain || self.step(byte)? {
                used += 1;
            }
        }

        if used > room {
            return Err(Error::TooLong { limit: self.bytes_max });
        }
        self.buffer.extend_from_slice(&input[..used]);
        chunk.advance(used);
        if self.is_complete() { Ok(Some(self.take())) } else { Ok(None) }
    }

    /// Signals the end of the input, which completes a top-level number.
    ///
    /// # Errors
    /// If the input ends inside a value.
    pub fn finish(&mut self) -> Result<Option<Value>, Error> {
        match self.state {
            _ if self.is_idle() => Ok(None),
            State::Number(number) if number.may_end() && self.open.is_empty() => {
                Ok(Some(self.take()))
            }
            _ => Err(Error::Invalid("unexpected EOF".to_owned())),
        }
    }

    /// The bytes of the incomplete value.
    #[must_use]
    pub const fn buffered(&self) -> usize {
        self.buffer.len()
    }

    fn is_idle(&self) -> bool {
        self.state == State::Value && self.open.is_empty()
    }

    fn is_complete(&self) -> bool {
        self.open.is_empty() && self.state == State::AfterValue
    }

    fn take(&mut self) -> Value {
        self.state = State::Value;
        Value(std::mem::take(&mut self.buffer))
    }

    /// Advances by one byte. Returns false if the byte only ended a number and must be read again.
    fn step(&mut self, byte: u8) -> Result<bool, Error> {
        use State::{AfterValue, Escape, Hex, Key, KeyOrClose, Literal, ValueOrClose};
        self.state = match (self.state, byte) {
            (State::Value | ValueOrClose | Key | KeyOrClose | AfterValue, _)
                if is_whitespace(byte) =>
            {
                self.state
            }
            (ValueOrClose, b']') | (KeyOrClose, b'}') => self.close(),
            (State::Value | ValueOrClose, _) => self.begin_value(byte)?,
            (Key | KeyOrClose, b'"') => State::String,
            (Key | KeyOrClose, _) => {
                return Err(invalid(byte, "looking for beginning of object key string"));
            }
            (AfterValue, _) => self.after_value(byte)?,
            (State::String, b'"') => AfterValue,
            (State::String, b'\\') => Escape,
            (State::String, _) => return Err(invalid(byte, "in string literal")),
            (Escape, b'u') => Hex(4),
            (Escape, _) if b"\"\\/bfnrt".contains(&byte) => State::String,
            (Escape, _) => return Err(invalid(byte, "in string escape code")),
            (Hex(_), _) if !byte.is_ascii_hexdigit() => {
                return Err(invalid(byte, "in \\u hexadecimal character escape"));
            }
            (Hex(1), _) => State::String,
            (Hex(left), _) => Hex(left - 1),
            (Literal(word, read), _) if word.as_bytes()[read] != byte => {
                let expected = char::from(word.as_bytes()[read]);
                return Err(invalid(byte, &format!("in literal {word} (expecting '{expected}')")));
            }
            (Literal(word, read), _) if read + 1 == word.len() => AfterValue,
            (Literal(word, read), _) => Literal(word, read + 1),
            (State::Number(number), _) => match number.next(byte) {
                Some(next) => State::Number(next),
                None if number.may_end() => {
                    self.state = AfterValue;
                    return Ok(false);
                }
                None => return Err(invalid(byte, number.context())),
            },
        };
        Ok(true)
    }

    fn begin_value(&mut self, byte: u8) -> Result<State, Error> {
        let (container, state) = match byte {
            b'{' => (Container::ObjectKey, State::KeyOrClose),
            b'[' => (Container::Array, State::ValueOrClose),
            b'"' => return Ok(State::String),
            b't' => return Ok(State::Literal("true", 1)),
            b'f' => return Ok(State::Literal("false", 1)),
            b'n' => return Ok(State::Literal("null", 1)),
            b'-' => return Ok(State::Number(Number::Minus)),
            b'0' => return Ok(State::Number(Number::Zero)),
            b'1'..=b'9' => return Ok(State::Number(Number::Integer)),
            _ => return Err(invalid(byte, "looking for beginning of value")),
        };
        if self.open.len() == DEPTH_MAX {
            return Err(Error::TooDeep);
        }
        self.open.push(container);
        Ok(state)
    }

    fn after_value(&mut self, byte: u8) -> Result<State, Error> {
        let container = self.open.last_mut().expect("a complete value is not scanned further");
        match (*container, byte) {
            (Container::ObjectKey, b':') => {
                *container = Container::ObjectValue;
                Ok(State::Value)
            }
            (Container::ObjectValue, b',') => {
                *container = Container::ObjectKey;
                Ok(State::Key)
            }
            (Container::Array, b',') => Ok(State::Value),
            (Container::ObjectValue, b'}') | (Container::Array, b']') => Ok(self.close()),
            (Container::ObjectKey, _) => Err(invalid(byte, "after object key")),
            (Container::ObjectValue, _) => Err(invalid(byte, "after object key:value pair")),
            (Container::Array, _) => Err(invalid(byte, "after array element")),
        }
    }

    fn close(&mut self) -> State {
        self.open.pop();
        State::AfterValue
    }
}

impl Number {
    const fn next(self, byte: u8) -> Option<Self> {
        Some(match (self, byte) {
            (Self::Minus, b'0') => Self::Zero,
            (Self::Minus | Self::Integer, b'0'..=b'9') => Self::Integer,
            (Self::Zero | Self::Integer, b'.') => Self::Point,
            (Self::Point | Self::Fraction, b'0'..=b'9') => Self::Fraction,
            (Self::Zero | Self::Integer | Self::Fraction, b'e' | b'E') => Self::E,
            (Self::E, b'+' | b'-') => Self::ExponentSign,
            (Self::E | Self::ExponentSign | Self::Exponent, b'0'..=b'9') => Self::Exponent,
            _ => return None,
        })
    }

    const fn may_end(self) -> bool {
        matches!(self, Self::Zero | Self::Integer | Self::Fraction | Self::Exponent)
    }

    const fn context(self) -> &'static str {
        match self {
            Self::Point => "after decimal point in numeric literal",
            Self::E | Self::ExponentSign => "in exponent of numeric literal",
            _ => "in numeric literal",
        }
    }
}

/// Whether the whole text is one JSON number.
pub(super) fn is_number(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    digits.bytes().try_fold(Number::Minus, Number::next).is_some_and(Number::may_end)
}

/// A syntax error, with the byte quoted as Go quotes a rune.
fn invalid(byte: u8, context: &str) -> Error {
    let quoted = match byte {
        b'"' => "\"".to_owned(),
        0x07 => "\\a".to_owned(),
        0x08 => "\\b".to_owned(),
        0x0b => "\\v".to_owned(),
        0x0c => "\\f".to_owned(),
        0x00..=0x7f => byte.escape_ascii().to_string(),
        0x80..=0xa0 | 0xad => format!("\\u{byte:04x}"),
        _ => char::from(byte).to_string(),
    };
    Error::Invalid(format!("invalid character '{quoted}' {context}"))
}

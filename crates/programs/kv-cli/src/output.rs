//! The buffer that responses are printed into.

use cli::Flag;
use cli::failure::{BAD_FEATURE, Failure};
use std::borrow::Cow;
use std::fmt::Display;
use std::io::Write as _;

/// The flag that selects [`Hex::On`].
pub const HEX: Flag<bool> = Flag::new("hex", "print bytes in hexadecimal");

/// Whether bytes and IDs are printed in hexadecimal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Hex {
    /// `--hex` was given.
    On,
    /// Bytes are printed verbatim and IDs in decimal.
    Off,
}

/// A buffer of output lines.
#[derive(Debug)]
pub struct Output {
    /// The output so far.
    pub bytes: Vec<u8>,
    /// Whether bytes and IDs are printed in hexadecimal.
    pub hex: Hex,
    /// Whether control characters are escaped. A pipe or a file gets the exact bytes.
    pub is_for_terminal: bool,
}

impl Output {
    /// An empty buffer for a pipe or a file.
    pub const fn new(hex: Hex) -> Self {
        Self { bytes: Vec::new(), hex, is_for_terminal: false }
    }

    /// Appends a line with names or keys, which must stay one line on a terminal.
    pub fn row(&mut self, text: impl AsRef<[u8]>) {
        if self.is_for_terminal {
            self.line(go_format::escape_line(text.as_ref()));
        } else {
            self.line(text);
        }
    }

    /// The output so far, as it is to be written.
    pub fn printable(&self) -> Cow<'_, [u8]> {
        if self.is_for_terminal {
            Cow::Owned(go_format::escape_controls(&self.bytes).into_owned().into_bytes())
        } else {
            Cow::Borrowed(&self.bytes)
        }
    }

    /// Appends `text` and a newline.
    pub fn line(&mut self, text: impl AsRef<[u8]>) {
        self.bytes.extend_from_slice(text.as_ref());
        self.bytes.push(b'\n');
    }

    /// Appends a line in the `fields` format.
    pub fn field(&mut self, name: &str, value: impl Display) {
        writeln!(self.bytes, "\"{name}\" : {value}").expect("writing to a vector cannot fail");
    }

    /// Appends an ID field, in decimal or hexadecimal.
    pub fn id(&mut self, name: &str, id: u64) {
        match self.hex {
            Hex::On => self.field(name, format_args!("{id:x}")),
            Hex::Off => self.field(name, id),
        }
    }
}

/// The failure for a format that a response does not have.
pub fn unsupported(format: &str) -> Failure {
    Failure::new(BAD_FEATURE, format_args!("{format} not supported as output format"))
}

/// A key for a list with one key per line, with control characters escaped.
pub fn key_line(key: &[u8]) -> String {
    const KEY_CHARS_MAX: usize = 1024;
    display::line(key, KEY_CHARS_MAX)
}

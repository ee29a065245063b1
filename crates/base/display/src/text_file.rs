//! Decodes the text files that users write: UTF-8, or UTF-16 with a byte order mark, as Windows
//! saves them. The byte order mark is dropped.
//!
//! Invariant: no byte is replaced or skipped; an invalid one is an error.
//!
//! PEM files and secrets are not decoded, because Go etcd takes their bytes as they are.

use std::fmt;
use std::io::{self, BufRead, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, UTF_8};

/// Bytes that are invalid in the file's encoding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InvalidText {
    /// Counted from 1.
    pub line: u64,
    encoding: &'static str,
    /// Whether the input ends inside what may be a character.
    is_incomplete: bool,
}

impl InvalidText {
    /// The message without the line.
    #[must_use]
    pub fn cause(&self) -> String {
        let other_cause = if self.is_incomplete { ", or is cut" } else { "" };
        format!("the text is not {}{other_cause}", self.encoding)
    }
}

impl fmt::Display for InvalidText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.cause())
    }
}

impl std::error::Error for InvalidText {}

/// Decodes a whole file.
///
/// # Errors
/// At the first invalid byte, an [`InvalidText`].
pub fn decode_text(file: &[u8]) -> io::Result<String> {
    io::read_to_string(TextReader::new(file))
}

/// Decodes a stream to UTF-8. A read fails with an [`InvalidText`] at the first invalid byte.
pub struct TextReader<R> {
    input: R,
    /// `None` after the end of the input or an invalid byte.
    decoder: Option<Decoder>,
    decoded: Cursor<String>,
    /// The line of the first byte that is not decoded yet.
    line: u64,
    /// Returned once the text before it has been read.
    error: Option<InvalidText>,
}

impl<R: BufRead> TextReader<R> {
    /// Reads nothing yet.
    pub fn new(input: R) -> Self {
        let decoder = Some(UTF_8.new_decoder());
        Self { input, decoder, decoded: Cursor::default(), line: 1, error: None }
    }
}

impl<R: BufRead> BufRead for TextReader<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.decoded.fill_buf()?.is_empty() {
            if let Some(error) = self.error {
                return Err(io::Error::new(io::ErrorKind::InvalidData, error));
            }
            let Some(decoder) = &mut self.decoder else { break };

            let bytes = self.input.fill_buf()?;
            let is_last = bytes.is_empty();
            let length = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
            let mut text = String::with_capacity(length.ok_or(io::ErrorKind::OutOfMemory)?);
            let (result, count) =
                decoder.decode_to_string_without_replacement(bytes, &mut text, is_last);
            self.input.consume(count);

            self.line += text.matches('\n').count() as u64;
            self.decoded = Cursor::new(text);
            if let DecoderResult::Malformed(..) = result {
                let encoding = decoder.encoding().name();
                self.error =
                    Some(InvalidText { line: self.line, encoding, is_incomplete: is_last });
            }
            if is_last || self.error.is_some() {
                self.decoder = None;
            }
        }
        self.decoded.fill_buf()
    }

    fn consume(&mut self, count: usize) {
        self.decoded.consume(count);
    }
}

impl<R: BufRead> Read for TextReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Decodes `file` at once and byte by byte, which must give the same result.
    fn decode(file: &[u8]) -> Result<String, String> {
        let whole = decode_text(file).map_err(|error| error.to_string());
        let split = io::read_to_string(TextReader::new(io::BufReader::with_capacity(1, file)));
        assert_eq!(split.map_err(|error| error.to_string()), whole);
        whole
    }

    #[test]
    fn mark_selects_the_encoding_and_is_dropped() {
        for text in ["", "a", "grün\r\n🦀\u{fffd}\u{feff}\n"] {
            let marked = format!("\u{feff}{text}");
            let little = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
            let big = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_be_bytes));
            for file in [text.as_bytes(), marked.as_bytes(), &little, &big] {
                assert_eq!(decode(file).as_deref(), Ok(text), "{file:?}");
            }
        }
    }

    #[test]
    fn invalid_bytes_are_an_error_with_their_line() {
        for (file, expected) in [
            (&b"a\n\ngr\xfcn\n"[..], "line 3: the text is not UTF-8"),
            (b"\xef\xbb\xbfa\n\xc3", "line 2: the text is not UTF-8, or is cut"),
            (b"\xff", "line 1: the text is not UTF-8, or is cut"),
            (b"\xff\xfe\n\0\x3d\xd8a\0", "line 2: the text is not UTF-16LE"),
            (b"\xfe\xff\0a\0", "line 1: the text is not UTF-16BE, or is cut"),
        ] {
            assert_eq!(decode(file).unwrap_err(), expected, "{file:?}");
        }
    }
}

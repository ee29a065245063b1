//! Untrusted bytes as text. Characters that are not printable get the escapes of Go's `%q`.

use go_format::{is_printable, json, quote};
use std::fmt::Write as _;

/// The length at which keys, user names and addresses are cut, in characters.
pub const NAME_CHARS: usize = 120;

/// The longest UTF-8 sequence, in bytes.
const CHAR_BYTES_MAX: usize = 4;
const DUMP_ROW_BYTES: usize = 16;

/// The start of a value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Excerpt {
    /// Lines, separated by `\n`.
    pub text: String,
    /// The length of the rest of the value.
    pub omitted_bytes: usize,
}

/// Shows bytes on one line. A backslash is doubled and a trailing space is `\x20`, so that different
/// bytes look different. After `chars_max` characters, the rest is replaced by `…`.
#[must_use]
pub fn line(bytes: impl AsRef<[u8]>, chars_max: usize) -> String {
    let bytes = bytes.as_ref();
    let spaces = bytes.iter().rev().take_while(|byte| **byte == b' ').count();
    escape_line(&bytes[..bytes.len() - spaces], spaces, chars_max)
}

/// Like [`line()`], for text between quotes, as in JSON. They show a trailing space, so it stays.
#[must_use]
pub fn line_in_quotes(bytes: impl AsRef<[u8]>, chars_max: usize) -> String {
    escape_line(bytes.as_ref(), 0, chars_max)
}

/// Escapes `bytes`, and the `spaces` that follow them.
fn escape_line(bytes: &[u8], spaces: usize, chars_max: usize) -> String {
    // More than can be shown, so that a character that is split here is never reached.
    let head = chars_max.saturating_add(2).saturating_mul(CHAR_BYTES_MAX).min(bytes.len());
    let pieces = bytes[..head].utf8_chunks().flat_map(|chunk| {
        let valid = chunk.valid().chars().map(|character| match character {
            '\\' => "\\\\".to_owned(),
            _ if is_printable(character) => character.to_string(),
            _ => escape(character.to_string()),
        });
        valid.chain(chunk.invalid().iter().map(|byte| escape([*byte])))
    });

    let mut out = String::new();
    let mut chars = 0;
    for piece in pieces.chain(std::iter::repeat_n(r"\x20".to_owned(), spaces)) {
        chars += piece.chars().count();
        if chars > chars_max {
            out.push('…');
            break;
        }
        out.push_str(&piece);
    }
    out
}

/// A [`line()`] of at most [`NAME_CHARS`].
#[must_use]
pub fn name(bytes: impl AsRef<[u8]>) -> String {
    line(bytes, NAME_CHARS)
}

fn escape(bytes: impl AsRef<[u8]>) -> String {
    quote(bytes).trim_matches('"').to_owned()
}

/// The value as text; `None` if it is binary: not UTF-8, or with a NUL byte.
#[must_use]
pub fn as_text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'))
}

/// Shows the first `bytes_max` bytes of a text, with its line breaks, tabs and backslashes.
#[must_use]
pub fn block(text: &str, bytes_max: usize) -> Excerpt {
    let end = text.floor_char_boundary(bytes_max);
    let mut out = String::with_capacity(end);
    for character in text[..end].chars() {
        if matches!(character, '\n' | '\t') || is_printable(character) {
            out.push(character);
        } else {
            out.push_str(&escape(character.to_string()));
        }
    }
    Excerpt { text: out, omitted_bytes: text.len() - end }
}

/// Shows the first `bytes_max` bytes in the layout of `hexdump -C`.
#[must_use]
pub fn hex_dump(bytes: &[u8], bytes_max: usize) -> Excerpt {
    let end = bytes.len().min(bytes_max);
    let rows = bytes[..end].chunks(DUMP_ROW_BYTES).enumerate().map(|(number, row)| {
        let hex: String = row.iter().map(|byte| format!("{byte:02x} ")).collect();
        let shown = |&byte: &u8| if (b' '..=b'~').contains(&byte) { char::from(byte) } else { '.' };
        let ascii: String = row.iter().map(shown).collect();
        format!("{:08x}  {hex:<48} |{ascii}|", number * DUMP_ROW_BYTES)
    });
    Excerpt { text: rows.collect::<Vec<_>>().join("\n"), omitted_bytes: bytes.len() - end }
}

/// Encodes text as a JSON string. JSON allows DEL, C1 and bidirectional controls; here they are
/// escaped too.
#[must_use]
pub fn json_string(text: &str) -> String {
    printable_json(&json::string(text))
}

/// Like [`json_string`], for a field of a log line, in which `<`, `>` and `&` are not escaped.
#[must_use]
pub fn log_string(text: &str) -> String {
    let mut encoded = String::new();
    json::push_string(&mut encoded, text, json::Encoder::Zap);
    printable_json(&encoded)
}

fn printable_json(encoded: &str) -> String {
    let mut out = String::with_capacity(encoded.len());
    for character in encoded.chars() {
        if is_printable(character) {
            out.push(character);
            continue;
        }
        for unit in character.encode_utf16(&mut [0; 2]) {
            write!(out, "\\u{unit:04x}").expect("writing to a string cannot fail");
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "a\x1b[2J\u{9b}\u{202e}\u{2066}\x7f\r\n\t\\\"ü";

    #[test]
    fn line_escapes_controls_and_invalid_bytes() {
        assert_eq!(name(HOSTILE), r#"a\x1b[2J\u009b\u202e\u2066\x7f\r\n\t\\"ü"#);
        assert_eq!(name(b"\xff\xc3"), r"\xff\xc3");
    }

    #[test]
    fn line_shows_trailing_spaces() {
        assert_eq!(["a b", "a b ", "  "].map(name), ["a b", r"a b\x20", r"\x20\x20"]);
        assert_eq!(line("abcd ", 3), "abc…");
        assert_eq!(line_in_quotes("é\t ", 9), line("é\t", 9) + " ");
    }

    #[test]
    fn line_is_cut_between_characters_and_escapes() {
        assert_eq!(line("abc", 3), "abc");
        assert_eq!(line("abcd", 3), "abc…");
        assert_eq!(line("ab\x1b", 5), "ab…");
        assert_eq!(line("🦀".repeat(400_000), 2), "🦀🦀…");
        assert_eq!(line("a", 0), "…");
    }

    #[test]
    fn block_keeps_lines_and_counts_the_rest() {
        let expected = "a\\x1b[2J\\u009b\\u202e\\u2066\\x7f\\r\n\t\\\"ü";
        assert_eq!(block(HOSTILE, 100).text, expected);
        assert_eq!(block("üü", 3), Excerpt { text: "ü".to_owned(), omitted_bytes: 2 });
    }

    #[test]
    fn binary_values_are_recognized_and_dumped() {
        assert_eq!((as_text(b"k8s\0"), as_text(b"\xff"), as_text(b"a")), (None, None, Some("a")));
        let dump = hex_dump(&[b"k8s\0\x1b".as_slice(), &[b'x'; 20]].concat(), 17);
        let rows: Vec<&str> = dump.text.lines().collect();
        assert!(rows[0].starts_with("00000000  6b 38 73 00 1b 78 "), "{rows:?}");
        assert!(rows[0].ends_with(" |k8s..xxxxxxxxxxx|") && rows[1].ends_with(" |x|"), "{rows:?}");
        assert_eq!((rows.len(), dump.omitted_bytes), (2, 8));
    }

    #[test]
    fn json_has_no_raw_controls() {
        let expected = r#""a\u001b[2J\u009b\u202e\u2066\u007f\r\n\t\\\"ü""#;
        assert_eq!(json_string(HOSTILE), expected);
        assert_eq!(json_string("\u{e0041}"), r#""\udb40\udc41""#);
    }
}

//! Escapes the characters that a terminal would execute instead of showing them.

use std::borrow::Cow;
use std::fmt::Write as _;

use crate::quote::{hex_escape, quote};

/// Escapes control characters, bidirectional controls and invalid UTF-8, but keeps line breaks and
/// tabs. All other text is unchanged, and JSON stays valid and keeps its meaning.
#[must_use]
pub fn escape_controls(bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(bytes)
        && !text.contains(is_control)
    {
        return Cow::Borrowed(text);
    }

    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        let mut characters = chunk.valid().chars().peekable();
        while let Some(character) = characters.next() {
            let ends_line = character == '\r' && characters.peek() == Some(&'\n');
            if ends_line || !is_control(character) {
                out.push(character);
            } else if character < ' ' {
                out.push_str(quote(character.to_string()).trim_matches('"'));
            } else {
                // A JSON string may hold these unescaped, and JSON has no `\x`.
                let _ = write!(out, "\\u{:04x}", u32::from(character));
            }
        }
        out.extend(chunk.invalid().iter().copied().flat_map(hex_escape).map(char::from));
    }
    Cow::Owned(out)
}

/// As [`escape_controls`], for a name in a list, where a line break would forge another row.
#[must_use]
pub fn escape_line(bytes: &[u8]) -> String {
    escape_controls(bytes).replace('\r', r"\r").replace('\n', r"\n")
}

fn is_control(character: char) -> bool {
    let is_bidirectional = matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    is_bidirectional || (character.is_control() && !matches!(character, '\n' | '\t'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_controls_are_escaped() {
        let ordinary = "a\\b\t\"ü\"\u{a0}👩\u{200d}💻\r\n";
        assert_eq!(escape_controls(ordinary.as_bytes()), ordinary);

        let controls = "\x1b[2J\u{9b}\x7f\u{202e}\r\0";
        assert_eq!(escape_controls(controls.as_bytes()), r"\x1b[2J\u009b\u007f\u202e\r\x00");
        assert_eq!(escape_line(b"a\x9b\r\n"), r"a\x9b\r\n");
    }
}

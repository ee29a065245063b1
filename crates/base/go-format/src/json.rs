//! JSON strings as Go's encoders write them.

use std::fmt::Write as _;

use crate::runs::push_runs;

/// The Go encoder whose escapes are reproduced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Encoder {
    /// `encoding/json`, which also escapes `<`, `>` and `&`, and has `\b` and `\f`.
    Standard,
    /// The logger zap.
    Zap,
}

/// Returns `text` as a JSON string, with quotes, as `encoding/json` writes it.
#[must_use]
pub fn string(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    push_string(&mut out, text, Encoder::Standard);
    out
}

/// Appends `text` as a JSON string, with quotes.
pub fn push_string(out: &mut String, text: &str, encoder: Encoder) {
    out.push('"');
    push_escaped(out, text, encoder);
    out.push('"');
}

/// Appends `text` as the contents of a JSON string, without quotes.
pub fn push_escaped(out: &mut String, text: &str, encoder: Encoder) {
    let is_standard = encoder == Encoder::Standard;
    let is_special =
        |byte| (byte < b' ') | (byte == b'"') | (byte == b'\\') | may_begin_html_special(byte);
    push_runs(out, text, is_special, |out, character| match character {
        '"' => out.push_str("\\\""),
        '\\' => out.push_str("\\\\"),
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        '\u{8}' if is_standard => out.push_str("\\b"),
        '\u{c}' if is_standard => out.push_str("\\f"),
        '\0'..' ' | '\u{2028}' | '\u{2029}' => push_code(out, character),
        _ if is_standard && is_html_special(character) => push_code(out, character),
        other => out.push(other),
    });
}

/// Adds the escapes of `encoding/json` to a document from another encoder, like Go's
/// `json.HTMLEscape`.
#[must_use]
pub fn html_escape(document: &str) -> String {
    let mut out = String::with_capacity(document.len());
    push_runs(&mut out, document, may_begin_html_special, |out, character| {
        if is_html_special(character) {
            push_code(out, character);
        } else {
            out.push(character);
        }
    });
    out
}

/// 0xe2 is the first byte of U+2028 and U+2029.
const fn may_begin_html_special(byte: u8) -> bool {
    (byte == b'<') | (byte == b'>') | (byte == b'&') | (byte == 0xe2)
}

const fn is_html_special(character: char) -> bool {
    matches!(character, '<' | '>' | '&' | '\u{2028}' | '\u{2029}')
}

fn push_code(out: &mut String, character: char) {
    write!(out, "\\u{:04x}", u32::from(character)).expect("writing to a string cannot fail");
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "a&b<c>\"\\\n\r\t\u{8}\u{c}\u{1}ä\u{2028}";

    #[test]
    fn standard_encoder_escapes_html() {
        assert_eq!(string(TEXT), r#""a\u0026b\u003cc\u003e\"\\\n\r\t\b\f\u0001ä\u2028""#);
    }

    #[test]
    fn zap_leaves_html_and_has_no_short_form_for_backspace() {
        let mut out = String::new();
        push_string(&mut out, TEXT, Encoder::Zap);
        assert_eq!(out, r#""a&b<c>\"\\\n\r\t\u0008\u000c\u0001ä\u2028""#);
    }

    #[test]
    fn characters_that_begin_like_a_line_separator_are_not_escaped() {
        assert_eq!(string("€\u{2027}\u{2029}"), "\"€\u{2027}\\u2029\"");
        assert_eq!(html_escape("€>&\u{2028}"), "€\\u003e\\u0026\\u2028");
    }

    #[test]
    fn html_escape_leaves_the_structure_of_a_document() {
        assert_eq!(html_escape(r#"{"a":"<\n>"}"#), r#"{"a":"\u003c\n\u003e"}"#);
    }
}

//! Go's quoted strings: `%q` and `strconv.Unquote`.

use std::fmt::Write as _;

use crate::runs::push_runs;

/// Quotes text or bytes as Go's `%q` does. Invalid UTF-8 becomes `\x` escapes.
#[must_use]
pub fn quote(bytes: impl AsRef<[u8]>) -> String {
    let bytes = bytes.as_ref();
    let mut out = String::with_capacity(bytes.len() + 2);
    out.push('"');
    for chunk in bytes.utf8_chunks() {
        push_runs(&mut out, chunk.valid(), is_special, push);
        for byte in chunk.invalid() {
            push_hex_escape(&mut out, *byte);
        }
    }
    out.push('"');
    out
}

/// Formats a list as Go's `%q` formats a `[]string`: `["a" "b"]`.
#[must_use]
pub fn quote_list<T: ToString>(items: &[T]) -> String {
    let items: Vec<String> = items.iter().map(|item| quote(item.to_string())).collect();
    format!("[{}]", items.join(" "))
}

/// A byte as Go's escape `\xff`.
#[must_use]
#[inline]
pub const fn hex_escape(byte: u8) -> [u8; 4] {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    [b'\\', b'x', DIGITS[(byte >> 4) as usize], DIGITS[(byte & 0xf) as usize]]
}

fn push_hex_escape(out: &mut String, byte: u8) {
    out.extend(hex_escape(byte).map(char::from));
}

/// False only for the ASCII characters that stand for themselves.
const fn is_special(byte: u8) -> bool {
    (byte < b' ') | (byte > b'~') | (byte == b'"') | (byte == b'\\')
}

fn push(out: &mut String, character: char) {
    let code = character as u32;
    match character {
        '"' => out.push_str("\\\""),
        '\\' => out.push_str("\\\\"),
        '\u{7}' => out.push_str("\\a"),
        '\u{8}' => out.push_str("\\b"),
        '\u{c}' => out.push_str("\\f"),
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        '\u{b}' => out.push_str("\\v"),
        _ if is_printable(character) => out.push(character),
        _ if code < 0x80 => push_hex_escape(out, code as u8),
        _ if code < 0x10000 => write!(out, "\\u{code:04x}").expect("a string takes any write"),
        _ => write!(out, "\\U{code:08x}").expect("a string takes any write"),
    }
}

/// Approximates Go's `unicode.IsPrint`: false for control, format and private-use characters, and
/// for every space except U+0020.
#[must_use]
pub fn is_printable(character: char) -> bool {
    let hidden = matches!(
        character,
        '\u{ad}'
            | '\u{600}'..='\u{605}'
            | '\u{61c}'
            | '\u{6dd}'
            | '\u{70f}'
            | '\u{180e}'
            | '\u{200b}'..='\u{200f}'
            | '\u{202a}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}'
            | '\u{e000}'..='\u{f8ff}'
            | '\u{feff}'
            | '\u{fff0}'..='\u{fffb}'
            | '\u{e0000}'..='\u{e0fff}'
            | '\u{f0000}'..
    );
    let is_visible = !character.is_control() && !character.is_whitespace() && !hidden;
    is_visible || character == ' '
}

/// Parses a double-quoted or back-quoted Go string at the start of `line`. Returns its bytes and
/// the rest of the line, or `None` if the string is missing or malformed.
#[must_use]
pub fn unquote(line: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    if let Some(raw) = line.strip_prefix(b"`") {
        let end = raw.iter().position(|byte| *byte == b'`')?;
        return Some((raw[..end].to_vec(), &raw[end + 1..]));
    }

    let mut rest = line.strip_prefix(b"\"")?;
    let mut out = Vec::new();
    loop {
        let (first, after) = rest.split_first()?;
        rest = after;
        match first {
            b'"' => return Some((out, rest)),
            b'\n' => return None,
            b'\\' => rest = escape(rest, &mut out)?,
            byte => out.push(*byte),
        }
    }
}

/// The byte that a backslash followed by `name` stands for.
const fn named_escape(name: u8) -> Option<u8> {
    Some(match name {
        b'a' => 0x07,
        b'b' => 0x08,
        b'f' => 0x0c,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'v' => 0x0b,
        b'\\' | b'"' => name,
        _ => return None,
    })
}

/// Parses the escape sequence after a backslash.
fn escape<'a>(line: &'a [u8], out: &mut Vec<u8>) -> Option<&'a [u8]> {
    let (first, rest) = line.split_first()?;
    let (digits, radix) = match first {
        b'x' => (2, 16),
        b'u' => (4, 16),
        b'U' => (8, 16),
        b'0'..=b'7' => (3, 8),
        other => {
            out.push(named_escape(*other)?);
            return Some(rest);
        }
    };

    // An octal escape has no letter, so its first character is already a digit.
    let from = if radix == 8 { line } else { rest };
    let text = std::str::from_utf8(from.get(..digits)?).ok()?;
    // `from_str_radix` alone would also accept a sign.
    if !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let value = u32::from_str_radix(text, radix).ok()?;

    // Octal and `\x` escapes stand for one byte, and `\u` and `\U` for a character.
    if digits <= 3 {
        out.push(u8::try_from(value).ok()?);
    } else {
        let mut buffer = [0; 4];
        out.extend_from_slice(char::from_u32(value)?.encode_utf8(&mut buffer).as_bytes());
    }
    Some(&from[digits..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_quoted_as_go_does() {
        assert_eq!(quote(b"a\"b\\\n\x01\xff"), r#""a\"b\\\n\x01\xff""#);
        assert_eq!(
            quote("grüße ✓\u{7f}\u{a0}\u{feff}".as_bytes()),
            "\"grüße ✓\\x7f\\u00a0\\ufeff\""
        );
    }

    #[test]
    fn lists_are_quoted_as_go_does() {
        assert_eq!(quote_list(&["a", "b\n"]), r#"["a" "b\n"]"#);
    }

    #[test]
    fn unquote_reverses_quote() {
        for bytes in [&b""[..], b"plain", b"\"\\\n\t\x00\xff\xfe", "ü✓\u{feff}".as_bytes()] {
            let line = [quote(bytes).as_bytes(), b") rest"].concat();
            assert_eq!(unquote(&line), Some((bytes.to_vec(), &b") rest"[..])));
        }
        assert_eq!(unquote(b"`a\\n` x"), Some((b"a\\n".to_vec(), &b" x"[..])));
        assert_eq!(unquote(br#""\101""#), Some((b"A".to_vec(), &b""[..])));
        for bad in [&b"plain"[..], b"\"open", br#""\q""#, br#""\x+1""#, br#""\400""#, b"\"\\"] {
            assert_eq!(unquote(bad), None, "{bad:?}");
        }
    }
}

//! Splits a line into words as Go's `etcdctl` does in `txn` and `watch -i`.

use go_format::unquote;

/// Why a line has no words.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SyntaxError {
    /// Go drops the opening quote.
    UnclosedQuote,
    InvalidEscape,
    // Word processors and web pages put these three in place of ASCII, and Go takes them for a part
    // of a key or value. `del /a –prefix` then deletes all keys from `/a` to `–prefix`.
    TypographicQuote,
    TypographicDash,
    NoBreakSpace,
}

impl SyntaxError {
    pub const fn advice(self) -> &'static str {
        match self {
            Self::UnclosedQuote => {
                r"Close the quote on the same line. In double quotes, \n is a line break."
            }
            Self::InvalidEscape => r"Write a backslash as \\, or use single quotes.",
            Self::TypographicQuote => {
                "Use straight quotes. To keep the typographic ones, put straight ones around them."
            }
            Self::TypographicDash => {
                "Begin a flag with two hyphens, not with a dash. To keep the dash, quote the word."
            }
            Self::NoBreakSpace => "Replace the no-break space. To keep it, quote the word.",
        }
    }

    /// The typographic character of an unquoted word, if it has one in place of syntax.
    pub fn of_word(word: &[u8]) -> Option<Self> {
        let word = String::from_utf8_lossy(word);
        let is_dash = |it| matches!(it, '\u{2010}'..='\u{2015}' | '\u{2212}');
        let is_flag = |name: &str| {
            name.starts_with(|it: char| it.is_ascii_lowercase() || it == '-' || is_dash(it))
        };
        if word.starts_with(['“', '”', '„', '‘', '’']) {
            Some(Self::TypographicQuote)
        } else if word.strip_prefix(is_dash).is_some_and(is_flag) {
            Some(Self::TypographicDash)
        } else {
            word.contains('\u{a0}').then_some(Self::NoBreakSpace)
        }
    }
}

/// Splits a line into words: double-quoted with Go's escapes, single-quoted verbatim, or unquoted
/// up to the next space.
///
/// As in Go, a quote inside an unquoted word is an ordinary character.
pub fn argify(line: &[u8]) -> Result<Vec<Vec<u8>>, SyntaxError> {
    let mut words = Vec::new();
    let mut rest = line;
    while let Some((first, after)) = rest.split_first() {
        match first {
            b'"' => {
                let length = quoted_length(rest).ok_or(SyntaxError::UnclosedQuote)?;
                words.push(unquote(&rest[..length]).ok_or(SyntaxError::InvalidEscape)?.0);
                rest = &rest[length..];
            }
            b'\'' => {
                let length = after.iter().position(|byte| *byte == b'\'');
                let length = length.ok_or(SyntaxError::UnclosedQuote)?;
                words.push(after[..length].to_vec());
                rest = &after[length + 1..];
            }
            byte if byte.is_ascii_whitespace() => rest = after,
            _ => {
                let space = rest.iter().position(u8::is_ascii_whitespace);
                let (word, tail) = rest.split_at(space.unwrap_or(rest.len()));
                if let Some(error) = SyntaxError::of_word(word) {
                    return Err(error);
                }
                words.push(word.to_vec());
                rest = tail;
            }
        }
    }
    Ok(words)
}

/// The length of the double-quoted string at the start of `line`, including the quotes.
fn quoted_length(line: &[u8]) -> Option<usize> {
    let mut position = 1;
    loop {
        match line.get(position)? {
            b'"' => return Some(position + 1),
            b'\\' => position += 2,
            _ => position += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Option<Vec<String>> {
        let words = argify(line.as_bytes()).ok()?;
        Some(words.into_iter().map(|word| String::from_utf8(word).unwrap()).collect())
    }

    #[test]
    fn words_are_split_as_go_splits_them() {
        let cases = [
            (r#"put "a b" 'c d' e"#, vec!["put", "a b", "c d", "e"]),
            (r#"put "a\tb\"c""#, vec!["put", "a\tb\"c"]),
            (r#"  a   b"c d  "#, vec!["a", "b\"c", "d"]),
            (r#"get "" --prefix"#, vec!["get", "", "--prefix"]),
            ("put '“a”' \"\u{a0}\" it’s – –5", vec!["put", "“a”", "\u{a0}", "it’s", "–", "–5"]),
            ("", vec![]),
        ];
        for (line, expected) in cases {
            assert_eq!(words(line).unwrap(), expected, "{line}");
        }
        for line in [r#"put "\q""#, r#"a "open"#, "a 'open"] {
            assert_eq!(words(line), None, "{line}");
        }
    }
}

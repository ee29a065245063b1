//! Splits a line into words as Go's `etcdctl` does in `txn` and `watch -i`.

use go_format::unquote;

/// Splits a line into words: double-quoted with Go's escapes, single-quoted verbatim, or unquoted
/// up to the next space. Returns `None` for an invalid escape, and for an unclosed opening quote,
/// which Go drops.
///
/// As in Go, a quote inside an unquoted word is an ordinary character.
pub fn argify(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut words = Vec::new();
    let mut rest = line;
    while let Some((first, after)) = rest.split_first() {
        match first {
            b'"' => {
                let length = quoted_length(rest)?;
                words.push(unquote(&rest[..length])?.0);
                rest = &rest[length..];
            }
            b'\'' => {
                let length = after.iter().position(|byte| *byte == b'\'')?;
                words.push(after[..length].to_vec());
                rest = &after[length + 1..];
            }
            byte if byte.is_ascii_whitespace() => rest = after,
            _ => {
                let space = rest.iter().position(u8::is_ascii_whitespace);
                let (word, tail) = rest.split_at(space.unwrap_or(rest.len()));
                words.push(word.to_vec());
                rest = tail;
            }
        }
    }
    Some(words)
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
        let words = argify(line.as_bytes())?;
        Some(words.into_iter().map(|word| String::from_utf8(word).unwrap()).collect())
    }

    #[test]
    fn words_are_split_as_go_splits_them() {
        let cases = [
            (r#"put "a b" 'c d' e"#, vec!["put", "a b", "c d", "e"]),
            (r#"put "a\tb\"c""#, vec!["put", "a\tb\"c"]),
            (r#"  a   b"c d  "#, vec!["a", "b\"c", "d"]),
            (r#"get "" --prefix"#, vec!["get", "", "--prefix"]),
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

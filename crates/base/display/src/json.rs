//! Indents JSON that is stored on one line, so that it can be read and compared line by line.

const TEXT_BYTES_MAX: usize = 64 * 1024;
const INDENTED_BYTES_MAX: usize = 4 * TEXT_BYTES_MAX;
/// Deeper JSON is not indented further.
const INDENTS_MAX: usize = 16;

/// Indents a short JSON object or array that is on one line. Unlike parsing and printing it, this
/// keeps the order of fields and the spelling of numbers. The result is not escaped.
#[must_use]
pub fn indented_json(text: &str) -> Option<String> {
    let text = text.trim_end();
    if text.len() > TEXT_BYTES_MAX || !text.starts_with(['{', '[']) || text.contains('\n') {
        return None;
    }
    // The loop relies on balanced brackets.
    serde_json::from_str::<serde::de::IgnoredAny>(text).ok()?;

    let mut out = String::new();
    let mut depth = 0;
    let mut previous = ' ';
    let mut in_string = false;
    let mut is_escaped = false;
    for next in text.chars() {
        if in_string {
            in_string = is_escaped || next != '"';
            is_escaped = !is_escaped && next == '\\';
        } else if next.is_whitespace() {
            continue;
        } else {
            let opened = matches!(previous, '{' | '[');
            let closes = matches!(next, '}' | ']');
            depth = depth + usize::from(opened) - usize::from(closes);
            // An empty object or array stays on one line.
            if opened != closes || previous == ',' {
                out.push('\n');
                out.extend(std::iter::repeat_n("  ", depth.min(INDENTS_MAX)));
            } else if previous == ':' {
                out.push(' ');
            }
            in_string = next == '"';
            previous = next;
        }
        out.push(next);
    }

    (out.len() <= INDENTED_BYTES_MAX).then_some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_indented_without_changing_its_tokens() {
        let expected = "{\n  \"b\": [\n    1.50,\n    {}\n  ],\n  \"a\": \"x\\\", [\\\\\"\n}";
        assert_eq!(indented_json(r#"{"b":[1.50, {}],"a" : "x\", [\\"}"#).unwrap(), expected);
        assert_eq!(indented_json("{not json"), None);
    }
}

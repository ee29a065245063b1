//! The values of list flags, which pflag reads as one CSV record.

/// Splits a list at its commas. An item may be in double quotes, and then can hold commas, and `""`
/// for a quote.
///
/// Accepts more than Go: white space around an item is dropped, and any other quote is an ordinary
/// character.
#[must_use]
pub fn split_list(text: &str) -> Vec<String> {
    let mut items = Vec::new();
    let mut rest = (!text.is_empty()).then_some(text);
    while let Some(text) = rest {
        let (item, after) = split_quoted(text).unwrap_or_else(|| {
            let (item, after) = text.split_at(text.find(',').unwrap_or(text.len()));
            (item.trim().to_owned(), after)
        });
        items.push(item);
        rest = after.strip_prefix(',');
    }
    items
}

/// The first item if it is quoted, and the text from the comma after it.
fn split_quoted(text: &str) -> Option<(String, &str)> {
    let mut item = String::new();
    let mut rest = text.trim_start().strip_prefix('"')?;
    loop {
        let (part, after) = rest.split_once('"')?;
        item.push_str(part);
        let Some(after) = after.strip_prefix('"') else {
            let after = after.trim_start();
            return (after.is_empty() || after.starts_with(',')).then_some((item, after));
        };
        item.push('"');
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_may_be_quoted() {
        for (text, expected) in [
            ("", &[][..]),
            ("a,,b,", &["a", "", "b", ""]),
            (" a ,\nb", &["a", "b"]),
            (r#""a","b",c"#, &["a", "b", "c"]),
            (r#" "a" , "b" "#, &["a", "b"]),
            (r#""a,b","say ""c""","""#, &["a,b", r#"say "c""#, ""]),
            (r#"a"b,"c"d,"e"#, &[r#"a"b"#, r#""c"d"#, r#""e"#]),
        ] {
            assert_eq!(split_list(text), expected, "{text}");
        }
    }
}

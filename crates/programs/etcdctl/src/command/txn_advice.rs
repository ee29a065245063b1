//! Says what to change in a line that `txn` has refused. Go's message before it stays unchanged.

use crate::argify::{SyntaxError, argify};

const REQUESTS: [&[u8]; 3] = [b"put", b"get", b"del"];

/// For a line among the comparisons.
pub fn of_comparison(line: &[u8]) -> &'static str {
    let text = String::from_utf8_lossy(line);
    let first_word = line.split(u8::is_ascii_whitespace).next().unwrap_or_default();
    let has_word = |word| text.split_whitespace().any(|it| it == word);

    if REQUESTS.contains(&first_word) {
        "Put an empty line before the first request, even if there is no comparison."
    } else if let Some(advice) = of_stray_line(line) {
        advice
    } else if text.contains(['“', '”', '„']) {
        SyntaxError::TypographicQuote.advice()
    } else if text.contains('\u{a0}') {
        SyntaxError::NoBreakSpace.advice()
    } else if ["==", "<=", ">=", "<>"].into_iter().any(has_word) {
        "Use one of the operators =, !=, < and >."
    } else {
        "Write a comparison as in mod(\"key\") > \"0\", with double quotes around the key and the \
         value, and spaces around the operator. It tests value, or a number: version, create, mod \
         or lease."
    }
}

/// For a line among the requests.
pub fn of_request(line: &[u8]) -> &'static str {
    let words = match argify(line) {
        Ok(words) => words,
        Err(error) => return of_stray_line(line).unwrap_or(error.advice()),
    };
    let command = words.first().map_or(&[][..], Vec::as_slice);

    if let Some(advice) = of_stray_line(line) {
        advice
    } else if command.contains(&b'(') {
        "Comparisons come first, so remove the empty line above this one."
    } else if !REQUESTS.contains(&command) {
        "Begin a request with put, get or del."
    } else if words.iter().any(|word| word.starts_with(b"#")) {
        "Remove the comment."
    } else if command == b"del" && words.len() > 2 {
        "Write del KEY [END], without a separator, and a flag as one word, such as --prefix. If \
         you mean this range, add --range."
    } else {
        "Write put KEY VALUE, get KEY [END] or del KEY [END], with the flags of those commands. \
         Put single quotes around a word with spaces or double quotes, and -- before one that \
         begins with a hyphen."
    }
}

/// For a line that belongs in no list.
fn of_stray_line(line: &[u8]) -> Option<&'static str> {
    if line.starts_with(b"#") || line.starts_with(b"//") {
        Some("Remove the comment.")
    } else if line == b"compares:" || line.ends_with(b"(get, put, del):") {
        Some("Remove the prompt, which only `txn -i` prints.")
    } else {
        line.starts_with(b"```").then_some("Remove the code fence.")
    }
}

/// For input that ends inside a list. `rest` follows the last line break.
pub fn of_early_end(rest: &[u8]) -> &'static str {
    if rest.split_last().is_some_and(|(_, before)| before.contains(&b'\r')) {
        "Save the script with LF or CRLF as line breaks."
    } else {
        "The script ends here. End each of the three lists with an empty line, even an empty list: \
         the comparisons, the success requests and the failure requests."
    }
}

//! Refuses a stray word in the place of a range's end, for `del` and `role grant-permission`.
//!
//! Most words sort after `/`, so `del /app/a copy` would reach `/registry/secrets/`.

use cli::failure::Failure;
use client::end_of_prefix;

use crate::argify::SyntaxError;

/// Flags without their hyphens, and a shell's separators.
const STRAY_WORDS: [&str; 9] =
    ["prefix", "prev-kv", "from-key", "range", ";", "&&", "||", "|", "\\"];

/// Checks the end of a range that was given without `--range`.
///
/// # Errors
/// If `end` is probably not meant as one.
pub fn check(key: &[u8], end: &[u8]) -> Result<(), Failure> {
    if !is_stray(key, end) {
        return Ok(());
    }

    let key = display::name(key);
    let end = display::name(end);
    let message = format!("\"{end}\" would select all keys from \"{key}\" up to \"{end}\"");
    let hint = "Begin a flag with two hyphens, and quote a key that has spaces. If you mean this \
                range, add --range.";
    Err(Failure::arguments(message).with_hint(Some(hint)))
}

/// Whether `end` is probably not meant as the end of a range that starts at `key`.
pub fn is_stray(key: &[u8], end: &[u8]) -> bool {
    // An empty end selects only the key. Tools compute the other two.
    if end.is_empty() || end == b"\0" || end == end_of_prefix(key) {
        return false;
    }

    // A key may have typographic characters, which the end of its range then repeats.
    let is_typographic = SyntaxError::of_word(end).is_some() && SyntaxError::of_word(key).is_none();
    let leaves_the_paths = key.starts_with(b"/") && !end.starts_with(b"/");
    is_typographic || leaves_the_paths || STRAY_WORDS.iter().any(|word| word.as_bytes() == end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plausible_ends_pass() {
        for (key, end) in [("/a", "/b"), ("/a", ""), ("/a", "\0"), ("/", "0"), ("a", "copy")] {
            assert!(!is_stray(key.as_bytes(), end.as_bytes()), "{key} {end}");
        }
        for (key, end) in [("/a", "copy"), ("/a", "0"), ("a", "prefix"), ("a", "–prefix")] {
            assert!(is_stray(key.as_bytes(), end.as_bytes()), "{key} {end}");
        }
    }
}

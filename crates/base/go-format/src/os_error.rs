//! Formats operating system errors as Go does.

use std::io;

/// Formats an OS error as Go does, in lower case and without its number: `address already in use`.
#[must_use]
pub fn go_error_text(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or_default();
    let (first, rest) = text.split_at(text.chars().next().map_or(0, char::len_utf8));
    first.to_lowercase() + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn os_errors_have_go_texts() {
        assert_eq!(go_error_text(&io::Error::from_raw_os_error(13)), "permission denied");
        assert_eq!(go_error_text(&io::Error::from_raw_os_error(2)), "no such file or directory");
        assert_eq!(go_error_text(&io::Error::other("Own words")), "own words");
    }
}

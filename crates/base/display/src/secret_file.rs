//! Finds the characters that an editor adds to a file of secrets, and does not show.

/// Describes such a character in `secret`, without revealing the secret. Line breaks at the end do
/// not count. Callers only warn, because existing passwords may include these characters.
#[must_use]
pub fn hidden_character(secret: &str) -> Option<&'static str> {
    let secret = secret.trim_end_matches(['\r', '\n']);
    if secret.starts_with('\u{feff}') {
        Some("a byte order mark")
    } else if secret.contains(['\r', '\n']) {
        Some("a second line")
    } else if secret.trim() != secret {
        Some("white space at its start or end")
    } else if secret.contains(char::is_control) {
        Some("a control character")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_characters_that_an_editor_hides_are_reported() {
        for secret in ["a", "a\n", "a\r\n\n", "two wörds"] {
            assert_eq!(hidden_character(secret), None, "{secret:?}");
        }
        for secret in ["\u{feff}a", "a \n", "\ta", "a\u{a0}", "a\nb", "a\n  \n", "a\0b\0"] {
            assert!(hidden_character(secret).is_some(), "{secret:?}");
        }
    }
}

//! Quotes the words of the commands that oxetcd prints for a shell.

use std::fmt::Write as _;

use go_format::is_printable;

/// `word` as one word of a POSIX shell, on one printable line. The shell gets exactly these bytes,
/// so the word is never shortened.
#[must_use]
pub fn shell_word(word: impl AsRef<[u8]>) -> String {
    let bytes = word.as_ref();
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_./:,=@+".contains(it);
    match str::from_utf8(bytes) {
        Ok(text) if !text.is_empty() && text.chars().all(is_plain) => text.to_owned(),
        Ok(text) if text.chars().all(is_printable) => format!("'{}'", text.replace('\'', r"'\''")),
        _ => with_escapes(bytes),
    }
}

/// Has `printf` produce the bytes, because many shells lack `$'...'`.
fn with_escapes(bytes: &[u8]) -> String {
    let final_newlines = bytes.iter().rev().take_while(|byte| **byte == b'\n').count();

    let mut format = String::new();
    for &byte in &bytes[..bytes.len() - final_newlines] {
        if byte.is_ascii_alphanumeric() || b" _./:,=@+".contains(&byte) {
            format.push(char::from(byte));
        } else {
            let _ = write!(format, "\\{byte:03o}");
        }
    }

    // A command substitution drops final newlines, so only `$'...'` can express them.
    format!("\"$(printf '{format}')\"{}", r"$'\n'".repeat(final_newlines))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn through(shell: &str, word: &[u8]) -> Vec<u8> {
        let quoted = shell_word(word);
        assert!(quoted.chars().all(is_printable), "{quoted:?}");
        let script = format!("set -- {quoted}; test $# = 1 && printf '%s.' \"$1\"");
        let mut output = Command::new(shell).args(["-c", &script]).output().unwrap().stdout;
        assert_eq!(output.pop(), Some(b'.'), "{quoted}");
        output
    }

    #[test]
    fn plain_words_are_not_quoted() {
        assert_eq!(shell_word("m1=http://a:1,b"), "m1=http://a:1,b");
    }

    #[test]
    fn a_shell_gets_the_real_bytes() {
        let printable = ["", "a b", r"a\b", "it's $(true) `true` *", "~", "é", "http://[::1]:2"];
        let unprintable = ["a\nb", "-\t%s\\'1", "\x1b[31m", "\u{202e}a"];
        for word in printable.into_iter().chain(unprintable) {
            assert_eq!(through("sh", word.as_bytes()), word.as_bytes(), "{word:?}");
        }
        assert_eq!(through("sh", b"a\xff"), b"a\xff");
    }

    #[test]
    #[ignore = "needs bash"]
    fn bash_also_gets_final_newlines() {
        assert_eq!(through("bash", b"a\n\n"), b"a\n\n");
    }
}

//! The prefix under which a key is counted.
//!
//! A prefix ends with a slash and has up to [`LEVELS`] segments, which is enough for Kubernetes'
//! `/registry/pods/default/`. A key without a slash is counted under its first word.

/// The most segments of a prefix.
pub(crate) const LEVELS: usize = 3;
/// The most bytes of a prefix.
const BYTES_MAX: usize = 96;
/// The most bytes of a first word.
const WORD_BYTES_MAX: usize = 24;

/// The longest prefix of a key, and its level: its number of segments minus one.
#[inline]
pub(crate) fn of(key: &[u8]) -> (&[u8], usize) {
    let key = &key[..key.len().min(BYTES_MAX)];
    let start = usize::from(key.first() == Some(&b'/'));

    let mut end = start;
    let mut segments = 0;
    while segments < LEVELS
        && let Some(slash) = memchr::memchr(b'/', &key[end..])
    {
        end += slash + 1;
        segments += 1;
    }

    match segments {
        0 => (&key[..start + word_len(&key[start..])], 0),
        _ => (&key[..end], segments - 1),
    }
}

/// The length of the leading letters, with the separator that follows them.
fn word_len(text: &[u8]) -> usize {
    let text = &text[..text.len().min(WORD_BYTES_MAX)];
    match text.iter().position(|byte| !byte.is_ascii_alphabetic()) {
        Some(end) => end + usize::from(matches!(text[end], b'-' | b'_' | b':' | b'.')),
        None => text.len(),
    }
}

/// The prefix with one segment less; `None` at level 0.
pub(crate) fn parent(prefix: &[u8]) -> Option<&[u8]> {
    let (_, rest) = prefix.split_last()?;
    memchr::memrchr(b'/', rest).filter(|slash| *slash > 0).map(|slash| &prefix[..=slash])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_bounded_prefixes_with_one_ancestor_per_level() {
        let long = format!("/a/{}/c", "b".repeat(BYTES_MAX));
        for (key, expected, level) in [
            ("/registry/pods/default/web/0", "/registry/pods/default/", 2),
            ("/registry/pods/", "/registry/pods/", 1),
            ("jobs/17", "jobs/", 0),
            ("//a/b", "//a/", 1),
            ("/key17", "/key", 0),
            ("user:17:name", "user:", 0),
            ("health", "health", 0),
            ("\0", "", 0),
            ("", "", 0),
            (&long, "/a/", 0),
            (&"x".repeat(1000), &"x".repeat(WORD_BYTES_MAX), 0),
        ] {
            assert_eq!(of(key.as_bytes()), (expected.as_bytes(), level), "{key}");
            let ancestors = std::iter::successors(parent(expected.as_bytes()), |it| parent(it));
            assert_eq!(ancestors.count(), level, "{key}");
        }
    }
}

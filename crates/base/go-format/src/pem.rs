//! Finds out why Go's `encoding/pem` skips a block that an editor shows.
//!
//! Such a block is explained and not repaired: a CA that oxetcd trusts and Go skips would let
//! clients in at only some members.

use std::fmt;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
/// The start of [`BEGIN`] in Base64.
const ENCODED_BEGIN: &[u8] = b"LS0tLS1CRUdJTi";

/// What hides a PEM block. Its text never quotes the file, which may hold a private key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PemDefect {
    /// As Windows PowerShell writes it.
    Utf16,
    /// DER or PKCS #12.
    Binary,
    /// As in a Kubernetes Secret.
    Base64,
    /// A line with a marker has something else wrong.
    Line {
        /// Counted from 1.
        number: usize,
        /// The rest of the sentence, with the remedy.
        cause: &'static str,
    },
}

impl PemDefect {
    /// The first defect of a file. Lines that are commented out with `#` have none.
    #[must_use]
    pub fn find(file: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(file);
        if text.contains("-\0-\0-\0") {
            return Some(Self::Utf16);
        }
        if file.starts_with(ENCODED_BEGIN) {
            return Some(Self::Base64);
        }

        let in_line = (1..).zip(text.lines()).find_map(|(number, line)| {
            Some(Self::Line { number, cause: marker_defect(line.trim_ascii_end())? })
        });
        // Every certificate, key and list in DER has the tag of an integer or of an object
        // identifier.
        in_line.or((file.contains(&2) || file.contains(&6)).then_some(Self::Binary))
    }

    /// Adds the file's defect, if it has one, to an error.
    #[must_use]
    pub fn explain(error: &str, file: &[u8]) -> String {
        Self::find(file).map_or_else(|| error.to_owned(), |defect| format!("{error}: {defect}"))
    }
}

/// What is wrong with a line that has a marker.
fn marker_defect(line: &str) -> Option<&'static str> {
    let start = line.find(BEGIN).into_iter().chain(line.find(END)).min()?;
    let (before, marker) = line.split_at(start);
    if before.trim_start().starts_with('#') {
        return None;
    }

    Some(if before.contains('\u{feff}') {
        "has a byte order mark; save the file as UTF-8 without one"
    } else if line.contains('\r') {
        "has carriage returns as line breaks; save the file with LF or CRLF"
    } else if marker.starts_with(END) && marker.contains(BEGIN) {
        "joins two PEM blocks; add a line break before -----BEGIN"
    } else if marker.starts_with(BEGIN) && marker.contains(END) {
        "holds a whole PEM block; restore its line breaks"
    } else if !before.is_empty() && before.trim().is_empty() {
        "is indented; a PEM marker must be at the start of its line"
    } else if !before.is_empty() || !marker.ends_with("-----") {
        "has other text beside its PEM marker; give the marker its own line"
    } else {
        return None;
    })
}

impl fmt::Display for PemDefect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Utf16 => f.write_str("the file has UTF-16 text; save it as UTF-8"),
            Self::Binary => {
                f.write_str("the file has binary data, such as DER or PKCS #12; convert it to PEM")
            }
            Self::Base64 => f.write_str("the file is encoded in Base64; decode it with base64 -d"),
            Self::Line { number, cause } => write!(f, "line {number} {cause}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: &str = "-----BEGIN X-----\nc2VjcmV0\n-----END X-----\n";

    #[test]
    fn files_that_go_reads_have_no_defect() {
        for file in [
            String::new(),
            BLOCK.repeat(2),
            BLOCK.replace('\n', " \r\n"),
            format!("\u{feff}Subject: a\n{}", BLOCK.trim_end()),
            format!("{BLOCK} # {}", BLOCK.replace('\n', "\n# ")),
        ] {
            assert_eq!(PemDefect::find(file.as_bytes()), None, "{file}");
        }
    }

    #[test]
    fn each_defect_is_named_without_the_content() {
        for (file, expected) in [
            (format!("{BLOCK}\u{feff}{BLOCK}"), "line 4 has a byte order mark"),
            (format!("{}{BLOCK}", BLOCK.trim_end()), "line 3 joins two PEM blocks"),
            (BLOCK.replace('\n', "\n  "), "line 3 is indented"),
            (BLOCK.replace('\n', "\r"), "line 1 has carriage returns"),
            (BLOCK.replace('\n', "\\n"), "line 1 holds a whole PEM block"),
            (format!("\"{BLOCK}\""), "line 1 has other text"),
            (String::from_iter(BLOCK.chars().flat_map(|it| [it, '\0'])), "UTF-16"),
            ("0\x03\x02\x01\x01".to_owned(), "DER"),
            ("LS0tLS1CRUdJTiBYLS0tLS0K".to_owned(), "Base64"),
        ] {
            let error = PemDefect::explain("no data", file.as_bytes());
            assert!(error.contains(expected) && !error.contains("c2Vj"), "{file}: {error}");
        }
    }
}

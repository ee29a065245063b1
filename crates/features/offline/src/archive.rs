//! Recognizes a compressed or archived file, so that it is not reported as a corrupt database.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// The bytes that identify a file format.
struct Signature {
    format: &'static str,
    offset: u64,
    magic: &'static [u8],
}

const SIGNATURES: [Signature; 6] = [
    Signature { format: "gzip", offset: 0, magic: b"\x1f\x8b\x08" },
    Signature { format: "zip", offset: 0, magic: b"PK\x03\x04" },
    Signature { format: "zstd", offset: 0, magic: b"\x28\xb5\x2f\xfd" },
    Signature { format: "xz", offset: 0, magic: b"\xfd7zXZ\0" },
    Signature { format: "bzip2", offset: 0, magic: b"BZh" },
    Signature { format: "tar", offset: 257, magic: b"ustar" },
];

/// The name of the file's format; `None` for any other file, or an unreadable one.
pub fn format_of(path: &Path) -> Option<&'static str> {
    let file = File::open(path).ok()?;
    let is_present = |signature: &&Signature| {
        let mut found = vec![0; signature.magic.len()];
        file.read_exact_at(&mut found, signature.offset).is_ok() && found == signature.magic
    };
    SIGNATURES.iter().find(is_present).map(|signature| signature.format)
}

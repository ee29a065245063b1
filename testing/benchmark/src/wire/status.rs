//! Decodes the HPACK blocks of responses, as far as needed to find a call's status.

use std::collections::VecDeque;

use anyhow::{Context, Result};

use super::headers::FIRST_DYNAMIC_INDEX;
use super::huffman;

/// The most entries that fit into a dynamic table of 4096 bytes. Evicting by size is not needed:
/// indexes count from the newest entry, and a server never refers to one that it has evicted.
const ENTRIES_MAX: usize = 128;

/// The `:status` values at the indexes 8 to 14 of the static table.
const STATIC_STATUSES: [&str; 7] = ["200", "204", "206", "304", "400", "404", "500"];

/// The header names that decide the outcome of a call.
#[derive(Clone, Copy, Debug)]
enum Name {
    HttpStatus,
    GrpcStatus,
    GrpcMessage,
    Other,
}

/// The status fields of one header block.
#[derive(PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// The `:status`, unless it is absent or 200.
    pub http_error: Option<String>,
    /// The `grpc-status`.
    pub code: Option<u32>,
    /// The `grpc-message`, still percent-encoded.
    pub message: String,
}

impl Status {
    fn add(&mut self, name: Name, value: &[u8]) {
        let text = || value.escape_ascii().to_string();
        match name {
            Name::HttpStatus if value != b"200" => self.http_error = Some(text()),
            Name::GrpcStatus => self.code = str::from_utf8(value).ok().and_then(|v| v.parse().ok()),
            Name::GrpcMessage if !value.is_empty() => self.message = text(),
            _ => {}
        }
    }
}

/// Decodes the header blocks of one connection.
#[derive(Debug, Default)]
pub struct Decoder {
    /// The dynamic table, newest first.
    entries: VecDeque<(Name, Vec<u8>)>,
}

impl Decoder {
    pub fn decode(&mut self, mut block: &[u8]) -> Result<Status> {
        let mut status = Status::default();
        while let Some(&first) = block.first() {
            match first {
                0x80.. => {
                    let (name, value) = self.entry(take_integer(&mut block, 7)?)?;
                    status.add(name, value);
                }
                0x40.. => {
                    let (name, value) = self.take_literal(&mut block, 6)?;
                    status.add(name, &value);
                    self.entries.push_front((name, value));
                    self.entries.truncate(ENTRIES_MAX);
                }
                // A table size update.
                0x20.. => _ = take_integer(&mut block, 5)?,
                _ => {
                    let (name, value) = self.take_literal(&mut block, 4)?;
                    status.add(name, &value);
                }
            }
        }
        Ok(status)
    }

    fn entry(&self, index: usize) -> Result<(Name, &[u8])> {
        Ok(match index {
            8..=14 => (Name::HttpStatus, STATIC_STATUSES[index - 8].as_bytes()),
            ..FIRST_DYNAMIC_INDEX => (Name::Other, b"".as_slice()),
            _ => {
                let entry = self.entries.get(index - FIRST_DYNAMIC_INDEX);
                let (name, value) = entry.context("a response header has an unknown index")?;
                (*name, value.as_slice())
            }
        })
    }

    fn take_literal(&self, block: &mut &[u8], prefix_bits: u32) -> Result<(Name, Vec<u8>)> {
        let name = match take_integer(block, prefix_bits)? {
            0 => match take_string(block)?.as_slice() {
                b":status" => Name::HttpStatus,
                b"grpc-status" => Name::GrpcStatus,
                b"grpc-message" => Name::GrpcMessage,
                _ => Name::Other,
            },
            index => self.entry(index)?.0,
        };
        Ok((name, take_string(block)?))
    }
}

const TRUNCATED: &str = "a response header is truncated";

fn take_integer(block: &mut &[u8], prefix_bits: u32) -> Result<usize> {
    let prefix_max = (1 << prefix_bits) - 1;
    let prefix = usize::from(*block.split_off_first().context(TRUNCATED)?) & prefix_max;
    if prefix < prefix_max {
        return Ok(prefix);
    }
    Ok(prefix.saturating_add(proto::varint::take(block).ok().context(TRUNCATED)? as usize))
}

fn take_string(block: &mut &[u8]) -> Result<Vec<u8>> {
    let is_coded = block.first().is_some_and(|first| first & 0x80 != 0);
    let length = take_integer(block, 7)?;
    let bytes = block.split_off(..length).context(TRUNCATED)?;
    if is_coded { huffman::decode(bytes) } else { Ok(bytes.to_vec()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexed_status_is_found_in_later_blocks() {
        let mut decoder = Decoder::default();
        let failed = Status { http_error: None, code: Some(11), message: "a\\n".to_owned() };
        let literals = b"\x88\x40\x0bgrpc-status\x0211\x40\x0cgrpc-message\x02a\n";
        assert_eq!(decoder.decode(literals).unwrap(), failed);
        assert_eq!(decoder.decode(b"\xbf\xbe").unwrap(), failed);
        assert_eq!(decoder.decode(b"\x7f\x00\x010").unwrap().code, Some(0));
        assert_eq!(decoder.decode(b"\x8d").unwrap().http_error.unwrap(), "404");
        assert!(decoder.decode(b"\xc1").is_err());
        assert!(decoder.decode(b"\x40\x0bgrpc").is_err());
    }
}

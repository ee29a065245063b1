//! Record framing: a length field, the record, and zero padding to a multiple of eight.
//!
//! ```text
//! 0        8                8 + length       8 + length + padding
//! | length | record ...     | 0..7 zeros     |
//! ```
//! The length field is little-endian. Its low 56 bits are the record's length; the high byte is
//! `0x80 | padding` if there is padding, and zero otherwise. Frames start at multiples of eight, so
//! a length field is never torn. A zero length field or the end of the file ends the segment.
//!
//! This module does not interpret records.

/// The size of a length field.
pub(crate) const FRAME_BYTES: usize = 8;

const LENGTH_MASK: u64 = (1 << 56) - 1;

/// The number of padding bytes after a record of this length.
pub(crate) const fn padding(record_len: usize) -> usize {
    (8 - record_len % 8) % 8
}

/// Encodes the length field of a record.
pub(crate) const fn encode(record_len: usize) -> [u8; FRAME_BYTES] {
    let padding = padding(record_len) as u64;
    let marked = if padding == 0 { 0 } else { (0x80 | padding) << 56 };
    (record_len as u64 | marked).to_le_bytes()
}

/// Decodes a length field into the record's length and padding. `None` marks the end of the
/// segment.
pub(crate) fn decode(field: [u8; FRAME_BYTES]) -> Option<(u64, u64)> {
    let field = u64::from_le_bytes(field);
    let padding = if field >> 63 == 1 { (field >> 56) & 7 } else { 0 };
    (field != 0).then_some((field & LENGTH_MASK, padding))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn length_fields_match_etcd() {
        assert_eq!(encode(4), 0x8400_0000_0000_0004u64.to_le_bytes());
        assert_eq!(encode(30), 0x8200_0000_0000_001eu64.to_le_bytes());
        assert_eq!(encode(16), 0x10u64.to_le_bytes());
    }

    #[test]
    fn length_fields_round_trip_and_align() {
        for len in 1..1000 {
            assert_eq!(decode(encode(len)), Some((len as u64, padding(len) as u64)));
            assert_eq!((len + padding(len)) % 8, 0);
        }
        assert_eq!(decode([0; 8]), None);
    }
}

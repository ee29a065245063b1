//! Protobuf's variable-length integers: 7 bits per byte, least significant first.

use bytes::BufMut;

/// The length of the longest encoding, in bytes.
pub const LEN_MAX: usize = 10;

/// Returns the encoded length of `value`: 1 to [`LEN_MAX`] bytes.
#[must_use]
pub const fn len(value: u64) -> usize {
    (70 - (value | 1).leading_zeros() as usize) / 7
}

/// Appends the shortest encoding of `value`.
#[inline]
pub fn put(out: &mut impl BufMut, mut value: u64) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

/// Encodes `value` in exactly `place.len()` bytes, so that it can replace another value in place.
/// Bits that do not fit are dropped.
pub fn put_padded(place: &mut [u8], mut value: u64) {
    let count = place.len();
    for (position, byte) in place.iter_mut().enumerate() {
        *byte = (value & 0x7f) as u8 | if position + 1 < count { 0x80 } else { 0 };
        value >>= 7;
    }
}

/// Why bytes are not a varint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Error {
    /// The bytes end inside the varint.
    Truncated,
    /// The value does not fit in 64 bits.
    Overflow,
}

impl Error {
    /// The text for a [`DecodeError`](crate::DecodeError).
    pub(crate) const fn reason(self) -> &'static str {
        match self {
            Self::Truncated => "the message ends inside a field",
            Self::Overflow => "varint is longer than 64 bits",
        }
    }
}

/// Decodes the varint at the start of `rest` and advances past it.
///
/// # Errors
/// If the varint is truncated or overflows. `rest` then starts after the last byte that was read.
#[inline(always)]
pub fn take(rest: &mut &[u8]) -> Result<u64, Error> {
    // Most keys, lengths and index fields take one byte.
    if let [byte @ ..0x80, after @ ..] = *rest {
        *rest = after;
        return Ok(u64::from(*byte));
    }

    let mut value = 0;
    for position in 0..LEN_MAX {
        let byte = *rest.split_off_first().ok_or(Error::Truncated)?;
        value |= u64::from(byte & 0x7f) << (7 * position);
        // The tenth byte has room for only one more bit.
        if byte < 0x80 && (position < LEN_MAX - 1 || byte <= 1) {
            return Ok(value);
        }
    }
    Err(Error::Overflow)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_matches_prost_and_round_trips() {
        for value in (0..64).flat_map(|bit| [(1 << bit) - 1, 1 << bit]).chain([u64::MAX]) {
            let mut encoded = Vec::new();
            let mut expected = Vec::new();
            put(&mut encoded, value);
            prost::encoding::encode_varint(value, &mut expected);
            assert_eq!((&encoded, len(value)), (&expected, expected.len()));
            encoded.push(7);
            let mut rest = &encoded[..];
            assert_eq!((take(&mut rest), rest), (Ok(value), &[7][..]));
        }
    }

    #[test]
    fn padded_encoding_decodes_to_the_same_value() {
        let mut place = [0; 3];
        put_padded(&mut place, 5);
        assert_eq!(place, [0x85, 0x80, 0]);
        assert_eq!(take(&mut &place[..]), Ok(5));
    }

    #[test]
    fn malformed_varints_are_rejected() {
        assert_eq!(take(&mut &[][..]), Err(Error::Truncated));
        assert_eq!(take(&mut &[0x80][..]), Err(Error::Truncated));
        assert_eq!(take(&mut &[0xff; 11][..]), Err(Error::Overflow));
        assert_eq!(take(&mut &[&[0xff; 9][..], &[2]].concat()[..]), Err(Error::Overflow));
    }
}

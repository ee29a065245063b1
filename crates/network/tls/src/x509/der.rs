//! A strict DER reader: definite minimal lengths, one-byte tags, no recursion.
//!
//! The `der` crate decodes lengths, booleans and integers. The rest follows Go's rules, because
//! `der` refuses unknown universal tags, years before 1970 and times without seconds.

use der::asn1::{AnyRef, IntRef};
use der::{Decode, Length, Tag};
use time::{Date, Month, OffsetDateTime};

pub const BOOLEAN: u8 = 0x01;
pub const INTEGER: u8 = 0x02;
pub const BIT_STRING: u8 = 0x03;
pub const OCTET_STRING: u8 = 0x04;
pub const OID: u8 = 0x06;
pub const UTC_TIME: u8 = 0x17;
pub const GENERALIZED_TIME: u8 = 0x18;
pub const SEQUENCE: u8 = 0x30;
pub const SET: u8 = 0x31;

/// The tag of the primitive context-specific field `[number]`.
pub const fn primitive(number: u8) -> u8 {
    0x80 | number
}

/// The tag of the constructed context-specific field `[number]`.
pub const fn constructed(number: u8) -> u8 {
    0xa0 | number
}

/// A cursor over a series of DER elements. Methods return `None` for malformed input.
#[derive(Clone, Copy)]
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn next_is(&self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    /// The tag and content of the next element.
    pub fn any(&mut self) -> Option<(u8, &'a [u8])> {
        let (&tag, rest) = self.0.split_first().filter(|(tag, _)| *tag & 0x1f != 0x1f)?;
        let (len, rest) = Length::from_der_partial(rest).ok()?;
        let (content, after) = rest.split_at_checked(len.try_into().ok()?)?;
        self.0 = after;
        Some((tag, content))
    }

    pub fn content(&mut self, tag: u8) -> Option<&'a [u8]> {
        self.any().filter(|(found, _)| *found == tag).map(|(_, content)| content)
    }

    /// The next element including its tag and length.
    pub fn element(&mut self, tag: u8) -> Option<&'a [u8]> {
        let start = self.0;
        self.content(tag)?;
        start.get(..start.len() - self.0.len())
    }

    pub fn sequence(&mut self) -> Option<Self> {
        self.content(SEQUENCE).map(Self)
    }

    /// The content of an optional element; empty if the element is absent.
    pub fn optional(&mut self, tag: u8) -> Option<Self> {
        if self.next_is(tag) { self.content(tag).map(Self) } else { Some(Self(&[])) }
    }

    /// A `BOOLEAN DEFAULT FALSE`.
    pub fn flag(&mut self) -> Option<bool> {
        if !self.next_is(BOOLEAN) {
            return Some(false);
        }
        bool::from_der(self.element(BOOLEAN)?).ok()
    }

    /// An integer in minimal two's complement form.
    pub fn integer(&mut self, tag: u8) -> Option<&'a [u8]> {
        let bytes = self.content(tag)?;
        AnyRef::new(Tag::Integer, bytes).and_then(AnyRef::decode_as::<IntRef<'_>>).ok()?;
        Some(bytes)
    }

    /// A non-negative integer below 2^63.
    pub fn unsigned(&mut self, tag: u8) -> Option<u64> {
        let bytes = self.integer(tag).filter(|bytes| bytes.len() <= 8 && !is_negative(bytes))?;
        Some(bytes.iter().fold(0, |value, &byte| value << 8 | u64::from(byte)))
    }

    /// A serial number as its absolute value without leading zeros, which is what etcd compares.
    pub fn serial(&mut self) -> Option<Vec<u8>> {
        let mut bytes = self.integer(INTEGER)?.to_vec();
        if is_negative(&bytes) {
            let mut carry = true;
            for byte in bytes.iter_mut().rev() {
                (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
            }
        }
        Some(bytes.into_iter().skip_while(|&byte| byte == 0).collect())
    }

    /// An object identifier whose arcs are minimally encoded, so that equal ones have equal bytes.
    pub fn oid(&mut self) -> Option<&'a [u8]> {
        let bytes = self.content(OID)?;
        let mut arcs = bytes.split_inclusive(|&byte| byte < 0x80);
        (*bytes.last()? < 0x80 && arcs.all(|arc| arc.first() != Some(&0x80))).then_some(bytes)
    }

    /// A bit string: the number of unused bits, and the bytes.
    pub fn bits(&mut self) -> Option<(u8, &'a [u8])> {
        let (&unused, bytes) = self.content(BIT_STRING)?.split_first()?;
        let trailing_zeros = bytes.last().map_or(0, |last| last.trailing_zeros().min(7));
        (u32::from(unused) <= trailing_zeros).then_some((unused, bytes))
    }

    /// A bit string of whole bytes: a key or a signature.
    pub fn aligned_bits(&mut self) -> Option<&'a [u8]> {
        self.bits().filter(|(unused, _)| *unused == 0).map(|(_, bytes)| bytes)
    }

    pub fn next_is_time(&self) -> bool {
        self.next_is(UTC_TIME) || self.next_is(GENERALIZED_TIME)
    }

    /// A time in UTC or with an offset, as seconds since 1970.
    pub fn time(&mut self) -> Option<i64> {
        let (tag, text) = self.any()?;
        let number = |&[tens, ones]: &[u8; 2]| {
            (tens.is_ascii_digit() && ones.is_ascii_digit())
                .then(|| (tens - b'0') * 10 + (ones - b'0'))
        };

        let (digits, offset_minutes) = match *text {
            [ref digits @ .., b'Z'] => (digits, 0),
            [ref digits @ .., sign @ (b'+' | b'-'), h0, h1, m0, m1] => {
                let (hours @ 0..24, minutes @ 0..60) = (number(&[h0, h1])?, number(&[m0, m1])?)
                else {
                    return None;
                };
                let offset = i64::from(hours) * 60 + i64::from(minutes);
                // Go accepts an offset of zero only as `Z`.
                if offset == 0 {
                    return None;
                }
                (digits, if sign == b'+' { offset } else { -offset })
            }
            _ => return None,
        };

        let (pairs, []) = digits.as_chunks::<2>() else { return None };
        let mut numbers = pairs.iter().map(number).collect::<Option<Vec<u8>>>()?;
        if tag == UTC_TIME {
            // RFC 5280 puts two-digit years from 50 on into the 20th century.
            numbers.insert(0, if *numbers.first()? >= 50 { 19 } else { 20 });
            // Seconds are optional in this form.
            if numbers.len() == 6 {
                numbers.push(0);
            }
        } else if tag != GENERALIZED_TIME {
            return None;
        }

        let [century, year, month, day, hour, minute, second] = numbers.try_into().ok()?;
        let year = i32::from(century) * 100 + i32::from(year);
        let date = Date::from_calendar_date(year, Month::try_from(month).ok()?, day).ok()?;
        let local = date.with_hms(hour, minute, second).ok()?;
        Some(local.assume_utc().unix_timestamp() - offset_minutes * 60)
    }

    /// Reads all remaining elements with `read`, which must consume at least one each time.
    pub fn all<T>(mut self, mut read: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        while !self.is_empty() {
            items.push(read(&mut self)?);
        }
        Some(items)
    }
}

pub fn is_negative(integer: &[u8]) -> bool {
    integer.first().is_some_and(|&byte| byte >= 0x80)
}

/// Formats seconds since 1970 as RFC 3339.
pub fn format_time(seconds: i64) -> String {
    let Ok(time) = OffsetDateTime::from_unix_timestamp(seconds) else { return seconds.to_string() };
    let (hour, minute, second) = time.to_hms();
    format!("{}T{hour:02}:{minute:02}:{second:02}Z", time.date())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_minimal_definite_lengths_are_read() {
        assert_eq!(Reader(&[4, 1, 7]).any(), Some((4, &[7][..])));
        for bad in [&[4, 0x81, 1, 7][..], &[4, 0x80, 0, 0], &[4, 2, 7], &[0x1f, 1, 7], &[4]] {
            assert_eq!(Reader(bad).any(), None, "{bad:?}");
        }
    }

    #[test]
    fn long_lengths_have_no_leading_zeros() {
        let is_read = |head: &[u8]| Reader(&[head, &[7; 0x80]].concat()).any().is_some();
        assert!(is_read(&[4, 0x81, 0x80]));
        assert!(!is_read(&[4, 0x82, 0, 0x80]));
    }

    #[test]
    fn unknown_universal_tags_are_read() {
        assert_eq!(Reader(&[0x1c, 1, 7]).any(), Some((0x1c, &[7][..])));
    }

    #[test]
    fn serials_are_absolute_values() {
        assert_eq!(Reader(&[2, 1, 0]).serial(), Some(vec![]));
        assert_eq!(Reader(&[2, 2, 0, 0x80]).serial(), Some(vec![0x80]));
        assert_eq!(Reader(&[2, 2, 0xff, 0]).serial(), Some(vec![1, 0]));
        assert_eq!(Reader(&[2, 2, 0, 1]).serial(), None);
    }

    #[test]
    fn two_digit_years_change_century_at_50() {
        let read = |tag, text: &str| {
            let element = [&[tag, text.len() as u8], text.as_bytes()].concat();
            Reader(&element).time().map(format_time)
        };
        assert_eq!(read(UTC_TIME, "491231235959Z").unwrap(), "2049-12-31T23:59:59Z");
        assert_eq!(read(UTC_TIME, "5001010000Z").unwrap(), "1950-01-01T00:00:00Z");
        assert_eq!(read(GENERALIZED_TIME, "99991231235959Z").unwrap(), "9999-12-31T23:59:59Z");
        assert_eq!(read(UTC_TIME, "250230000000Z"), None);
        assert_eq!(read(UTC_TIME, "250101000000+2400"), None);
        assert_eq!(read(OCTET_STRING, "20250101000000Z"), None);
        assert_eq!(read(UTC_TIME, "250101000000+0130").unwrap(), "2024-12-31T22:30:00Z");
        assert_eq!(read(UTC_TIME, "2501010000-0800").unwrap(), "2025-01-01T08:00:00Z");
    }
}

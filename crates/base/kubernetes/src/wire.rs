//! Splits a protobuf message into its fields, without a schema and without recursion.

const FIELD_NUMBER_MAX: u64 = (1 << 29) - 1;

/// The value of a field, by wire type. Groups are not supported.
#[derive(Clone, Copy)]
pub enum Value<'a> {
    Varint(u64),
    Fixed(u64),
    Bytes(&'a [u8]),
}

/// Yields each field's number and value, and stops at the first malformed one.
pub struct Fields<'a>(pub &'a [u8]);

impl<'a> Iterator for Fields<'a> {
    type Item = (u64, Value<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let mut rest = self.0;
        // A tag has the wire type in its low three bits, and the field number above them.
        let tag = varint(&mut rest).filter(|tag| (1..=FIELD_NUMBER_MAX).contains(&(tag >> 3)))?;
        let value = match tag & 7 {
            0 => Value::Varint(varint(&mut rest)?),
            1 => Value::Fixed(u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?)),
            2 => {
                let length = usize::try_from(varint(&mut rest)?).ok()?;
                Value::Bytes(rest.split_off(..length)?)
            }
            5 => Value::Fixed(u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?).into()),
            _ => return None,
        };

        self.0 = rest;
        Some((tag >> 3, value))
    }
}

/// Whether the bytes consist of well-formed fields.
pub fn is_message(bytes: &[u8]) -> bool {
    let mut fields = Fields(bytes);
    fields.by_ref().for_each(drop);
    fields.0.is_empty()
}

/// The first length-delimited field with this number.
pub fn bytes_of(message: &[u8], wanted: u64) -> Option<&[u8]> {
    Fields(message).find_map(|field| match field {
        (number, Value::Bytes(bytes)) if number == wanted => Some(bytes),
        _ => None,
    })
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

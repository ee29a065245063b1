//! Reads single fields of encoded responses.
//!
//! Decoding a whole response would cost more CPU than a server needs to send it. Reading stops at a
//! truncated field, so the start of a large response is enough to find its header.

use proto::varint;

/// The value of a field. The responses of etcd's API have no fixed-width fields.
enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

fn fields(mut message: &[u8]) -> impl Iterator<Item = (u64, Value<'_>)> {
    std::iter::from_fn(move || {
        let key = varint::take(&mut message).ok()?;
        let number = varint::take(&mut message).ok()?;
        match key & 7 {
            0 => Some((key >> 3, Value::Number(number))),
            2 => Some((key >> 3, Value::Bytes(message.split_off(..number as usize)?))),
            _ => None,
        }
    })
}

/// The integer or boolean field `tag`; 0 if it is absent.
pub fn number(message: &[u8], tag: u64) -> i64 {
    let found = fields(message).find_map(|field| match field {
        (found, Value::Number(number)) if found == tag => Some(number),
        _ => None,
    });
    found.unwrap_or(0) as i64
}

/// The elements of the repeated message field `tag`.
pub fn repeated(message: &[u8], tag: u64) -> impl Iterator<Item = &[u8]> {
    fields(message).filter_map(move |field| match field {
        (found, Value::Bytes(bytes)) if found == tag => Some(bytes),
        _ => None,
    })
}

/// The message, bytes or string field `tag`; empty if it is absent.
pub fn bytes(message: &[u8], tag: u64) -> &[u8] {
    repeated(message, tag).next().unwrap_or_default()
}

/// `header.revision`, which has the same tags in every response.
pub fn revision(response: &[u8]) -> i64 {
    number(bytes(response, 1), 3)
}

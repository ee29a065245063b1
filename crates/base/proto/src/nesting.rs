//! A depth check that runs before the generated decoders. It measures nesting without recursion, so
//! that untrusted bytes cannot overflow a thread's stack.
//!
//! The generated code recurses in two cases: once per level of sub-message, and once per level of
//! group. No message here has groups, but the decoder skips unknown ones recursively, at one input
//! byte per level. Both count as a level. The table generated from the descriptors says which
//! fields are sub-messages; a bytes field is never treated as one, whatever it contains.
//!
//! Nothing else is checked, so the decoder may still reject input that passes.
//!
//! Invariant: a message returned by [`decode`] is at most [`NESTING_MAX`] levels deep, so decoding,
//! comparing, printing, encoding and dropping it fit in half of a 2 MiB stack, even in unoptimized
//! builds.

use bytes::Bytes;
use prost::{Message, Name};

use crate::DecodeError;
use crate::varint;

include!("../generated/field_table.rs");

/// The maximum nesting depth of messages and groups, including the outermost message.
///
/// Go's limit follows from its operation count. With `--max-txn-ops` at its default of 128, each
/// level leaves one operation fewer for the next, so 127 transactions can be nested in a
/// transaction, and one more only if it is empty. That is 257 levels, or 258 in a raft log entry.
/// Go allows more when that flag is raised; this limit is fixed.
pub const NESTING_MAX: u32 = 600;

/// Decodes a message from untrusted bytes. The result's bytes fields share the memory of `bytes`.
///
/// # Errors
/// [`DecodeError::TooDeep`] if the nesting exceeds [`NESTING_MAX`], which is deeper than any
/// request that passes the check for too many operations. Another error if the bytes are malformed.
pub fn decode<M: Message + Name + Default>(bytes: impl Into<Bytes>) -> Result<M, DecodeError> {
    let bytes = bytes.into();
    check(&bytes, Row::<M>::INDEX)?;
    Ok(M::decode(bytes)?)
}

/// Like [`decode`], for a client's request. As in Go, a field with the wrong wire type is treated
/// as an unknown field.
///
/// # Errors
/// As [`decode`].
pub fn decode_request<M: Message + Name + Default>(
    bytes: impl Into<Bytes>,
) -> Result<M, DecodeError> {
    let bytes = bytes.into();
    check(&bytes, Row::<M>::INDEX)?;
    M::decode(bytes.clone()).or_else(|error| match renumber_mismatched(&bytes, Row::<M>::INDEX) {
        Some(renumbered) => Ok(M::decode(renumbered)?),
        None => Err(error.into()),
    })
}

struct Row<M>(std::marker::PhantomData<M>);

impl<M: Name> Row<M> {
    /// Evaluated at compile time, so a message that is not in the table fails to compile.
    const INDEX: usize = row(M::PACKAGE, M::NAME);
}

/// The row of a message in the table.
const fn row(package: &str, name: &str) -> usize {
    let mut index = 0;
    while index < MESSAGES.len() {
        if is_full_name(MESSAGES[index].0, package, name) {
            return index;
        }
        index += 1;
    }
    panic!("the message is in no .proto file");
}

/// Whether `full` is `package.name`.
const fn is_full_name(full: &str, package: &str, name: &str) -> bool {
    let full = full.as_bytes();
    let package = package.as_bytes();
    let name = name.as_bytes();
    if full.len() != package.len() + 1 + name.len() {
        return false;
    }

    // A `const fn` cannot compare slices with `==`.
    let mut at = 0;
    while at < full.len() {
        let expected = if at < package.len() {
            package[at]
        } else if at == package.len() {
            b'.'
        } else {
            name[at - package.len() - 1]
        };
        if full[at] != expected {
            return false;
        }
        at += 1;
    }
    true
}

/// A message or group that is being scanned.
struct Level {
    /// The message's row; `None` for a group, whose fields are all unknown.
    row: Option<usize>,
    /// The end offset of a message. A group ends at its end tag, but no later than the enclosing
    /// message.
    end: usize,
}

/// Scans the bytes as a message of this row, rejecting excessive nesting and truncation.
fn check(bytes: &[u8], row: usize) -> Result<(), DecodeError> {
    let mut scan = Scan { bytes, at: 0 };
    // The outermost message is not among the levels, so a flat one needs no allocation.
    let outermost = Level { row: Some(row), end: bytes.len() };
    let mut levels = Vec::new();

    while scan.at < bytes.len() || !levels.is_empty() {
        let Level { row, end } = *levels.last().unwrap_or(&outermost);
        if scan.at == end {
            if row.is_none() {
                return Err(scan.malformed("unterminated group"));
            }
            levels.pop();
            continue;
        }

        match scan.field(end)? {
            Field::Plain => {}
            Field::Bytes { number, end } => match row.and_then(|row| child_row(row, number)) {
                // The content is not a message, so it adds no level.
                None => scan.at = end,
                child => levels.push(Level { row: child, end }),
            },
            Field::GroupBegin => levels.push(Level { row: None, end }),
            Field::GroupEnd if row.is_none() => _ = levels.pop(),
            Field::GroupEnd => return Err(scan.malformed("unexpected end of group")),
        }
        if levels.len() >= NESTING_MAX as usize {
            return Err(DecodeError::TooDeep { limit: NESTING_MAX });
        }
    }
    Ok(())
}

/// Copies an already checked message of this row, renumbering each field with the wrong wire type
/// to an unused field number. Returns `None` if there is no such field, or one cannot be
/// renumbered.
fn renumber_mismatched(bytes: &[u8], row: usize) -> Option<Bytes> {
    let mut copy = bytes.to_vec();
    let mut is_changed = false;
    let mut scan = Scan { bytes, at: 0 };
    let mut levels = vec![Level { row: Some(row), end: bytes.len() }];
    while let Some(level) = levels.last() {
        let row = level.row;
        let end = level.end;
        if scan.at == end {
            levels.pop();
            continue;
        }

        // Peek at the key, which `field` reads again below.
        let at = scan.at;
        let key = scan.varint(end).ok()?;
        let key_place = at..scan.at;
        scan.at = at;
        let is_mismatched = row.is_some_and(|row| has_wrong_wire_type(row, key));
        if is_mismatched {
            write_key(&mut copy[key_place], row?, key & 7)?;
            is_changed = true;
        }

        match scan.field(end).ok()? {
            Field::Plain => {}
            Field::Bytes { number, end } => match row.and_then(|row| child_row(row, number)) {
                Some(child) if !is_mismatched => levels.push(Level { row: Some(child), end }),
                _ => scan.at = end,
            },
            // The group's end tag would have to be renumbered together with its start tag.
            Field::GroupBegin if is_mismatched => return None,
            Field::GroupBegin => levels.push(Level { row: None, end }),
            Field::GroupEnd => _ = levels.pop(),
        }
    }
    is_changed.then(|| copy.into())
}

/// Whether `key` names a known field with a wire type that the field cannot have.
fn has_wrong_wire_type(row: usize, key: u64) -> bool {
    let known = KINDS[row].iter().find(|(number, _)| u64::from(*number) == key >> 3);
    let wire_type = key & 7;
    known.is_some_and(|(_, allowed)| allowed & (1 << wire_type) == 0)
}

/// Overwrites a tag with one of the same length that has an unused field number.
fn write_key(place: &mut [u8], row: usize, kind: u64) -> Option<()> {
    // Every message has fewer fields than these limits.
    let longest = if place.len() == 1 { 15 } else { 255 };
    let is_free = |number: &u64| KINDS[row].iter().all(|(known, _)| u64::from(*known) != *number);
    let number = (1..=longest).rev().find(is_free)?;
    varint::put_padded(place, (number << 3) | kind);
    Some(())
}

/// The row of a field's message type; `None` if the field is unknown or not a message.
fn child_row(row: usize, number: u32) -> Option<usize> {
    MESSAGES[row].1.iter().find(|(field, _)| *field == number).map(|(_, row)| *row)
}

enum Field {
    /// A scalar, which has been skipped.
    Plain,
    /// A length-delimited field whose content comes next.
    Bytes {
        number: u32,
        end: usize,
    },
    GroupBegin,
    GroupEnd,
}

struct Scan<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Scan<'_> {
    fn field(&mut self, end: usize) -> Result<Field, DecodeError> {
        let key = self.varint(end)?;
        // A key is the field number, followed by three bits of wire type.
        let number = u32::try_from(key >> 3).unwrap_or(u32::MAX);
        match key & 7 {
            0 => _ = self.varint(end)?,
            1 => self.skip(8, end)?,
            2 => {
                let length = self.varint(end)?;
                // The skip only checks the length. The caller decides whether to enter the content.
                let content_start = self.at;
                self.skip(length, end)?;
                let content_end = self.at;
                self.at = content_start;
                return Ok(Field::Bytes { number, end: content_end });
            }
            3 => return Ok(Field::GroupBegin),
            4 => return Ok(Field::GroupEnd),
            5 => self.skip(4, end)?,
            _ => return Err(self.malformed("unknown wire type")),
        }
        Ok(Field::Plain)
    }

    #[inline(always)]
    fn varint(&mut self, end: usize) -> Result<u64, DecodeError> {
        let mut rest = &self.bytes[self.at..end];
        let value = varint::take(&mut rest);
        self.at = end - rest.len();
        value.map_err(|error| self.malformed(error.reason()))
    }

    fn skip(&mut self, count: u64, end: usize) -> Result<(), DecodeError> {
        if count > (end - self.at) as u64 {
            return Err(self.malformed("the message ends inside a field"));
        }
        self.at += count as usize;
        Ok(())
    }

    #[cold]
    fn malformed(&self, reason: &'static str) -> DecodeError {
        DecodeError::Malformed { offset: self.at, reason }
    }
}

#[cfg(test)]
#[path = "nesting_test.rs"]
mod tests;

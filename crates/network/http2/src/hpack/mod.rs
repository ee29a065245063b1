//! The HPACK decoder (RFC 7541).
//!
//! A decoded block is a list of references to stored fields, so an indexed field is neither copied
//! nor validated again. A block can evict a field that it has used, so evicted fields stay in the
//! list at least until the next block.

mod field;
mod field_list;
mod huffman;
mod static_table;

pub(crate) use field::Class;
pub use field::{Field, Meaning};

use self::field_list::{Entry, FieldList};
use self::static_table::STATIC_TABLE;

/// The largest dynamic table: the protocol's default.
pub(crate) const TABLE_BYTES_MAX: usize = 4096;
/// Evicted fields are removed in batches of this many.
const EVICTED_FIELDS_MAX: usize = 32;
/// The buffers shrink after blocks that have left more than this behind.
const RETAINED_BYTES_MAX: usize = 8 << 10;

// The indexes of `Decoder::lists`.
const STATIC: usize = 0;
const DYNAMIC: usize = 1;
const LITERAL: usize = 2;

/// Why a block was not decoded. The decoder is out of step with the encoder afterwards.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Error {
    /// The block is not valid HPACK, for this reason.
    Invalid(&'static str),
    /// The fields are larger than the caller allows.
    TooLarge,
}

const TRUNCATED: Error = Error::Invalid("a header block ends inside a field");
const BAD_INDEX: Error = Error::Invalid("a header index is not in the table");

/// The position of a stored field.
#[derive(Clone, Copy)]
struct Reference {
    list: u8,
    index: u32,
}

impl Reference {
    const fn new(list: usize, index: usize) -> Self {
        Self { list: list as u8, index: index as u32 }
    }
}

/// Decodes the header blocks of one connection, and holds the fields of the latest.
pub struct Decoder<M> {
    /// The static fields that have been used; the dynamic table, oldest first; and the fields of
    /// the latest block that were not indexed.
    lists: [FieldList<M>; 3],
    /// For each field of the static table, its index in the list.
    static_indexes: [Option<u8>; STATIC_TABLE.len()],
    /// The number and the size of the evicted fields at the start of the dynamic list.
    evicted: usize,
    evicted_size: usize,
    table_size: usize,
    table_size_max: usize,
    block: Vec<Reference>,
    block_size: usize,
    /// The name and value that are being decoded.
    scratch: Vec<u8>,
}

impl<M> Default for Decoder<M> {
    fn default() -> Self {
        Self {
            lists: [FieldList::new(), FieldList::new(), FieldList::new()],
            static_indexes: [None; STATIC_TABLE.len()],
            evicted: 0,
            evicted_size: 0,
            table_size: 0,
            table_size_max: TABLE_BYTES_MAX,
            block: Vec::new(),
            block_size: 0,
            scratch: Vec::new(),
        }
    }
}

impl<M> Decoder<M> {
    /// The fields of the latest block.
    pub fn fields(&self) -> impl Iterator<Item = Field<'_, M>> {
        self.block.iter().map(|reference| self.resolve(*reference))
    }

    pub(crate) fn field(&self, position: usize) -> Field<'_, M> {
        self.resolve(self.block[position])
    }

    pub(crate) fn meanings(&self) -> impl Iterator<Item = &M> {
        self.block.iter().map(|reference| &self.entry(*reference).meaning)
    }

    pub(crate) fn classes(&self) -> impl Iterator<Item = Class> {
        self.block.iter().map(|reference| self.entry(*reference).class)
    }

    /// Forgets the latest block, and frees the memory that a large one has taken.
    pub(crate) fn clear(&mut self) {
        let is_large = self.block_size + self.evicted_size > RETAINED_BYTES_MAX;
        self.block.clear();
        self.block_size = 0;
        self.lists[LITERAL].clear();

        if is_large || self.evicted >= EVICTED_FIELDS_MAX {
            self.lists[DYNAMIC].remove_first(self.evicted);
            self.evicted = 0;
            self.evicted_size = 0;
        }

        if is_large {
            self.lists.iter_mut().for_each(FieldList::shrink_to_fit);
            // Replacing these buffers frees their capacity.
            self.block = Vec::new();
            self.scratch = Vec::new();
        }
    }

    fn entry(&self, reference: Reference) -> &Entry<M> {
        &self.lists[usize::from(reference.list)].entries[reference.index as usize]
    }

    fn resolve(&self, reference: Reference) -> Field<'_, M> {
        self.lists[usize::from(reference.list)].field(reference.index as usize)
    }

    fn evict(&mut self) {
        while self.table_size > self.table_size_max {
            let size = self.lists[DYNAMIC].entries[self.evicted].size();
            self.table_size -= size;
            self.evicted_size += size;
            self.evicted += 1;
        }
    }
}

impl<M: Meaning> Decoder<M> {
    /// Decodes a whole block, and returns the size of its fields as HPACK counts it.
    ///
    /// # Errors
    /// If the block is invalid, or that size exceeds `size_max`.
    pub fn decode(&mut self, mut input: &[u8], size_max: usize) -> Result<usize, Error> {
        self.clear();
        let input = &mut input;
        while let Some(&first) = input.first() {
            // The highest set bit selects the representation (RFC 7541, section 6).
            let reference = match first {
                // A field from one of the tables.
                0x80.. => self.look_up(integer(input, 0x7f)?)?,
                // A literal that enters the dynamic table.
                0x40.. => {
                    let reference = self.literal(input, 0x3f, DYNAMIC)?;
                    self.table_size += self.entry(reference).size();
                    self.evict();
                    reference
                }
                0x20.. => {
                    self.resize_table(integer(input, 0x1f)?)?;
                    continue;
                }
                // A literal that enters no table.
                _ => self.literal(input, 0x0f, LITERAL)?,
            };

            self.block.push(reference);
            self.block_size += self.entry(reference).size();
            if self.block_size > size_max {
                return Err(Error::TooLarge);
            }
        }
        Ok(self.block_size)
    }

    fn look_up(&mut self, index: usize) -> Result<Reference, Error> {
        let index = index.checked_sub(1).ok_or(BAD_INDEX)?;
        if let Some(age) = index.checked_sub(STATIC_TABLE.len()) {
            let position = self.lists[DYNAMIC].entries.len().checked_sub(age + 1);
            let position = position.filter(|position| *position >= self.evicted);
            return Ok(Reference::new(DYNAMIC, position.ok_or(BAD_INDEX)?));
        }

        let position = self.static_indexes[index].get_or_insert_with(|| {
            let (name, value) = STATIC_TABLE[index];
            self.lists[STATIC].push(name.as_bytes(), value.as_bytes()) as u8
        });
        Ok(Reference::new(STATIC, usize::from(*position)))
    }

    /// Decodes a field with a literal value into `list`.
    fn literal(&mut self, input: &mut &[u8], mask: u8, list: usize) -> Result<Reference, Error> {
        self.scratch.clear();
        match integer(input, mask)? {
            0 => string(input, &mut self.scratch)?,
            index => {
                let Reference { list, index } = self.look_up(index)?;
                let name = self.lists[usize::from(list)].field(index as usize).name;
                self.scratch.extend_from_slice(name);
            }
        }

        let name_length = self.scratch.len();
        string(input, &mut self.scratch)?;
        let (name, value) = self.scratch.split_at(name_length);
        Ok(Reference::new(list, self.lists[list].push(name, value)))
    }

    fn resize_table(&mut self, size: usize) -> Result<(), Error> {
        if !self.block.is_empty() {
            return Err(Error::Invalid("a header table size update follows a field"));
        }
        if size > TABLE_BYTES_MAX {
            return Err(Error::Invalid("the header table size is above 4096"));
        }
        self.table_size_max = size;
        self.evict();
        Ok(())
    }
}

/// Decodes an integer whose prefix is the bits of `mask`.
#[inline]
fn integer(input: &mut &[u8], mask: u8) -> Result<usize, Error> {
    let mut value = usize::from(input.split_off_first().ok_or(TRUNCATED)? & mask);
    if value < usize::from(mask) {
        return Ok(value);
    }
    for shift in [0, 7, 14, 21] {
        let byte = input.split_off_first().ok_or(TRUNCATED)?;
        value += usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(value);
        }
    }
    Err(Error::Invalid("an integer in a header block is too long"))
}

/// Decodes a string and appends it to `output`.
fn string(input: &mut &[u8], output: &mut Vec<u8>) -> Result<(), Error> {
    let is_huffman = input.first().is_some_and(|first| first & 0x80 != 0);
    let length = integer(input, 0x7f)?;
    let text = input.split_off(..length).ok_or(TRUNCATED)?;
    if is_huffman {
        return huffman::decode(text, output).ok_or(Error::Invalid("invalid Huffman code"));
    }
    output.extend_from_slice(text);
    Ok(())
}

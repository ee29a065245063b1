//! A list of fields whose names and values share one buffer, so that adding one does not allocate.

use super::field::{Class, Field, Meaning};

/// What HPACK adds to the lengths of a field's name and value to get its size.
const FIELD_OVERHEAD: usize = 32;

pub(super) struct Entry<M> {
    start: u32,
    name_length: u32,
    value_length: u32,
    pub(super) class: Class,
    pub(super) meaning: M,
}

impl<M> Entry<M> {
    /// The size as HPACK counts it.
    pub(super) const fn size(&self) -> usize {
        self.name_length as usize + self.value_length as usize + FIELD_OVERHEAD
    }
}

pub(super) struct FieldList<M> {
    bytes: Vec<u8>,
    pub(super) entries: Vec<Entry<M>>,
}

impl<M> FieldList<M> {
    pub(super) const fn new() -> Self {
        Self { bytes: Vec::new(), entries: Vec::new() }
    }

    /// Validates, parses and appends a field, and returns its index.
    pub(super) fn push(&mut self, name: &[u8], value: &[u8]) -> usize
    where
        M: Meaning,
    {
        self.entries.push(Entry {
            start: self.bytes.len() as u32,
            name_length: name.len() as u32,
            value_length: value.len() as u32,
            class: Class::of(name, value),
            meaning: M::parse(name, value),
        });
        self.bytes.extend_from_slice(name);
        self.bytes.extend_from_slice(value);
        self.entries.len() - 1
    }

    pub(super) fn field(&self, index: usize) -> Field<'_, M> {
        let entry = &self.entries[index];
        let (name, rest) = self.bytes[entry.start as usize..].split_at(entry.name_length as usize);
        Field { name, value: &rest[..entry.value_length as usize], meaning: &entry.meaning }
    }

    /// Removes the oldest `count` fields, which shifts the indexes of the others.
    pub(super) fn remove_first(&mut self, count: usize) {
        let start = self.entries.get(count).map_or(self.bytes.len() as u32, |entry| entry.start);
        self.bytes.drain(..start as usize);
        self.entries.drain(..count);
        self.entries.iter_mut().for_each(|entry| entry.start -= start);
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.entries.clear();
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.bytes.shrink_to_fit();
        self.entries.shrink_to_fit();
    }
}

//! A cursor over the ordered keys of one bucket of a view.
//!
//! Reads through the page cache and validates each page against its ancestors (module `descent`).
//! It sees only the committed state of its view, not uncommitted edits.
//!
//! Invariants: the frames are a path from the root; all but the last are branches; the last one, if
//! any, is a leaf and its index is below its count.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::bucket::Bucket;
use crate::buffers::Buffers;
use crate::descent::{self, Frame, Tree};
use crate::error::Result;
use crate::file::{PageFile, Wait};
use crate::page::{Page, PageId};
use crate::scattered::LeafBuffer;
use crate::value_part::{self, ValuePart};
use crate::view::View;

/// The processor itself prefetches the long values of a leaf with fewer keys.
const PREFETCH_KEYS_MIN: usize = 8;

/// Iterates over a bucket in key order. Created by [`View::cursor`]; keeps the view alive.
///
/// A new cursor is positioned before the first key, and an error resets it to that position.
pub struct Cursor {
    view: View,
    tree: Tree,
    root: Option<Arc<Page>>,
    frames: Vec<Frame<Arc<Page>>>,
    edge: Edge,
    wait: Wait,
    is_memory_only: bool,
    misses: u64,
    /// Only a scattered cursor has one.
    buffer: Option<LeafBuffer>,
    /// Whether the values that it seeks get locations.
    adds_locations: bool,
}

/// The position of a cursor that has no frames.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Edge {
    BeforeFirst,
    AfterLast,
}

/// The direction of movement, which also determines the end at which a subtree is entered.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Forward,
    Backward,
}

/// A key and value, borrowed from a page that the cursor holds.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    page: &'a Page,
    index: usize,
}

impl<'a> Entry<'a> {
    pub(crate) const fn new(page: &'a Page, index: usize) -> Self {
        Self { page, index }
    }

    /// The key, borrowed from the page.
    #[must_use]
    pub fn key(&self) -> &'a [u8] {
        self.page.key(self.index)
    }

    /// The value, borrowed from the page.
    #[must_use]
    pub fn value(&self) -> &'a [u8] {
        self.page.value(self.index)
    }

    /// The first page of the leaf that holds the entry, and the leaf's size in bytes.
    #[must_use]
    pub fn leaf(&self) -> (PageId, usize) {
        (self.page.id(), self.page.len())
    }

    /// The bucket that this element of the root tree describes.
    pub(crate) fn bucket(&self, file: &PageFile) -> Result<Bucket> {
        Bucket::parse(self.value()).map_err(|mut fault| {
            fault.offset += self.page.value_offset(self.index);
            file.corrupted(self.page.id(), fault)
        })
    }

    /// The key as a slice of its page, without a copy. It keeps the whole page in memory: copy it
    /// where it outlives the request.
    #[must_use]
    pub fn shared_key(&self) -> Bytes {
        self.page.shared_key(self.index)
    }

    /// The value as a slice of its page, without a copy. It keeps the whole page in memory: copy
    /// it where it outlives the request.
    #[must_use]
    pub fn shared_value(&self) -> Bytes {
        self.page.shared_value(self.index)
    }
}

impl Cursor {
    pub(crate) fn new(view: View, root: Option<Arc<Page>>, tree: Tree) -> Self {
        Self {
            view,
            tree,
            root,
            frames: Vec::new(),
            edge: Edge::BeforeFirst,
            wait: Wait::Allowed,
            is_memory_only: false,
            misses: 0,
            buffer: None,
            adds_locations: false,
        }
    }

    /// Makes a move fail if it would wait for the device, with an error for which
    /// [`would_block`](crate::Error::would_block) holds.
    #[must_use]
    pub const fn non_blocking(mut self) -> Self {
        self.wait = Wait::Never;
        self
    }

    /// See [`View::memory_cursor`].
    pub(crate) const fn memory_only(mut self) -> Self {
        self.is_memory_only = true;
        self.non_blocking()
    }

    /// Tunes the cursor for seeks to many keys that lie far apart. Once the page cache is full, it
    /// reads most leaves without caching them.
    #[must_use]
    pub fn scattered(mut self) -> Self {
        self.buffer = Some(LeafBuffer::default());
        self
    }

    /// Gives [locations](View::locate) to the values that the cursor seeks, if it is over the
    /// bucket of such values.
    #[must_use]
    pub fn adding_locations(mut self) -> Self {
        let top = self.view.locations().and_then(|table| self.view.top(table.locating.bucket).ok());
        let roots = top.flatten().zip(self.root.as_ref());
        self.adds_locations = roots.is_some_and(|(top, root)| Arc::ptr_eq(top, root));
        self
    }

    /// The value at the current position, like [`Entry::shared_value`]. A value that is a small
    /// part of an uncached leaf is copied, so that the leaf can be freed or its memory reused.
    #[must_use]
    pub fn owned_value(&self) -> Option<Bytes> {
        let Frame { page, index } = self.frames.last()?;
        let value = page.value(*index);
        let needs_copy = match &self.buffer {
            Some(buffer) => buffer.needs_copy(value),
            // A page with a single reference is not in the cache.
            None => Arc::strong_count(page) == 1 && value.len() < page.len() / 4,
        };
        Some(if needs_copy { Bytes::copy_from_slice(value) } else { page.shared_value(*index) })
    }

    /// The leaf at the current position, unless it is in the buffer of a scattered cursor. Keeping
    /// that one would keep the whole buffer, which can be much longer.
    #[must_use]
    #[inline]
    pub fn shareable_leaf(&self) -> Option<&Bytes> {
        let leaf = self.frames.last()?.page.bytes();
        let is_buffered = self.buffer.as_ref().is_some_and(|buffer| buffer.holds(leaf));
        (!is_buffered).then_some(leaf)
    }

    /// Reads a part of the value of `key` without the rest of its leaf, and without moving. Meant
    /// for values of many pages. Returns `None` if the key has no value.
    ///
    /// # Errors
    /// If a page that the part needs cannot be read or is corrupt.
    pub fn value_part(
        &self,
        key: &[u8],
        part: Range<usize>,
        buffers: &mut Buffers,
    ) -> Result<Option<ValuePart>> {
        let Some(root) = &self.root else { return Ok(None) };
        value_part::read(&self.view, root, key, part, self.wait, buffers)
    }

    /// The number of pages that the cursor has not found in the page cache.
    #[must_use]
    pub const fn misses(&self) -> u64 {
        self.misses
    }

    /// Moves to the first key.
    ///
    /// # Errors
    /// If a page cannot be read or is corrupt. This applies to every move.
    pub fn first(&mut self) -> Result<Option<Entry<'_>>> {
        self.move_by(|cursor| cursor.go_to_end(Direction::Forward))
    }

    /// Moves to the last key.
    ///
    /// # Errors
    /// As [`first`](Self::first).
    pub fn last(&mut self) -> Result<Option<Entry<'_>>> {
        self.move_by(|cursor| cursor.go_to_end(Direction::Backward))
    }

    /// Moves to the first key at or after `key`. Pages already on the cursor's path are reused, so
    /// seeking ascending keys visits each page once.
    ///
    /// # Errors
    /// As [`first`](Self::first).
    pub fn seek(&mut self, key: &[u8]) -> Result<Option<Entry<'_>>> {
        self.move_by(|cursor| cursor.go_to(key))?;
        if self.adds_locations {
            self.add_locations();
        }
        Ok(self.entry())
    }

    /// If the current value lacks a location, adds it. Unless the file is cold, also adds the others
    /// of its leaf, so that the list need not read the leaf again for them.
    fn add_locations(&self) {
        let file = self.view.file();
        let (Some(Frame { page, index }), Some(table)) = (self.frames.last(), file.locations())
        else {
            return;
        };
        // The page of an inline bucket has no offset of its own.
        if page.id() != PageId(0) && table.lacks(page, *index, self.view.txid()) {
            // A short list that waits for the device would take a fifth longer for the others.
            let indexes = if file.is_cold() { *index..*index + 1 } else { 0..page.count() };
            table.add(page, indexes, file.offset(page.id()), self.view.txid());
        }
    }

    /// Moves to the next key, or to the first key if the cursor is before it.
    ///
    /// # Errors
    /// As [`first`](Self::first).
    #[expect(clippy::should_implement_trait, reason = "an entry borrows from the cursor")]
    pub fn next(&mut self) -> Result<Option<Entry<'_>>> {
        self.move_by(|cursor| cursor.step(Direction::Forward))
    }

    /// Moves to the previous key, or to the last key if the cursor is after it.
    ///
    /// # Errors
    /// As [`first`](Self::first).
    pub fn prev(&mut self) -> Result<Option<Entry<'_>>> {
        self.move_by(|cursor| cursor.step(Direction::Backward))
    }

    /// The entry at the current position.
    #[must_use]
    pub fn entry(&self) -> Option<Entry<'_>> {
        self.frames.last().map(|frame| Entry::new(&frame.page, frame.index))
    }

    fn move_by(&mut self, go: impl FnOnce(&mut Self) -> Result<()>) -> Result<Option<Entry<'_>>> {
        let result = go(self).and_then(|()| self.check_element());
        if let Err(error) = result {
            self.frames.clear();
            self.edge = Edge::BeforeFirst;
            return Err(error);
        }
        Ok(self.entry())
    }

    fn check_element(&self) -> Result<()> {
        match self.frames.last() {
            Some(leaf) if !self.tree.allows(&leaf.page, leaf.index) => {
                Err(descent::wrong_element(self.view.file(), &leaf.page, leaf.index))
            }
            _ => Ok(()),
        }
    }

    fn go_to_end(&mut self, direction: Direction) -> Result<()> {
        self.frames.clear();
        let Some(root) = self.root.clone() else { return Ok(()) };
        self.push(root, direction);
        self.enter(direction)?;
        self.skip_empty(direction)
    }

    fn step(&mut self, direction: Direction) -> Result<()> {
        let Some(leaf) = self.frames.last_mut() else {
            let at_the_end = match direction {
                Direction::Forward => Edge::AfterLast,
                Direction::Backward => Edge::BeforeFirst,
            };
            return if self.edge == at_the_end { Ok(()) } else { self.go_to_end(direction) };
        };
        if !advance(leaf, direction) {
            self.frames.pop();
            self.climb(direction)?;
        }
        Ok(())
    }

    fn go_to(&mut self, key: &[u8]) -> Result<()> {
        if let Some(leaf) = self.frames.last_mut()
            && seek_ahead_in_leaf(leaf, key)
        {
            return Ok(());
        }

        let Some(root) = self.root.clone() else { return Ok(()) };
        if self.frames.is_empty() {
            self.push(root, Direction::Forward);
        }

        // Descend from the root, and keep each frame that is also on the path to `key`.
        let mut depth = 0;
        loop {
            let is_deepest = depth + 1 == self.frames.len();
            let frame = &mut self.frames[depth];
            if frame.page.is_leaf() {
                frame.index = frame.page.search(key).unwrap_or_else(|index| index);
                return self.skip_empty(Direction::Forward);
            }
            let index = frame.page.child_for(key);
            if frame.index != index || is_deepest {
                frame.index = index;
                self.frames.truncate(depth + 1);
                self.push_child(Direction::Forward)?;
            }
            depth += 1;
        }
    }

    /// If the cursor is past the keys of its leaf, moves to the next key in `direction`.
    fn skip_empty(&mut self, direction: Direction) -> Result<()> {
        match self.frames.last() {
            Some(leaf) if leaf.index >= leaf.page.count() => {
                self.frames.pop();
                self.climb(direction)
            }
            _ => Ok(()),
        }
    }

    /// Moves from a branch whose current child is exhausted to the next key in `direction`.
    fn climb(&mut self, direction: Direction) -> Result<()> {
        while let Some(branch) = self.frames.last_mut() {
            if !advance(branch, direction) {
                self.frames.pop();
                continue;
            }

            self.enter(direction)?;
            let is_empty = self.frames.last().is_some_and(|leaf| leaf.page.count() == 0);
            if !is_empty {
                return Ok(());
            }
            self.frames.pop();
        }

        self.edge = match direction {
            Direction::Forward => Edge::AfterLast,
            Direction::Backward => Edge::BeforeFirst,
        };
        Ok(())
    }

    /// Descends to a leaf along the first or last children.
    fn enter(&mut self, direction: Direction) -> Result<()> {
        while self.frames.last().is_some_and(|frame| !frame.page.is_leaf()) {
            self.push_child(direction)?;
        }
        Ok(())
    }

    fn push_child(&mut self, direction: Direction) -> Result<()> {
        let Some(parent) = self.frames.last() else { return Ok(()) };
        let file = self.view.file();
        let id = parent.page.child(parent.index);
        let child = match file.cached(id)? {
            Some(child) => child,
            None if self.is_memory_only => return Err(file.would_block()),
            None => {
                self.misses += 1;
                let high_water = self.view.meta().high_water;
                match &mut self.buffer {
                    Some(buffer) => buffer.read(file, id, high_water, self.wait)?,
                    None => file.read_into_cache(id, high_water, self.wait)?,
                }
            }
        };

        descent::check(file, &self.frames, &child)?;
        self.push(child, direction);
        Ok(())
    }

    fn push(&mut self, page: Arc<Page>, direction: Direction) {
        let index = match direction {
            Direction::Forward => 0,
            Direction::Backward => page.count().saturating_sub(1),
        };
        self.frames.push(Frame { page, index });
    }
}

/// Moves to the first key at or after `key`, if that is known to be later in the same leaf. Most
/// seeks in ascending order stay in their leaf, and many are for the very next key.
fn seek_ahead_in_leaf(leaf: &mut Frame<Arc<Page>>, key: &[u8]) -> bool {
    let page = &leaf.page;
    let next = leaf.index + 1;
    if next == page.count() {
        return false;
    }
    leaf.index = match page.key(next).cmp(key) {
        Ordering::Equal => next,
        Ordering::Less if page.last_key() >= Some(key) => page.search(key).unwrap_or_else(|at| at),
        Ordering::Less | Ordering::Greater => return false,
    };

    // A reader that has sought the first two keys probably needs the others too.
    if leaf.index == 1 && page.count() >= PREFETCH_KEYS_MIN {
        page.prefetch();
    }
    true
}

/// Moves to the adjacent element of the same page; returns `false` if there is none.
fn advance(frame: &mut Frame<Arc<Page>>, direction: Direction) -> bool {
    match direction {
        Direction::Forward if frame.index + 1 < frame.page.count() => frame.index += 1,
        Direction::Backward if frame.index > 0 => frame.index -= 1,
        _ => return false,
    }
    true
}

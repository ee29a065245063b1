//! The superseded revisions of a key, in packed chunks of at most 32, newest first.
//!
//! A write copies the newest chunk to add to it. A full chunk moves into a tree of chunks, so a
//! write costs the same whether a key has one revision or a million.
//!
//! Invariants: a history is not empty; entries descend by revision; the main revision that
//! superseded each entry is known; a chunk is immutable.

use std::ops::ControlFlow;
use std::sync::Arc;

use types::Revision;

use super::chunk_tree::ChunkTree;
use super::entry::{Entry, unpack_varint};
use proto::varint;

/// The maximum number of entries in a chunk.
pub(super) const CHUNK_ENTRIES_MAX: u32 = 32;
/// The flag bit of [`Entry::pack`], which only leaves use.
const UNUSED_FLAG: bool = false;

/// The superseded revisions of a key.
pub(super) struct History {
    newest: Chunk,
    older: Option<Arc<ChunkTree>>,
    /// The create revision of the oldest entry.
    first_created: i64,
    /// The lowest revision at which a compaction removes an entry.
    compactable_at: i64,
}

impl History {
    /// Starts a history with a key's first superseded entry.
    pub(super) fn begin(entry: &Entry, superseded_by: i64) -> Self {
        Self {
            newest: Chunk::of(entry, superseded_by),
            older: None,
            first_created: entry.create,
            compactable_at: entry.compactable_at(Some(superseded_by)),
        }
    }

    /// Returns the history with one more entry.
    pub(super) fn push(&self, entry: &Entry, superseded_by: i64) -> Self {
        let Self { newest, older, first_created, compactable_at } = self;
        let (newest, older) = if newest.count < CHUNK_ENTRIES_MAX {
            (newest.push(entry, superseded_by), older.clone())
        } else {
            let full = Arc::new(newest.clone());
            let older = match older {
                Some(older) => older.push(full),
                None => ChunkTree::of(full),
            };
            (Chunk::of(entry, superseded_by), Some(older))
        };
        Self { newest, older, first_created: *first_created, compactable_at: *compactable_at }
    }

    /// The newest entry with `main <= at`.
    pub(super) fn newest_at(&self, at: i64) -> Option<Entry> {
        if self.newest.oldest_main <= at {
            return self.newest.newest_at(at);
        }
        self.older.as_ref()?.find(at)?.newest_at(at)
    }

    /// Visits the entries, newest first, until `visit` breaks.
    pub(super) fn try_for_each(
        &self,
        visit: &mut dyn FnMut(Entry) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let mut each = |chunk: &Chunk| chunk.iter().try_for_each(|(entry, _)| visit(entry));
        each(&self.newest)?;
        match &self.older {
            Some(older) => older.try_for_each(&mut each),
            None => ControlFlow::Continue(()),
        }
    }

    /// The part of the history that survives a compaction at a revision below the key's current
    /// entry.
    pub(super) fn compact(&self, at: i64) -> Option<Self> {
        let (newest, older) = if self.newest.oldest_main <= at {
            (self.newest.compact(at)?, None)
        } else {
            let older = self.older.as_ref().and_then(|older| older.compact(at));
            (self.newest.clone(), older)
        };

        // The oldest entry is the first that a later compaction removes.
        let oldest_chunk = older.as_ref().map_or(&newest, |older| older.oldest());
        let (oldest, superseded_by) = oldest_chunk.iter().last().expect("a chunk is not empty");
        let first_created = oldest.create;
        let compactable_at = oldest.compactable_at(Some(superseded_by));
        Some(Self { newest, older, first_created, compactable_at })
    }

    /// Appends the revisions of the entries that a compaction removes, in no particular order.
    pub(super) fn compacted_revisions(&self, at: i64, revisions: &mut Vec<Revision>) {
        let mut add = |chunk: &Chunk| {
            let removed = chunk.iter().filter(|(entry, by)| entry.compactable_at(Some(*by)) <= at);
            revisions.extend(removed.map(|(entry, _)| entry.revision));
        };
        add(&self.newest);
        if let Some(older) = &self.older {
            older.chunks_newest_first(at, &mut add);
        }
    }

    pub(super) const fn first_created(&self) -> i64 {
        self.first_created
    }

    pub(super) const fn compactable_at(&self) -> i64 {
        self.compactable_at
    }

    /// The heap memory used by the history, including its own allocation, in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        let older = self.older.as_ref().map_or(0, |older| older.heap_bytes());
        super::ARC_BYTES + size_of::<Self>() + self.newest.bytes.len() + older
    }

    /// All entries, newest first, each with the main revision that superseded it.
    pub(super) fn entries(&self) -> Vec<(Entry, i64)> {
        let mut entries: Vec<_> = self.newest.iter().collect();
        if let Some(older) = &self.older {
            older.chunks_newest_first(i64::MAX, &mut |chunk| entries.extend(chunk.iter()));
        }
        entries
    }
}

/// Consecutive entries of a key.
///
/// The encoding starts with the newest entry ([`Entry::pack`]). Each further entry is preceded by
/// the distance of its main revision from that of the entry before it.
#[derive(Clone)]
pub(super) struct Chunk {
    newest_main: i64,
    oldest_main: i64,
    /// The main revision that superseded the newest entry. Every other entry was superseded by its
    /// predecessor in the chunk.
    superseded_by: i64,
    count: u32,
    bytes: Box<[u8]>,
}

impl Chunk {
    fn of(entry: &Entry, superseded_by: i64) -> Self {
        let mut bytes = Vec::new();
        entry.pack(&mut bytes, UNUSED_FLAG);
        let main = entry.revision.main;
        Self { newest_main: main, oldest_main: main, superseded_by, count: 1, bytes: bytes.into() }
    }

    fn push(&self, entry: &Entry, superseded_by: i64) -> Self {
        let mut bytes = Vec::with_capacity(self.bytes.len() + 24);
        entry.pack(&mut bytes, UNUSED_FLAG);
        varint::put(&mut bytes, (entry.revision.main - self.newest_main) as u64);
        bytes.extend_from_slice(&self.bytes);
        Self {
            newest_main: entry.revision.main,
            oldest_main: self.oldest_main,
            superseded_by,
            count: self.count + 1,
            bytes: bytes.into(),
        }
    }

    pub(super) const fn oldest_main(&self) -> i64 {
        self.oldest_main
    }

    /// The newest entry with `main <= at`.
    pub(super) fn newest_at(&self, at: i64) -> Option<Entry> {
        self.iter().map(|(entry, _)| entry).find(|entry| entry.revision.main <= at)
    }

    /// The part of the chunk that survives a compaction. Entries older than the newest with `main
    /// <= at` are removed, and that entry too if it is a tombstone below `at`.
    pub(super) fn compact(&self, at: i64) -> Option<Self> {
        // The entries are newest first, so the survivors are a prefix of the bytes.
        let mut entries = self.iter();
        let mut kept = 0;
        let mut kept_bytes = 0;
        let mut oldest_main = self.newest_main;
        while let Some((entry, _)) = entries.next() {
            let main = entry.revision.main;
            if main < at && !entry.is_live() {
                break;
            }
            kept += 1;
            kept_bytes = self.bytes.len() - entries.rest.len();
            oldest_main = main;
            if main <= at {
                break;
            }
        }

        let bytes = self.bytes[..kept_bytes].into();
        (kept > 0).then_some(Self { oldest_main, count: kept, bytes, ..*self })
    }

    /// The entries, newest first, each with the main revision that superseded it.
    pub(super) fn iter(&self) -> Entries<'_> {
        Entries {
            main: self.newest_main,
            superseded_by: self.superseded_by,
            left: self.count,
            started: false,
            rest: &self.bytes,
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        super::ARC_BYTES + size_of::<Self>() + self.bytes.len()
    }
}

/// The iterator returned by [`Chunk::iter`].
pub(super) struct Entries<'a> {
    /// The main revision of the entry returned last.
    main: i64,
    /// The main revision that superseded the next entry.
    superseded_by: i64,
    left: u32,
    started: bool,
    rest: &'a [u8],
}

impl Iterator for Entries<'_> {
    type Item = (Entry, i64);

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        if self.started {
            self.main -= unpack_varint(&mut self.rest) as i64;
        }
        self.started = true;
        let (entry, _) = Entry::unpack(self.main, &mut self.rest);
        let superseded_by = std::mem::replace(&mut self.superseded_by, self.main);
        Some((entry, superseded_by))
    }
}

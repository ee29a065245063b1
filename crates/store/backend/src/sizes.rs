//! The database sizes used for the quota and the status, readable from any thread.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::index_file::{IndexFileSize, JournalStatus};

/// A handle to the sizes, which the originating [`Backend`](crate::Backend) keeps up to date.
///
/// The values are separate atomics, so a reader may see one of them a write ahead of another.
#[derive(Clone, Default, Debug)]
pub struct Sizes {
    numbers: Arc<Numbers>,
}

#[derive(Default, Debug)]
struct Numbers {
    committed: AtomicU64,
    in_use: AtomicU64,
    referenced: AtomicU64,
    buffered: AtomicU64,
    journal: JournalStatus,
}

impl Sizes {
    /// The size that is compared with the quota: the high-water mark in bytes, as projected after
    /// the buffered writes are committed. Those writes use free pages first.
    ///
    /// Pages that only earlier views reference count as free, because the next commit usually
    /// reuses them. If a view still holds them, the file grows by one buffer before the size does.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.committed().max(self.referenced() + self.buffered())
    }

    /// The size for the status and the metrics: [`size`](Self::size) in whole pages.
    #[must_use]
    pub fn reported(&self) -> u64 {
        self.committed().max(self.reported_in_use())
    }

    /// The part of [`reported`](Self::reported) that is not free.
    #[must_use]
    pub fn reported_in_use(&self) -> u64 {
        let page = bolt::PAGE_SIZE_DEFAULT as u64;
        self.referenced() + self.buffered() / page * page
    }

    /// The high-water mark in bytes as of the last commit, a multiple of the page size.
    #[must_use]
    pub fn committed(&self) -> u64 {
        self.numbers.committed.load(Ordering::Relaxed)
    }

    /// The committed size minus the free pages. Buffered writes are not included.
    #[must_use]
    pub fn in_use(&self) -> u64 {
        self.numbers.in_use.load(Ordering::Relaxed)
    }

    /// The pages of the last commit, which are about what a defragmentation leaves. Unlike
    /// [`in_use`](Self::in_use), it falls without further commits after a compaction.
    #[must_use]
    pub fn referenced(&self) -> u64 {
        self.numbers.referenced.load(Ordering::Relaxed)
    }

    /// The bytes of the writes that are not committed yet.
    #[must_use]
    pub fn buffered(&self) -> u64 {
        self.numbers.buffered.load(Ordering::Relaxed)
    }

    /// The size of the index file; `None` if there is none that is kept up to date.
    #[must_use]
    pub fn index_file(&self) -> Option<IndexFileSize> {
        self.numbers.journal.size()
    }

    pub(crate) fn journal(&self) -> &JournalStatus {
        &self.numbers.journal
    }

    pub(crate) fn set_buffered(&self, bytes: usize) {
        self.numbers.buffered.store(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn set_committed(&self, size: u64, in_use: u64, held: u64) {
        self.numbers.referenced.store(in_use.saturating_sub(held), Ordering::Relaxed);
        self.numbers.committed.store(size, Ordering::Relaxed);
        self.numbers.in_use.store(in_use, Ordering::Relaxed);
    }
}

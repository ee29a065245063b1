//! Options for opening a file and filling its pages.

use std::path::PathBuf;

use crate::locations::Locating;

/// The default page cache size, budgeted for a million keys.
pub const CACHE_BYTES_DEFAULT: usize = 32 << 20;
/// The default page size of a new file.
pub const PAGE_SIZE_DEFAULT: usize = 4096;

/// Whether commits are synced to the device.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Sync {
    /// Every commit survives a power loss.
    #[default]
    Required,
    /// Nothing is ever synced (`--unsafe-no-fsync`): a power loss may destroy the file.
    Off,
}

/// Whether page checksums detect corruption that leaves a page well-formed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Checksums {
    /// No checksums are kept.
    #[default]
    Off,
    /// Checksums are kept in memory, for the pages written since the file was opened.
    InMemory,
    /// Checksums of all pages are persisted in a side file at this path. Ignored with
    /// [`Sync::Off`], where a power loss would make valid pages look corrupt.
    At(PathBuf),
}

/// How a file is opened.
#[derive(Clone, Debug)]
pub struct Options {
    /// The page size of a new file; an existing file keeps its own. A power of two from 1024 to 16
    /// MiB.
    pub page_size: usize,
    /// The capacity of the page cache in bytes, shared by the file's views and writer. Beyond
    /// [`CACHE_BYTES_DEFAULT`], it is used only up to 1/32 of the file's size.
    pub cache_bytes: usize,
    /// The values that can be [read without their leaves](crate::View::locate), if any.
    pub locating: Option<Locating>,
    /// Whether commits are synced.
    pub sync: Sync,
    /// Whether pages have checksums.
    pub checksums: Checksums,
    /// The path to report in errors, for a file that will be renamed to it. `None` reports the path
    /// that was opened.
    pub reported_path: Option<PathBuf>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            page_size: PAGE_SIZE_DEFAULT,
            cache_bytes: CACHE_BYTES_DEFAULT,
            locating: None,
            sync: Sync::Required,
            checksums: Checksums::Off,
            reported_path: None,
        }
    }
}

/// The fill factor: how full pages are left when a node is split. The rest is reserved for later
/// insertions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fill {
    percent: u8,
}

impl Fill {
    /// Half full: for keys that arrive in any order (bbolt's default).
    pub const HALF: Self = Self { percent: 50 };
    /// 90% full: for keys that arrive in ascending order. etcd uses this for the `key` bucket and
    /// for defragmentation. A leaf takes several pages where single ones would be much emptier.
    pub const SEQUENTIAL: Self = Self { percent: 90 };

    /// Whether module `packing` splits and merges the leaves.
    pub(crate) const fn packs_leaves(self) -> bool {
        self.percent == Self::SEQUENTIAL.percent
    }

    /// The split threshold: how much of a page a split fills.
    pub(crate) const fn split_bytes(self, page_size: usize) -> usize {
        page_size * self.percent as usize / 100
    }

    /// The merge threshold: a node that lost keys and is no larger than this is merged with a
    /// sibling. It is half the split threshold, as in bbolt.
    pub(crate) const fn merge_bytes(self, page_size: usize) -> usize {
        page_size * self.percent as usize / 200
    }
}

//! Validates a child page against its ancestors.
//!
//! The checks run at every step down, so that a corrupt file cannot cause an infinite loop: key
//! ranges are disjoint, so a non-empty page cannot be reached twice on one level, and the depth is
//! bounded.
//!
//! Invariants: `separator <= first key`, `last key < next separator`, `depth <= DEPTH_MAX`.

use crate::error::{Error, Fault, Result};
use crate::file::PageFile;
use crate::page::Page;

/// More levels than any tree has: with two children per branch this would be 2^48 leaves.
pub(crate) const DEPTH_MAX: usize = 48;

/// The two kinds of tree in a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Tree {
    /// The root tree, whose elements are buckets.
    Root,
    /// The tree of a bucket, whose elements are values.
    Bucket,
}

impl Tree {
    /// Whether an element of a leaf is of the kind that this tree holds.
    pub(crate) fn allows(self, leaf: &Page, index: usize) -> bool {
        leaf.is_bucket(index) == (self == Self::Root)
    }
}

/// A page on the path from the root, and the selected index in it.
#[derive(Clone, Debug)]
pub(crate) struct Frame<P> {
    pub(crate) page: P,
    pub(crate) index: usize,
}

/// The exclusive upper bound of the keys under the last frame.
pub(crate) fn upper_bound<P: AsRef<Page>>(frames: &[Frame<P>]) -> Option<&[u8]> {
    frames.iter().rev().find_map(|frame| {
        let page = frame.page.as_ref();
        (frame.index + 1 < page.count()).then(|| page.key(frame.index + 1))
    })
}

/// Validates the child that the last frame selects.
pub(crate) fn check<P: AsRef<Page>>(
    file: &PageFile,
    frames: &[Frame<P>],
    child: &Page,
) -> Result<()> {
    let Some(frame) = frames.last() else { return Ok(()) };
    if frames.len() > DEPTH_MAX {
        return Err(too_deep(file, child));
    }
    check_keys(file, frame.page.as_ref().key(frame.index), upper_bound(frames), child)
}

/// Checks that a page's keys lie in the range that its ancestors allow.
pub(crate) fn check_keys(
    file: &PageFile,
    lower: &[u8],
    upper: Option<&[u8]>,
    child: &Page,
) -> Result<()> {
    let (Some(first), Some(last)) = (child.first_key(), child.last_key()) else { return Ok(()) };
    if first < lower {
        let found = "a first key below it";
        let fault = Fault::new(Page::element_offset(0), "keys from the parent's separator", found);
        return Err(file.corrupted(child.id(), fault));
    }
    if upper.is_some_and(|upper| last >= upper) {
        let element = Page::element_offset(child.count() - 1);
        let fault = Fault::new(element, "keys below the next separator", "a last key not below it");
        return Err(file.corrupted(child.id(), fault));
    }
    Ok(())
}

/// The error for a tree deeper than [`DEPTH_MAX`].
pub(crate) fn too_deep(file: &PageFile, page: &Page) -> Error {
    let expected = format!("a tree of at most {DEPTH_MAX} levels");
    file.corrupted(page.id(), Fault::new(0, expected, "more"))
}

/// The error for a bucket where a value is expected, or vice versa.
pub(crate) fn wrong_element(file: &PageFile, page: &Page, index: usize) -> Error {
    let (expected, found) = if page.is_bucket(index) {
        ("a value", "a bucket inside a bucket")
    } else {
        ("a bucket", "a value among the buckets")
    };
    file.corrupted(page.id(), Fault::new(Page::element_offset(index), expected, found))
}

//! Lists a directory in pages, so that a timeout limits silence and not the whole listing.
//!
//! A directory has no order, so every name is read. A file's attributes can cost a round trip, and are
//! read only if the query needs that file's size.

use std::fs::{self, DirEntry, ReadDir};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::{Duration, Instant};

use types::locked;

use super::{blocking, if_present};
use crate::store::Query;
use crate::store::backend::{Call, Listing, Page, Pages};
use crate::store::retry::Kind;

/// A page is complete after this many names, or after this time.
const PAGE_NAMES: usize = 1000;
const PAGE_TIME: Duration = Duration::from_secs(1);
/// How often a listing may get past its first page, and then fail.
const STARTS_MAX: u32 = 10;

/// A listing in progress.
pub struct Reader {
    dir: PathBuf,
    query: Query,
    of: Listing,
    page_time: Duration,
    /// A page that fails or hangs loses the open directory, so the listing starts again.
    open: Mutex<Option<ReadDir>>,
    starts: AtomicU32,
}

impl Reader {
    pub fn new(root: &Path, query: &Query, of: Listing) -> Self {
        Self {
            dir: root.join(&query.folder),
            query: query.clone(),
            of,
            page_time: PAGE_TIME,
            open: Mutex::default(),
            starts: AtomicU32::new(0),
        }
    }
}

impl Pages for Reader {
    fn next_page(&self) -> Call<'_, Page> {
        let mut open = locked(&self.open).take();
        let is_start = open.is_none();
        let query = self.query.clone();
        let Self { of, page_time, .. } = *self;
        let read = blocking(self.dir.clone(), move |dir| {
            if is_start {
                open = if_present(fs::read_dir(dir))?;
            }
            let page = read_page(open.as_mut(), &query, of, page_time)?;
            Ok((page, open))
        });

        Box::pin(async move {
            let (page, open) = read.await?;
            if is_start && self.starts.fetch_add(1, Relaxed) >= STARTS_MAX {
                let text = format!("{}: the listing failed {STARTS_MAX} times", self.dir.display());
                return Err(Kind::Refused.error(text));
            }
            *locked(&self.open) = open;
            Ok(page)
        })
    }
}

/// `dir` is `None` if the directory does not exist.
fn read_page(
    dir: Option<&mut ReadDir>,
    query: &Query,
    of: Listing,
    time: Duration,
) -> io::Result<Page> {
    let start = Instant::now();
    let mut entries = Vec::new();
    for entry in dir.into_iter().flatten() {
        entries.extend(describe(&entry?, query, of)?);
        if entries.len() == PAGE_NAMES || start.elapsed() >= time {
            return Ok(Page { entries, is_last: false });
        }
    }
    Ok(Page { entries, is_last: true })
}

/// The entry's name and size, if it belongs in the listing.
fn describe(entry: &DirEntry, query: &Query, of: Listing) -> io::Result<Option<(String, u64)>> {
    if is_temporary(entry) {
        return Ok(None);
    }
    let name = entry.file_name().to_string_lossy().into_owned();
    let needs_size = query.needs_sizes && query.includes(&name);
    if of == Listing::Objects && !needs_size {
        return Ok(Some((name, 0)));
    }

    let Some(metadata) = if_present(fs::metadata(entry.path()))? else { return Ok(None) };
    let belongs = match of {
        Listing::Objects => !metadata.is_dir(),
        Listing::Folders => metadata.is_dir() && !is_empty(&entry.path()),
    };
    Ok(if belongs { Some((name, metadata.len())) } else { None })
}

fn is_temporary(entry: &DirEntry) -> bool {
    entry.file_name().to_string_lossy().contains('#')
}

/// Whether a directory holds at most temporary files. An unreadable one is not empty.
fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).is_ok_and(|mut entries| entries.all(|it| it.as_ref().is_ok_and(is_temporary)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_files(count: usize) -> (tempfile::TempDir, Reader) {
        let dir = tempfile::tempdir().unwrap();
        for number in 0..count {
            fs::write(dir.path().join(number.to_string()), "x").unwrap();
        }
        let reader = Reader::new(dir.path(), &Query::all(""), Listing::Objects);
        (dir, reader)
    }

    #[tokio::test]
    async fn page_is_limited_in_names_and_in_time() {
        for (page_time, names) in [(Duration::MAX, PAGE_NAMES), (Duration::ZERO, 1)] {
            let (_dir, mut reader) = with_files(names + 1);
            reader.page_time = page_time;

            let first = reader.next_page().await.unwrap();
            let second = reader.next_page().await.unwrap();

            assert_eq!(first.entries.len(), names);
            assert!(!first.is_last);
            assert_eq!(second.entries.len(), 1);
            assert!(!first.entries.contains(&second.entries[0]));
        }
    }

    #[tokio::test]
    async fn only_the_needed_sizes_are_read() {
        let (_dir, mut reader) = with_files(3);
        reader.page_time = Duration::MAX;
        reader.query.after = Some("0".to_owned());
        reader.query.before = Some("2".to_owned());
        reader.query.needs_sizes = true;

        let mut entries = reader.next_page().await.unwrap().entries;

        entries.retain(|(_, bytes)| *bytes > 0);
        assert_eq!(entries, [("1".to_owned(), 1)]);
    }

    #[tokio::test]
    async fn listing_starts_again_after_a_timeout_but_not_for_ever() {
        let (_dir, mut reader) = with_files(1);
        reader.page_time = Duration::ZERO;
        for _ in 0..STARTS_MAX {
            assert_eq!(reader.next_page().await.unwrap().entries.len(), 1);
            drop(reader.next_page());
        }
        assert_eq!(reader.next_page().await.err().unwrap().kind, Kind::Refused);
    }
}

//! Opens a file: takes the lock, detects the page size and selects the newer valid meta page.
//!
//! There is no log to replay. An unfinished commit leaves the older meta page valid, and recovery
//! consists of using it (docs/dev/formats/bbolt.md). Only the root tree is read.
//!
//! Invariant of an opened file: `high water * page size <= file size`.

use std::io;
use std::path::Path;
use std::sync::Arc;

use env::{Disk, File, Lock, OpenMode};

use crate::checksum_swap;
use crate::create::{create, is_unfinished};
use crate::error::{Error, Fault, READ, Result};
use crate::file::PageFile;
use crate::locations::Locations;
use crate::meta::{PAGE_SIZES, is_page_size};
use crate::options::{CACHE_BYTES_DEFAULT, Checksums, Options, Sync};
use crate::page::HEADER_BYTES;
use crate::page_checksums::{ChecksumState, PageChecksums};
use crate::raw_file::RawFile;
use crate::view::View;
use crate::writer::Writer;

/// Opens a file for reading and writing, creating it if it is missing or empty.
///
/// Takes the same exclusive `flock` as Go etcd, without blocking: on [`Error::Locked`], the caller
/// must retry later. Reads the two meta pages and the root tree.
///
/// # Errors
/// [`Error::Locked`]; [`Error::Corrupted`] if there is no valid meta page, the file is shorter than
/// its meta page says, or the root tree is corrupt; [`Error::PageSize`]; [`Error::Io`].
pub fn open(disk: &dyn Disk, path: &Path, options: &Options) -> Result<(Writer, View)> {
    if !is_page_size(options.page_size) {
        return Err(Error::PageSize(options.page_size));
    }
    let file = open_or_create(disk, path, options)?;
    let view = read(file, path, options, Some(disk))?;
    let file_bytes = view.file().len()?;
    let writer = Writer::new(Arc::clone(view.file()), options.sync, view.clone(), file_bytes);
    Ok((writer, view))
}

/// Opens an existing file for reading. Takes a shared `flock`, without blocking.
///
/// # Errors
/// As [`open`]; [`Error::Io`] with `NotFound` if the file does not exist.
pub fn open_read_only(disk: &dyn Disk, path: &Path, options: &Options) -> Result<View> {
    let file = open_for_reading(disk, path)?;
    lock(&*file, path, Lock::FlockShared)?;
    read(file, path, options, None)
}

/// Like [`open_read_only`], but verifies each page that is read against the checksum file at
/// `checksums`, as far as that file is intact and valid for the database. Changes neither file.
///
/// # Errors
/// As [`open_read_only`]; [`Error::Corrupted`] if the database has lost a transaction.
pub fn open_verified(disk: &dyn Disk, path: &Path, checksums: &Path) -> Result<View> {
    let file = open_for_reading(disk, path)?;
    lock(&*file, path, Lock::FlockShared)?;
    let raw = RawFile::of(&*file, path)?;
    let meta = raw.meta;
    let page_size = raw.meta.page_size as usize;

    // After an interrupted swap, either checksum file may be the database's.
    let is_swapping = disk.exists(&checksum_swap::staged_path(checksums)).unwrap_or(false);
    let loaded = PageChecksums::load(&*open_for_reading(disk, checksums)?, checksums, &meta)?;
    let sums = match loaded {
        _ if is_swapping => None,
        (_, ChecksumState::Stale) => None,
        (_, ChecksumState::RolledBack(newer)) => return Err(rolled_back(&raw, newer)),
        (sums, ChecksumState::Valid { missing, .. }) => {
            sums.forget(missing.into_iter());
            Some(sums)
        }
    };

    let pages = PageFile::new(file, path.to_path_buf(), page_size, CACHE_BYTES_DEFAULT, sums);
    View::read(&Arc::new(pages), meta)
}

/// Whether the checksum file at `checksums` names a commit that the database lacks.
///
/// # Errors
/// If either file cannot be read.
pub fn checksums_are_newer(disk: &dyn Disk, path: &Path, checksums: &Path) -> Result<bool> {
    let (_, state) = read_checksums(disk, path, checksums)?;
    Ok(matches!(state, ChecksumState::RolledBack(_)))
}

/// Whether the checksum file at `checksums` is readable, but was written for another database. That
/// is never the result of a crash.
///
/// # Errors
/// If either file cannot be read.
pub fn checksums_are_foreign(disk: &dyn Disk, path: &Path, checksums: &Path) -> Result<bool> {
    let (sums, state) = read_checksums(disk, path, checksums)?;
    // If the check fails, assume a swap rather than report the file as foreign.
    let is_swapping = disk.exists(&checksum_swap::staged_path(checksums)).unwrap_or(true);
    Ok(state == ChecksumState::Stale && sums.has_header() && !is_swapping)
}

fn read_checksums(
    disk: &dyn Disk,
    path: &Path,
    checksums: &Path,
) -> Result<(PageChecksums, ChecksumState)> {
    let meta = RawFile::of(&*open_for_reading(disk, path)?, path)?.meta;
    PageChecksums::load(&*open_for_reading(disk, checksums)?, checksums, &meta)
}

fn open_for_reading(disk: &dyn Disk, path: &Path) -> Result<Arc<dyn File>> {
    disk.open(path, OpenMode::Read).map_err(|source| Error::io(path, "open", source))
}

fn lock(file: &dyn File, path: &Path, lock: Lock) -> Result<()> {
    match file.try_lock(lock) {
        Ok(true) => Ok(()),
        Ok(false) => Err(Error::Locked { file: path.to_path_buf() }),
        Err(source) => Err(Error::io(path, "lock", source)),
    }
}

fn open_or_create(disk: &dyn Disk, path: &Path, options: &Options) -> Result<Arc<dyn File>> {
    let file = match disk.open(path, OpenMode::Write) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return create_with_fresh_checksums(disk, path, options);
        }
        Err(error) => return Err(Error::io(path, "open", error)),
    };
    lock(&*file, path, Lock::FlockExclusive)?;

    // Check under the lock, because a file that another process is creating looks unfinished too.
    let unfinished = is_unfinished(&*file, options.page_size);
    if unfinished.map_err(|source| Error::io(path, READ, source))? {
        return create_with_fresh_checksums(disk, path, options);
    }

    if options.sync == Sync::Required {
        sync_and_evict_metas(&*file).map_err(|source| Error::io(path, "sync", source))?;
    }
    Ok(file)
}

/// Creates the file after discarding its predecessor's checksums, which could make the new, empty
/// file look rolled back.
fn create_with_fresh_checksums(
    disk: &dyn Disk,
    path: &Path,
    options: &Options,
) -> Result<Arc<dyn File>> {
    if let Checksums::At(checksums) = &options.checksums {
        checksum_swap::discard_checksums(disk, checksums)?;
    }
    create(disk, path, options)
}

/// Syncs the file and evicts the meta pages from the OS page cache, so that they are read from
/// disk.
///
/// An earlier process may have written a meta page and crashed before syncing it, or exited because
/// the sync failed. After a failed sync the kernel marks the page clean, and no later sync writes
/// it. A commit based on a meta page that never reached the disk would reuse pages that the older
/// meta page still needs.
fn sync_and_evict_metas(file: &dyn File) -> io::Result<()> {
    // Only clean pages can be evicted.
    file.sync_data()?;
    file.forget_cached(0, 2 * *PAGE_SIZES.end() as u64);
    Ok(())
}

/// Reads the newest state. Checksums are enabled only if `disk` is given, that is, for a writer.
fn read(
    file: Arc<dyn File>,
    path: &Path,
    options: &Options,
    disk: Option<&dyn Disk>,
) -> Result<View> {
    let error_path = options.reported_path.as_deref().unwrap_or(path);
    let raw = RawFile::of(&*file, error_path)?;
    let meta = raw.meta;
    let page_size = raw.meta.page_size as usize;

    let sums = match (disk, &options.checksums) {
        (Some(disk), Checksums::At(side_path)) if options.sync == Sync::Required => {
            checksum_swap::recover(disk, path, side_path, &raw)?;
            Some(checksums(disk, side_path, &raw)?)
        }
        (Some(_), Checksums::InMemory) => Some(PageChecksums::new(page_size)),
        _ => None,
    };

    let pages = PageFile::new(file, error_path.to_path_buf(), page_size, options.cache_bytes, sums);
    let locations = options.locating.and_then(|locating| Locations::new(locating, meta.txid));
    let pages = pages.with_locations(locations);
    View::read(&Arc::new(pages), meta)
}

/// Opens the checksum file, and recomputes missing checksums from the pages.
fn checksums(disk: &dyn Disk, path: &Path, raw: &RawFile<'_>) -> Result<PageChecksums> {
    let meta = &raw.meta;
    let (sums, status) = PageChecksums::open(disk, path, raw)?;
    let is_stale = status == ChecksumState::Stale;
    let missing = match status {
        ChecksumState::Valid { is_intact: true, .. } => return Ok(sums),
        ChecksumState::Valid { missing, .. } => missing,
        ChecksumState::Stale => std::iter::once(0..meta.high_water).collect(),
        ChecksumState::RolledBack(newer) => return Err(rolled_back(raw, newer)),
    };

    for pages in missing {
        raw.read(pages, |first, bytes| sums.adopt(first, bytes))?;
    }

    if is_stale {
        sums.persist_unless_disk_full(disk, path, raw)?;
    } else {
        // Persist them now. Otherwise the next open would accept corruption that has not been
        // detected yet.
        sums.store(meta.state_id(), meta.state_id())?;
    }
    Ok(sums)
}

/// The error for a file that has lost the transaction `newer`.
fn rolled_back(raw: &RawFile<'_>, newer: u64) -> Error {
    let expected = format!("the meta page of transaction {newer}");
    let fault = Fault::new(HEADER_BYTES + 48, expected, "an older one");
    fault.at(raw.error_path, newer % 2 * u64::from(raw.meta.page_size))
}

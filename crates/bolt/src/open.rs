//! Opening a file: lock, page size, the newer valid meta page.
//!
//! There is no log to replay: a commit that did not come to its end left the older meta page valid,
//! and that is the whole recovery (spec/backend-bbolt.md 1.2). Knows no trees beyond the root's.
//!
//! Invariant of an opened file: `high water * page size <= file size`.

use std::io;
use std::path::Path;
use std::sync::Arc;

use env::{Disk, File, Lock, OpenMode};

use crate::create::{create, is_unfinished};
use crate::error::{Error, Fault, Result};
use crate::file::PageFile;
use crate::found::Found;
use crate::meta::{PAGE_SIZES, is_page_size};
use crate::options::{Checksums, Options, Sync};
use crate::page::HEADER_BYTES;
use crate::succession;
use crate::sums::{Bond, Sums};
use crate::view::View;
use crate::writer::Writer;

/// Opens a file to read and write, or makes it where there is none (or an empty one).
///
/// Takes the exclusive `flock` that Go's etcd takes, without waiting: on [`Error::Locked`] the
/// caller tries again later, each time by a new call. Reads two meta pages and the root tree.
///
/// # Errors
/// [`Error::Locked`]; [`Error::Corrupted`] when there is no valid meta page, the file is shorter
/// than its meta page says, or the root tree is damaged; [`Error::PageSize`]; [`Error::Io`].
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

/// Opens an existing file to read. Takes the shared `flock`, without waiting.
///
/// # Errors
/// As [`open`]; [`Error::Io`] with `NotFound` when there is no file.
pub fn open_read_only(disk: &dyn Disk, path: &Path, options: &Options) -> Result<View> {
    let failed = |action| move |source| Error::io(path, action, source);
    let file = disk.open(path, OpenMode::Read).map_err(failed("open"))?;
    lock(&*file, path, Lock::FlockShared)?;
    read(file, path, options, None)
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
            return create_anew(disk, path, options);
        }
        Err(error) => return Err(Error::io(path, "open", error)),
    };
    lock(&*file, path, Lock::FlockExclusive)?;
    let unfinished = is_unfinished(&*file, options.page_size);
    if unfinished.map_err(|source| Error::io(path, "read", source))? {
        return create_anew(disk, path, options);
    }
    if options.sync == Sync::Required {
        settle(&*file).map_err(|source| Error::io(path, "sync", source))?;
    }
    Ok(file)
}

/// To the checksums of a file that is gone, an empty one may look like a state before their own.
fn create_anew(disk: &dyn Disk, path: &Path, options: &Options) -> Result<Arc<dyn File>> {
    if let Checksums::At(checksums) = &options.checksums {
        succession::discard_checksums(disk, checksums)?;
    }
    create(disk, path, options)
}

/// Lets the meta pages be read from the disk and not from the system's memory of it.
///
/// An earlier process may have written one and not lived to sync it, or ended because that failed:
/// then the system takes it for written, and no later sync writes it. Behind a meta page that the
/// disk never had, the next commit would use the pages that the older one needs.
fn settle(file: &dyn File) -> io::Result<()> {
    // Only what is written can be forgotten.
    file.sync_data()?;
    file.forget_cached(0, 2 * *PAGE_SIZES.end() as u64);
    Ok(())
}

/// Reads the newest state. Checksums are kept where there is a disk to keep them on.
fn read(
    file: Arc<dyn File>,
    path: &Path,
    options: &Options,
    disk: Option<&dyn Disk>,
) -> Result<View> {
    let shown = options.reported_path.as_deref().unwrap_or(path);
    let found = Found::of(&*file, shown)?;
    let (meta, page_size) = (found.meta, found.meta.page_size as usize);
    let sums = match (disk, &options.checksums) {
        (Some(disk), Checksums::At(beside)) if options.sync == Sync::Required => {
            succession::settle(disk, path, beside, &found)?;
            Some(checksums(disk, beside, &found)?)
        }
        (Some(_), Checksums::InMemory) => Some(Sums::new(page_size)),
        _ => None,
    };
    let pages = PageFile::new(file, shown.to_path_buf(), page_size, options.cache_bytes, sums);
    View::read(&Arc::new(pages), meta)
}

/// The checksums at a path, made anew from the pages as far as they are not there.
fn checksums(disk: &dyn Disk, path: &Path, found: &Found<'_>) -> Result<Sums> {
    let Found { meta, shown, .. } = found;
    let (sums, bond) = Sums::open(disk, path, found)?;
    let page_size = u64::from(meta.page_size);
    let is_foreign = bond == Bond::Foreign;
    let missing = match bond {
        Bond::Right { is_whole: true, .. } => return Ok(sums),
        Bond::Right { missing, .. } => missing,
        Bond::Foreign => std::iter::once(0..meta.high_water).collect(),
        Bond::Back(newer) => {
            let expected = format!("the meta page of transaction {newer}");
            let fault = Fault::new(HEADER_BYTES + 48, expected, "an older one");
            return Err(fault.at(shown, newer % 2 * page_size));
        }
    };
    for pages in missing {
        found.read(pages, |first, bytes| sums.believe(first, bytes))?;
    }
    if is_foreign {
        sums.keep(disk, path, found)?;
    } else {
        // Without the file, damage that was not met yet would be believed by the next who opens it.
        sums.store(meta.seal(), meta.seal())?;
    }
    Ok(sums)
}

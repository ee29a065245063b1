//! Creates a new file atomically.
//!
//! bbolt writes the first four pages in place, so a power loss can leave a file that no program can
//! open (etcd #16596). oxetcd writes and syncs them under a temporary name and renames the file, so
//! the path holds no file, an empty file or a complete one. A torn initial write by another program
//! is recognized and the file is recreated: each of its sectors is either zero or matches the
//! initial write, so nothing was ever committed to it.
//!
//! Invariant: a file with any other content is never overwritten.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::{Disk, File, Lock, OpenMode};

use crate::error::{Error, Result};
use crate::meta::Meta;
use crate::options::{Options, Sync};
use crate::page::{Header, Kind, PageId, Txid};

/// The unit that a device writes atomically.
const SECTOR_BYTES: usize = 512;
const FREELIST_PAGE: PageId = PageId(2);
const ROOT_PAGE: PageId = PageId(3);
const FIRST_PAGES: u64 = 4;

/// The initial content of a file, identical to bbolt's.
fn first_pages(page_size: usize) -> Vec<u8> {
    let meta = |txid| Meta {
        page_size: page_size as u32,
        root: ROOT_PAGE,
        sequence: 0,
        freelist: Some(FREELIST_PAGE),
        high_water: FIRST_PAGES,
        txid: Txid(txid),
    };

    let empty = |id, kind| {
        let mut page = vec![0; page_size];
        Header { id, kind, count: 0, overflow: 0 }.write(&mut page);
        page
    };
    let freelist = empty(FREELIST_PAGE, Kind::Freelist);
    let root = empty(ROOT_PAGE, Kind::Leaf);

    [meta(0).page(), meta(1).page(), freelist, root].concat()
}

/// Whether a file is empty or holds only part of the initial write.
pub(crate) fn is_unfinished(file: &dyn File, page_size: usize) -> io::Result<bool> {
    let first = first_pages(page_size);
    let len = file.len()?;
    if len > first.len() as u64 {
        return Ok(false);
    }

    let mut found = vec![0; len as usize];
    file.read_exact_at(&mut found, 0)?;

    let is_whole = found == first;
    let mut sectors = found.chunks(SECTOR_BYTES).zip(first.chunks(SECTOR_BYTES));
    let has_no_other_content = sectors.all(|(found, first)| {
        found == &first[..found.len()] || found.iter().all(|byte| *byte == 0)
    });
    Ok(has_no_other_content && !is_whole)
}

/// Creates the file at a path that has no file or an unfinished one, and returns it locked.
pub(crate) fn create(disk: &dyn Disk, path: &Path, options: &Options) -> Result<Arc<dyn File>> {
    let temporary_path = temporary_path(path);
    let failed = |action| move |source| Error::io(path, action, source);
    let file = disk.open(&temporary_path, OpenMode::Create).map_err(failed("create"))?;
    if !file.try_lock(Lock::FlockExclusive).map_err(failed("lock"))? {
        return Err(Error::Locked { file: path.to_path_buf() });
    }

    // Another process may have created the file between the first check and the lock. The file
    // opened here may even be that one, opened before it was renamed.
    if is_initialized(disk, path, options).map_err(failed("inspect"))? {
        return Err(Error::Locked { file: path.to_path_buf() });
    }

    file.set_len(0).map_err(failed("create"))?;
    file.write_at(&first_pages(options.page_size), 0).map_err(failed("write"))?;
    let must_sync = options.sync == Sync::Required;
    env::planted!("database-made-in-place", must_sync = false);
    if must_sync {
        file.sync_all().map_err(failed("sync"))?;
    }

    disk.rename(&temporary_path, path).map_err(failed("rename"))?;
    if let (Sync::Required, Some(dir)) = (options.sync, path.parent()) {
        disk.sync_dir(dir).map_err(failed("sync the directory of"))?;
    }
    Ok(file)
}

fn is_initialized(disk: &dyn Disk, path: &Path, options: &Options) -> io::Result<bool> {
    match disk.open(path, OpenMode::Read) {
        Ok(file) => Ok(!is_unfinished(&*file, options.page_size)?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// The temporary path of a new file. etcd removes `db.tmp*` at startup.
fn temporary_path(path: &Path) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(".tmp.init");
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn initial_pages_match_bbolt() {
        let first = first_pages(4096);
        assert_eq!(first.len(), 16384);
        let metas = [&first[..], &first[4096..]].map(|page| Meta::parse(page).unwrap());
        assert_eq!(metas.map(|meta| meta.txid), [Txid(0), Txid(1)]);
        assert_eq!(metas[0].freelist, Some(PageId(2)));
        assert_eq!(&first[8192..8202], [2, 0, 0, 0, 0, 0, 0, 0, 0x10, 0]);
        assert_eq!(&first[12288..12298], [3, 0, 0, 0, 0, 0, 0, 0, 0x02, 0]);
    }
}

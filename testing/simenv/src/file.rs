//! An open file on the simulated disk.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use env::{File, Lock};

use crate::disk::SimDisk;
use crate::fault::Operation;
use crate::tree::{Change, Id};

pub(crate) struct SimFile {
    pub(crate) disk: SimDisk,
    /// The path at the time of opening, which is passed to the fault hook.
    pub(crate) path: PathBuf,
    pub(crate) id: Id,
    pub(crate) handle: u64,
}

impl SimFile {
    fn path_and_id(&self) -> (&Path, Id) {
        (&self.path, self.id)
    }
}

impl File for SimFile {
    crate::lacks!(punch_hole, is_ofd_locked, free_gradually, watch_readers, is_unreachable);

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.disk.state().read(self.path_and_id(), offset, buffer)
    }

    fn read_ahead(&self, offset: u64, len: u64) {
        self.disk.state().page_cache.read_ahead(self.id, offset, len);
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let is_cached = self.disk.state().page_cache.has(self.id, offset, buffer.len() as u64);
        if !is_cached && self.reports_cache_misses() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.read_at(buffer, offset)
    }

    fn reports_cache_misses(&self) -> bool {
        !self.disk.state().page_cache.hides_misses
    }

    fn write_vectored_at(&self, buffers: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(buffers.iter().map(|part| part.len()).sum());
        buffers.iter().for_each(|part| bytes.extend_from_slice(part));
        self.disk.state().write(self.path_and_id(), offset, bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.state().sync(self.path_and_id(), Operation::Sync)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.disk.state().live.file(self.id)?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.disk.state().resize(self.path_and_id(), Change::SetLen(len))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.disk.state().resize(self.path_and_id(), Change::Reserve(len))
    }

    fn forget_cached(&self, _offset: u64, _len: u64) {
        self.disk.state().forget(self.id);
    }

    fn try_lock(&self, lock: Lock) -> io::Result<bool> {
        Ok(self.disk.state().try_lock(self.id, self.handle, lock))
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        self.disk.state().close(self.handle);
    }
}

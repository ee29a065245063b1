//! Keeps a copy of the database before a forced start compacts its history by default.
//!
//! Invariants: the copy never fails the start or fills the disk; a file with its name is complete.

use std::io;
use std::path::Path;

use data_dir::Paths;
use env::{Disk, OpenMode};
use types::Index;

const CHUNK_BYTES: u64 = 1 << 20;
/// Exceeds the reserve below which a member refuses writes. A small volume spares half its size.
const SPARE_BYTES: u64 = 1 << 30;

/// Copies the database, which must have no commit in progress. `index` is its last entry.
pub(super) fn keep(disk: &dyn Disk, paths: &Paths, index: Index) {
    let kept = paths.kept_database(index);
    let draft = kept.with_added_extension("tmp");
    // An interrupted start may have left it.
    let _ = disk.remove_file(&draft);

    match copy_once(disk, paths, &draft, &kept) {
        Ok(()) => tracing::info!(
            path = %kept.display(),
            hint = "`etcdutl get` reads older revisions from this file. Delete it when you no \
                    longer need them",
            "kept the database from before the revision bump"
        ),
        Err(error) => {
            let _ = disk.remove_file(&draft);
            tracing::warn!(%error, "the database from before the revision bump is not kept");
        }
    }
}

fn copy_once(disk: &dyn Disk, paths: &Paths, draft: &Path, kept: &Path) -> io::Result<()> {
    // After an interrupted start, the database may be bumped already.
    if disk.exists(kept)? {
        return Ok(());
    }

    let source = disk.open(&paths.database(), OpenMode::Read)?;
    let len = source.len()?;
    let dir = paths.member();
    if !has_room(len, disk.available(dir)?, disk.volume(dir)?.size) {
        return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk has too little room"));
    }

    let copy = disk.open(draft, OpenMode::Truncate)?;
    let mut buffer = vec![0; CHUNK_BYTES as usize];
    for offset in (0..len).step_by(buffer.len()) {
        let chunk = &mut buffer[..CHUNK_BYTES.min(len - offset) as usize];
        source.read_exact_at(chunk, offset)?;
        copy.write_at(chunk, offset)?;
    }
    copy.sync_all()?;

    disk.rename(draft, kept)?;
    disk.sync_dir(dir)
}

/// Whether the member can still write and defragment after a copy of `database` bytes.
fn has_room(database: u64, available: u64, volume: u64) -> bool {
    available >= 2 * database + SPARE_BYTES.min(volume / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn copy_leaves_room_for_a_defragmentation_and_the_reserve() {
        assert!(has_room(100 * MIB, 1224 * MIB, 8192 * MIB));
        assert!(!has_room(100 * MIB, 1223 * MIB, 8192 * MIB));
        assert!(has_room(10 * MIB, 276 * MIB, 512 * MIB));
        assert!(!has_room(10 * MIB, 275 * MIB, 512 * MIB));
    }
}

//! Opens the database file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bolt::{Checksums, Fill, LocationLimits, Sync, Writer};
use env::Disk;

use crate::committed::Committed;
use crate::schema::Bucket;
use crate::{Backend, Committer, Generation, Result, Sizes, defrag, locations};

/// The number of operations at which a batch is committed early (`--backend-batch-limit`).
pub const BATCH_OPERATIONS: usize = 10_000;
/// The number of bytes at which a batch is committed early.
pub const BATCH_BYTES: usize = 2 << 20;
/// The size of the active buffer at which apply pauses until the buffer is frozen. The frozen
/// buffer can be equally large. Only large values reach this limit, because operations are bounded
/// too. The headroom keeps a slow disk from stalling such writes immediately during a commit's
/// several syncs. A member that is catching up holds all of it in addition to its raft log.
pub const BUFFER_BYTES_MAX: usize = 8 << 20;
/// The default capacity of the page cache in bytes.
pub const CACHE_BYTES: usize = 32 << 20;

/// How to open the file.
#[derive(Clone, Debug)]
pub struct Options {
    /// The database file, `<data-dir>/member/snap/db`. Its directory must exist.
    pub path: PathBuf,
    /// The capacity of the page cache in bytes; see [`bolt::Options::cache_bytes`].
    pub cache_bytes: usize,
    /// The limits of the table of the records' [locations](crate::View::locate).
    pub locations: LocationLimits,
    /// The number of operations at which a commit is due. Twice as many pause apply.
    pub batch_operations: usize,
    /// The size of the active buffer at which a commit is due.
    pub batch_bytes: usize,
    /// The size of the active buffer at which apply pauses.
    pub buffer_bytes_max: usize,
    /// Whether commits are synced.
    pub sync: Sync,
    /// The path of the page checksum file; `None` disables checksums. It must not be in the
    /// database's directory, which etcd inspects.
    pub checksums: Option<PathBuf>,
    /// The generation of the file. After a snapshot is installed, use [`Generation::next`] of the
    /// replaced file's generation.
    pub generation: Generation,
    /// The handle to which sizes are published. Pass that of the replaced file, so that its holders
    /// keep seeing current sizes.
    pub sizes: Sizes,
}

impl Options {
    /// The defaults for a path.
    #[must_use]
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self {
            path: path.into(),
            cache_bytes: CACHE_BYTES,
            locations: LocationLimits::default(),
            batch_operations: BATCH_OPERATIONS,
            batch_bytes: BATCH_BYTES,
            buffer_bytes_max: BUFFER_BYTES_MAX,
            sync: Sync::Required,
            checksums: None,
            generation: Generation::default(),
            sizes: Sizes::default(),
        }
    }
}

/// Opens the file, creating it and its ten buckets if needed, and removes leftovers of interrupted
/// defragmentations. The [`Backend`] is for the apply thread and the [`Committer`] for the commit
/// thread.
///
/// # Errors
/// [`Error::Locked`](crate::Error::Locked) while another process holds the file; the caller should
/// wait and retry. Otherwise I/O errors and corruption.
pub fn open(disk: Arc<dyn Disk>, options: Options) -> Result<(Backend, Committer)> {
    let path: Arc<Path> = options.path.clone().into();
    let checksums = match (options.sync, &options.checksums) {
        (Sync::Required, Some(path)) => Checksums::At(path.clone()),
        _ => Checksums::Off,
    };
    let bolt_options = bolt::Options {
        cache_bytes: options.cache_bytes,
        locating: Some(locations::of_records(options.locations)),
        sync: options.sync,
        checksums,
        ..bolt::Options::default()
    };
    let (mut writer, _) = bolt::open(&*disk, &path, &bolt_options)?;
    writer.set_fill(Bucket::Key.as_bytes(), Fill::SEQUENTIAL);

    // With the file's lock held, no other process can be writing a copy.
    defrag::remove_leftovers(&*disk, &path)?;
    create_buckets(&mut writer)?;

    let state = Committed::load(writer.view().clone(), path, options.generation)?;
    let backend = Backend::new(&options, state.clone())?;
    Ok((backend, Committer::new(disk, bolt_options, writer, state)))
}

/// Opens an existing file read-only, for tools and for decisions before a member starts. Takes a
/// shared lock, which excludes only writers.
///
/// # Errors
/// As [`open`]; [`Error::File`](crate::Error::File) if the file does not exist.
pub fn open_read_only(disk: &dyn Disk, path: &Path) -> Result<Committed> {
    let view = bolt::open_read_only(disk, path, &bolt::Options::default())?;
    Committed::load(view, path.into(), Generation::default())
}

/// Like [`open_read_only`], but verifies each page that is read against the file `checksums`.
///
/// # Errors
/// As [`open_read_only`].
pub fn open_verified(disk: &dyn Disk, path: &Path, checksums: &Path) -> Result<Committed> {
    let view = bolt::open_verified(disk, path, checksums)?;
    Committed::load(view, path.into(), Generation::default())
}

/// Durably stages checksums for `successor`, which is about to replace the database whose checksums
/// are at `checksums`. Whichever of the two files [`open`] finds is then verified with its own
/// checksums.
///
/// # Errors
/// On an I/O error, or if `successor` is not a database file.
pub fn stage_checksums(disk: &dyn Disk, successor: &Path, checksums: &Path) -> Result<()> {
    Ok(bolt::stage_checksums(disk, successor, checksums)?)
}

/// Removes the checksums at a path, so that [`open`] recomputes them from the file's current
/// content.
///
/// # Errors
/// On an I/O error.
pub fn discard_checksums(disk: &dyn Disk, checksums: &Path) -> Result<()> {
    Ok(bolt::discard_checksums(disk, checksums)?)
}

/// Creates the missing buckets in one transaction.
fn create_buckets(writer: &mut Writer) -> Result<()> {
    for bucket in Bucket::ALL {
        writer.create_bucket(bucket.as_bytes())?;
    }
    writer.commit()?;
    Ok(())
}

//! Decides when a new index file is worth writing, and writes its draft. `store_loader` reads it.
//!
//! Every commit is appended to the file, so a new one is needed only if there is none, or to
//! shorten its journal. The cost of writing it is then a fixed multiple of what the commits have
//! appended.
//!
//! Invariant: the file is only a cache, so no error here fails the member.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use apply::View;
use backend::index_file::{Draft, Error, IndexFile};
use backend::{Committer, Sizes};
use env::Clock;
use member_base::{Env, Options};
use types::locked;

/// A new file is due once the journal exceeds the saved index divided by this. Replaying such a
/// journal takes about as long as loading the index.
const JOURNAL_PART: u64 = 3;
/// The journal must also exceed `Limits::index_file_bytes_min` divided by this.
const JOURNAL_PART_OF_MIN: u64 = 16;
/// The approximate size of a key's row without the key, in bytes.
const ROW_BYTES: u64 = 12;
/// The longest that a stop spends on writing a file.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// Writes a member's index files.
pub(crate) struct IndexSaver {
    file: IndexFile,
    sizes: Sizes,
    clock: Arc<dyn Clock>,
    /// A smaller database gets no file.
    bytes_min: u64,
    /// The disk space that is left at least, in bytes.
    reserve: u64,
    /// Held while a draft is written, because all drafts have the same path.
    writing: Mutex<()>,
}

impl IndexSaver {
    pub(crate) fn new(env: &Env, options: &Options, sizes: Sizes) -> Self {
        let limits = &options.limits;
        Self {
            file: IndexFile::new(Arc::clone(&env.disk), options.paths.index(), sizes.clone()),
            sizes,
            clock: Arc::clone(&env.clock),
            // Without syncs there are no page checksums to validate the file against.
            bytes_min: if options.unsafe_no_fsync { u64::MAX } else { limits.index_file_bytes_min },
            // The member starts to trim its WAL at twice the reserve.
            reserve: limits.disk_reserve_bytes.saturating_mul(2),
            writing: Mutex::default(),
        }
    }

    pub(crate) const fn file(&self) -> &IndexFile {
        &self.file
    }

    /// Whether the member may ever write a file.
    pub(crate) const fn is_enabled(&self) -> bool {
        self.bytes_min < u64::MAX
    }

    /// Whether a scan of the database takes noticeably longer than a load.
    pub(crate) fn is_store_large(&self) -> bool {
        self.sizes.referenced() >= self.bytes_min
    }

    /// Whether the file is missing, or its journal is long.
    pub(crate) fn is_due(&self) -> bool {
        let Some(size) = self.sizes.index_file() else { return self.is_store_large() };
        size.appended > (size.saved / JOURNAL_PART).max(self.bytes_min / JOURNAL_PART_OF_MIN)
    }

    /// Writes the keys of `view` to a draft, and leaves `reserve` bytes of disk space besides the
    /// member's own reserve. Blocks.
    pub(crate) fn write(
        &self,
        view: Arc<View>,
        reserve: u64,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Draft, Error> {
        let _writing = locked(&self.writing);
        if is_cancelled() {
            return Err(Error::Cancelled);
        }

        let read = view.read.clone();
        let leases = view.leases.clone();
        drop(view);

        let reserve = self.reserve.saturating_add(reserve);
        let estimate = read.live_key_bytes() + ROW_BYTES * read.live_keys() as u64;
        self.file.check_space(reserve.saturating_add(estimate))?;

        let of_lease = |id| leases.keys(id).map(move |key| (&key[..], id));
        let attached = leases.iter().flat_map(|lease| of_lease(lease.id)).collect();
        let draft = read.save_index(&self.file, attached, reserve, is_cancelled);
        draft.inspect_err(|_| self.file.remove_draft())
    }

    /// Logs the outcome of an attempt, and removes what a failed one has left.
    pub(crate) fn conclude(&self, result: &Result<(), Error>) {
        let Err(error) = result else {
            let bytes = self.sizes.index_file().map(|size| size.saved);
            return tracing::info!(bytes, "saved the key index");
        };

        self.file.remove_draft();
        match error {
            Error::Interrupted | Error::Cancelled => {
                tracing::debug!(%error, "did not save the key index")
            }
            _ => tracing::warn!(%error, "failed to save the key index"),
        }
    }

    /// Writes a file if a large database has none, as right after a defragmentation. For the commit
    /// thread, once `view` is committed and the background task is cancelled.
    pub(crate) fn save_at_stop(&self, view: Arc<View>, committer: &mut Committer) {
        if self.sizes.index_file().is_none() && self.is_store_large() {
            let start = self.clock.now();
            let draft = self.write(view, 0, &|| self.clock.now().since(start) > STOP_TIMEOUT);
            self.conclude(&draft.and_then(|draft| committer.attach_index(draft)));
        } else if self.is_enabled() {
            let _writing = locked(&self.writing);
            self.file.remove_draft();
        }
    }
}

//! A database or a backup, opened read-only, and its verification.

use backend::schema::Malformed;
use backend::{Bucket, Committed};
use env::RealDisk;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;
use types::RecordKey;

use crate::error::{IoContext as _, Result, failure};
use crate::progress::Progress;
use crate::{archive, digest, lock};

/// The size of a row's header in a leaf page.
const ROW_HEADER_BYTES: usize = 16;

/// An etcd database under a shared lock, which keeps servers from opening it.
pub struct Database {
    /// The path that it was opened at.
    pub path: PathBuf,
    /// The newest state.
    pub state: Committed,
    /// The file, for access to its bytes.
    pub file: File,
    /// The size of the file, with the digest if it has one.
    pub len: u64,
}

/// What a pass over all rows found.
pub struct Summary {
    /// The CRC-32C of all bucket names, keys and values.
    pub hash: u32,
    /// The main revision of the last record; 0 if there is none.
    pub revision: i64,
    /// The pages of each bucket, which save a writer another pass.
    pub footprints: Vec<bolt::Footprint>,
}

impl Database {
    /// Opens the file, waiting up to `timeout` for a server to close it.
    pub fn open(path: &Path, timeout: Duration) -> Result<Self> {
        Self::open_with(path, timeout, None)
    }

    /// Like [`open`](Self::open), but every read also verifies the page checksums in the file
    /// `checksums`, if one is given.
    pub fn open_with(path: &Path, timeout: Duration, checksums: Option<&Path>) -> Result<Self> {
        // Opening a FIFO would block.
        if !fs::metadata(path).context("stat", path)?.is_file() {
            return Err(failure(format!("{} is not a regular file", path.display())));
        }
        if let Some(format) = archive::format_of(path) {
            let path = path.display();
            return Err(failure(format!("{path} is in the {format} format; unpack it first")));
        }

        let state = lock::open_when_free(path, timeout, || match checksums {
            Some(checksums) => backend::open_verified(&RealDisk, path, checksums),
            None => backend::open_read_only(&RealDisk, path),
        })?;

        let is_missing = |bucket: &Bucket| !state.pages().has_bucket(bucket.as_bytes());
        if let Some(bucket) = [Bucket::Key, Bucket::Meta].into_iter().find(is_missing) {
            let path = path.display();
            return Err(failure(format!("{path} is not an etcd database: no bucket \"{bucket}\"")));
        }

        let file = File::open(path).context("open", path)?;
        let len = file.metadata().context("stat", path)?.len();
        Ok(Self { path: path.to_owned(), state, file, len })
    }

    /// Checks any digest, both meta pages, and [the contents](Self::verify_contents).
    pub fn verify(
        &self,
        progress: Progress,
        visit: impl FnMut(RecordKey, &[u8]),
    ) -> Result<Summary> {
        std::thread::scope(|scope| {
            let digest = scope.spawn(|| digest::verify(&self.file, &self.path, self.len));
            let summary =
                self.verify_meta_pages().and_then(|()| self.verify_contents(progress, visit));
            // A wrong digest is reported first, with Go's message.
            digest.join().expect("hashing does not panic").and(summary)
        })
    }

    /// Whether the file has applied only the entries that add its members, as after a restore. No
    /// member has served from it, so no WAL has later writes.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        let members = self.state.rows(Bucket::Members).unwrap_or_default().len();
        members > 0 && self.state.position().index.get() == members as u64
    }

    /// Checks that the state is the file's newest, which is certain only with both meta pages.
    pub fn verify_meta_pages(&self) -> Result<()> {
        if self.state.pages().has_invalid_meta_page()? {
            let path = self.path.display();
            return Err(failure(format!(
                "{path} has a corrupt meta page, and may have lost its last transaction"
            )));
        }
        Ok(())
    }

    /// Checks the structure of the pages and the encoding of the records. Passes each record's
    /// revision and user key to `visit`, in revision order.
    pub fn verify_contents(
        &self,
        progress: Progress,
        visit: impl FnMut(RecordKey, &[u8]),
    ) -> Result<Summary> {
        let summary = self.scan(progress, visit)?;
        let problems = bolt::check_after_scan(self.state.pages(), &summary.footprints)?;
        if problems.is_empty() {
            return Ok(summary);
        }

        let lines: Vec<String> = problems.iter().map(ToString::to_string).collect();
        Err(failure(format!(
            "snapshot file integrity check failed. {} errors found in {}.\n{}",
            lines.len(),
            self.path.display(),
            lines.join("\n")
        )))
    }

    /// Reads every row, and passes each record's revision and user key to `visit`.
    pub fn scan(
        &self,
        mut progress: Progress,
        mut visit: impl FnMut(RecordKey, &[u8]),
    ) -> Result<Summary> {
        let pages = self.state.pages();
        let mut hash = 0;
        let mut revision = 0;
        let mut done = 0;
        let mut footprints = Vec::new();

        for name in pages.bucket_names() {
            hash = crc32c::crc32c_append(hash, name);
            let has_records = name == Bucket::Key.as_bytes();
            let footprint = pages.scan(name, |key, value| {
                hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, key), value);
                if has_records {
                    let (record, user_key) = self.parse_record(key, value)?;
                    revision = record.revision.main;
                    visit(record, user_key);
                }

                done += (ROW_HEADER_BYTES + key.len() + value.len()) as u64;
                progress.advance_to(done)
            })?;
            footprints.push(footprint);
        }
        Ok(Summary { hash, revision, footprints })
    }

    fn parse_record<'a>(&self, key: &[u8], value: &'a [u8]) -> Result<(RecordKey, &'a [u8])> {
        let malformed =
            |expected| self.state.corrupted(Malformed::new(Bucket::Key, key, expected, value));
        let record = RecordKey::parse(key)
            .filter(|record| record.revision.main >= 0 && record.revision.sub >= 0)
            .ok_or_else(|| malformed("a revision as key"))?;
        let user_key = mvcc::user_key(value).ok_or_else(|| malformed("an encoded KeyValue"))?;
        Ok((record, user_key))
    }
}

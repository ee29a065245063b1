//! `Maintenance.Hash`: a hash of the whole database (docs/dev/formats/schema.md).

use crate::Result;
use crate::committed::Committed;
use crate::schema::{self, Bucket};

/// Rows of `meta` that may differ between the members of a cluster.
const IGNORED: [&[u8]; 3] =
    [schema::consistent_index::KEY, schema::term::KEY, schema::storage_version::KEY];

impl Committed {
    /// CRC-32C over all buckets in name order: the name, then the key and value of each row, except
    /// the index, term and storage version. Reads the whole file, bypassing the page cache, so run
    /// it as a background job.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn hash(&self) -> Result<u32> {
        let mut hash = 0;
        for name in self.pages().bucket_names() {
            hash = crc32c::crc32c_append(hash, name);
            let is_meta = name == Bucket::Meta.as_bytes();
            self.pages().scan(name, |key, value| -> Result<()> {
                let is_ignored = is_meta && IGNORED.contains(&key);
                if !is_ignored {
                    hash = crc32c::crc32c_append(hash, key);
                    hash = crc32c::crc32c_append(hash, value);
                }
                Ok(())
            })?;
        }
        Ok(hash)
    }
}

//! A storage engine that reads and writes bbolt's file format.
//!
//! A file is a copy-on-write B+tree of buckets. One [`Writer`] modifies it, and any number of
//! [`View`]s read committed states, each stable for its lifetime. Go etcd opens the files that this
//! crate writes, and vice versa (format version 2, docs/dev/formats/bbolt.md).
//!
//! The crate is independent of etcd's schema, has no threads or timers, and accesses files only
//! through [`env::Disk`]. Pages are not memory-mapped but read into a cache that is bounded in
//! bytes.
//!
//! Invariants: no page reachable from a live view or the newest committed state is overwritten; a
//! meta page is written only after everything it references is durable; no file content can cause a
//! panic, an infinite loop, or an allocation larger than the file.
//!
//! ```
//! # fn main() -> bolt::Result<()> {
//! # let dir = std::env::temp_dir().join(format!("bolt-doc-{}", std::process::id()));
//! # use env::Disk;
//! # env::RealDisk.create_dir_all(&dir).expect("make a directory");
//! # let path = &dir.join("db");
//! use bytes::Bytes;
//! let (mut writer, before) = bolt::open(&env::RealDisk, path, &bolt::Options::default())?;
//! writer.create_bucket(b"key")?;
//! writer.put(b"key", Bytes::from("a"), Bytes::from("1"))?;
//! let after = writer.commit()?;
//! assert_eq!(before.get(b"key", b"a")?, None);
//! assert_eq!(after.get(b"key", b"a")?.as_deref(), Some(&b"1"[..]));
//! # env::RealDisk.remove_dir_all(&dir).expect("clean up");
//! # Ok(())
//! # }
//! ```

mod bitmap;
mod bucket;
mod buffers;
mod cache;
mod check;
mod checksum_swap;
mod commit;
mod compaction;
mod create;
mod cursor;
mod descent;
mod error;
mod file;
mod free_pages;
mod freelist;
mod image;
mod located;
mod locations;
mod meta;
mod node;
mod open;
mod options;
mod packing;
mod page;
mod page_checksums;
mod page_usage;
mod raw_file;
mod read_ahead;
mod rebalance;
mod scan;
mod scattered;
mod spans;
mod transaction;
mod value_part;
mod view;
mod writer;

pub use buffers::Buffers;
pub use check::{Problem, check, check_after_scan};
pub use checksum_swap::{discard_checksums, stage_checksums};
pub use commit::Prepared;
pub use compaction::{Compaction, Progress, compact_to};
pub use cursor::{Cursor, Entry};
pub use error::{Error, Result};
pub use image::Image;
pub use located::LocatedRead;
pub use locations::{Locating, Location, LocationLimits};
pub use open::{checksums_are_foreign, checksums_are_newer, open, open_read_only, open_verified};
pub use options::{CACHE_BYTES_DEFAULT, Checksums, Fill, Options, PAGE_SIZE_DEFAULT, Sync};
pub use page::{KEY_BYTES_MAX, PageId, Txid, VALUE_BYTES_MAX};
pub use page_usage::PageUsage;
pub use scan::Footprint;
pub use value_part::ValuePart;
pub use view::View;
pub use writer::Writer;

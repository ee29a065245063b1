//! The multi-version key-value store: revisions, the key index, ranges, transactions, compaction
//! and hashes.
//!
//! - The **apply** thread owns the [`Store`] and writes through it to the [`backend::Backend`]:
//!   [`Store::put`], [`Store::delete_range`], [`Store::delete_keys`], [`Store::txn`],
//!   [`Store::compact`]. It publishes a [`ReadView`] per batch of entries.
//! - **Readers** on any thread query a [`ReadView`]: [`ReadView::range`], [`ReadView::txn`],
//!   [`LargeResponse`], [`RangeStream`], [`ReadView::events`], [`ReadView::prev_kv`],
//!   [`ReadView::hash_kv`]; and for operators [`UsageScan`], [`ReadView::children`] and
//!   [`ReadView::key_history`].
//! - The **commit** thread runs a [`Compaction`] step by step.
//!
//! The crate does not depend on the lessor (each [`Changed`] key carries its lease id, and the
//! applier attaches or detaches the key), auth, clocks, the raft log or watchers.
//!
//! Invariants: `compact_revision <= revision`; a transaction that changes anything takes exactly
//! one main revision, and its changes are numbered from 0 in execution order; a transaction that
//! changes nothing or fails takes no revision and has no effect; a view is immutable.

mod compaction;
mod compaction_hash;
mod digest;
mod error;
mod events;
mod hash;
mod index;
mod index_file;
mod inspect;
mod range;
mod record;
mod restore;
mod store;
mod txn;
mod view;
mod write;

pub use backend::Buffers;
pub use compaction::{Compaction, ScheduledCompaction, Slice, Step};
pub use error::{Error, Result};
pub use events::{Event, EventKind, Events};
pub use hash::KvHash;
pub use index::{IndexBatch, IndexBuilder};
pub use inspect::{Prefixes, Urgency, UsageCounter, UsageScan};
pub use range::{
    Deferred, Draft, KEYS_INLINE_MAX, LargeResponse, PIECE_BYTES, RangeStream, ResponseMemory,
};
pub use record::user_key;
pub use restore::{Restored, Scanned};
pub use store::Store;
pub use txn::Ranges;
pub use view::ReadView;
pub use write::{Applied, Changed, Counts};

//! What `etcdctl` and `etcdutl` share: the flags that select keys, the output of key-values, and
//! the [file of exported keys](key_file). It has neither a client nor the storage engine.
//!
//! Invariant: the output is byte for byte that of Go's `etcdctl` 3.7.

pub mod changes;
pub mod etcdutl;
pub mod get;
pub mod header;
pub mod json;
pub mod key_file;
pub mod kv;
pub mod lease_id;
mod output;
pub mod range;
mod range_writer;
pub mod restored;

pub use output::{HEX, Hex, Output, key_line, unsupported};
pub use range_writer::{KVS_FIELD, RangeFormat, RangeWriter};

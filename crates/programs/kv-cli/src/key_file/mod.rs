//! Keys as a file of JSON lines (`docs/dev/formats/keys.md`), for `etcdctl` and `etcdutl`.
//!
//! [`Export`] writes a file, and [`Input`] checks and sorts one. Both keep large contents in an
//! unnamed file in `$TMPDIR`, so their memory does not grow with the number of keys. All calls block.
//! [`Queue`] keeps the changes that a command has yet to write in the same way.
//!
//! Invariant: no key of a file is returned until the whole file has been checked.

pub mod export;
mod fields;
mod input;
#[cfg(test)]
mod input_test;
mod parser;
mod progress;
mod queue;
mod sort;
mod spool;

pub use export::Export;
pub use input::{Header, Input, Keys};
pub use progress::Progress;
pub use queue::{Queue, QueueReader};
pub use sort::Order;

/// The field that marks the first line, and its value: the version of the format.
const VERSION_FIELD: &str = "oxetcd_export";
const VERSION: i64 = 1;

/// The last line.
pub const END_LINE: &str = r#"{"end":true}"#;

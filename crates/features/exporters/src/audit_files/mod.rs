//! The destination of `--audit-log`: the thread that writes it, and searches in its files.

mod search;
mod writer;

pub use search::AuditSearch;
pub use writer::AuditWriter;

//! Go's text formats, for output that must match Go etcd's byte for byte: quoted strings, JSON
//! strings and durations.

mod duration;
pub mod json;
mod parse_duration;
mod quote;

pub use duration::GoDuration;
pub use parse_duration::parse_duration;
pub use quote::{quote, quote_list, unquote};

//! Go's text formats, for output that must match Go etcd's byte for byte, and input that must mean
//! the same: quoted strings, JSON strings, numbers, durations, lists, URLs, PEM and operating
//! system errors. It also escapes the control characters that Go passes on to a terminal.

mod controls;
mod duration;
pub mod json;
mod list;
mod os_error;
mod parse_duration;
pub mod path;
mod pem;
mod quote;
#[cfg(test)]
mod round_trip_test;
mod runs;
pub mod strconv;
mod url;

pub use controls::{escape_controls, escape_line};
pub use duration::GoDuration;
pub use list::split_list;
pub use os_error::go_error_text;
pub use parse_duration::parse_duration;
pub use pem::PemDefect;
pub use quote::{hex_escape, is_printable, quote, quote_list, unquote};
pub use url::{Scheme, UrlParts, split_host_port};

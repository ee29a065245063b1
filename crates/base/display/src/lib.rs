//! Formats data for people, for `etcdctl` and the console: untrusted bytes, quantities and diffs.
//! It also reads the quantities and text files that people write, and hides secrets.
//!
//! Invariants: no result has a control, bidirectional or invisible character, except the line
//! breaks and tabs of a [`block`]; the length of a result is bounded, except for [`json_string`],
//! [`log_string`] and [`shell_word`].
//! [`decode_text`], [`indented_json`] and the `redact_*` functions only prepare the input of the
//! others. Results are plain text, so HTML still needs its own escaping.

mod diff;
mod json;
mod moment;
mod parse;
mod quantity;
#[cfg(test)]
mod round_trip_test;
mod secret_file;
mod secrets;
mod shell;
mod text;
mod text_file;

pub use diff::{Change, Diff, DiffLine, diff};
pub use json::indented_json;
pub use moment::{parse_time, utc_seconds, utc_time};
pub use parse::{parse_duration, parse_size};
pub use quantity::{count, duration, human_size, size};
pub use secret_file::hidden_character;
pub use secrets::{REDACTED, has_age_key, redact_arguments, redact_setting, redact_text};
pub use shell::shell_word;
pub use text::{
    Excerpt, NAME_CHARS, as_text, block, hex_dump, json_string, line, line_in_quotes, log_string,
    name,
};
pub use text_file::{InvalidText, TextReader, decode_text};

//! A `tracing` event as one line of zap's JSON or console encoder.
//!
//! Invariant: no key occurs twice in a line, whatever an event calls its fields.

use super::{Level, Timestamp};
use go_format::json::{self, Encoder};
use std::borrow::Cow;
use std::error::Error;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use tracing::field::{Field, Visit};

/// The keys that every JSON line starts with.
const HEAD_KEYS: [&str; 4] = ["level", "ts", "caller", "msg"];

/// The format of log lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Format {
    /// One JSON object per line.
    #[default]
    Json,
    /// Tabs between time, level, caller and message, then the fields as JSON.
    Console,
}

/// Encodes strings as a JSON array, for a field whose name ends in `[]`.
#[must_use]
pub fn json_strings<T: AsRef<str>>(list: impl IntoIterator<Item = T>) -> String {
    let mut out = String::from("[");
    for (position, text) in list.into_iter().enumerate() {
        if position > 0 {
            out.push(',');
        }
        push_json_string(&mut out, text.as_ref());
    }
    out.push(']');
    out
}

/// Collects the fields of one event.
pub(super) struct Fields {
    spacing: Spacing,
    /// Comma-separated `"name":value` pairs.
    pairs: String,
    /// The keys in `pairs`.
    keys: Vec<String>,
    /// Where `pairs` has the port of `remote-addr`.
    remote_port: Range<usize>,
    message: String,
    level: Option<String>,
}

/// zap's console encoder puts a space after colons and commas.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Spacing {
    None,
    Spaces,
}

/// The parts of a line that precede the fields.
pub(super) struct Head<'a> {
    pub time: Timestamp,
    pub level: Level,
    /// `crate/file.rs:line`.
    pub caller: &'a str,
}

impl Fields {
    pub fn new(format: Format) -> Self {
        let spacing = match format {
            Format::Json => Spacing::None,
            Format::Console => Spacing::Spaces,
        };
        Self {
            spacing,
            pairs: String::new(),
            keys: Vec::new(),
            remote_port: 0..0,
            message: String::new(),
            level: None,
        }
    }

    /// The finished line, including its newline.
    pub fn line(self, format: Format, head: &Head<'_>) -> String {
        let line = match format {
            Format::Json => self.json(head),
            Format::Console => self.console(head),
        };

        // zap passes some controls of a user's text on to the terminal that shows the log.
        match go_format::escape_controls(line.as_bytes()) {
            Cow::Borrowed(_) => line,
            Cow::Owned(escaped) => escaped,
        }
    }

    pub fn message(&self) -> &str {
        &self.message
    }

    /// A hash of the message and the fields. It omits the remote port, which each retry changes.
    pub fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        let port = &self.remote_port;
        (&self.message, &self.pairs[..port.start], &self.pairs[port.end..]).hash(&mut hasher);
        hasher.finish()
    }

    /// The level in the event's `zap-level` field, if that is set and valid.
    pub fn level(&self) -> Option<Level> {
        self.level.as_deref()?.parse().ok()
    }

    fn json(self, head: &Head<'_>) -> String {
        let mut line = String::with_capacity(96 + self.message.len() + self.pairs.len());
        push(&mut line, format_args!("{{\"level\":\"{}\",\"ts\":\"{}\"", head.level, head.time));
        line.push_str(",\"caller\":");
        push_json_string(&mut line, head.caller);
        line.push_str(",\"msg\":");
        push_json_string(&mut line, &self.message);
        if !self.pairs.is_empty() {
            line.push(',');
            line.push_str(&self.pairs);
        }
        line.push_str("}\n");
        line
    }

    fn console(self, head: &Head<'_>) -> String {
        let mut line = String::with_capacity(80 + self.message.len() + self.pairs.len());
        let Head { time, level, caller } = head;
        push(&mut line, format_args!("{time}\t{level}\t{caller}\t{}", self.message));
        if !self.pairs.is_empty() {
            push(&mut line, format_args!("\t{{{}}}", self.pairs));
        }
        line.push('\n');
        line
    }

    /// Starts a pair. A name that is taken gets an underscore appended.
    fn name(&mut self, name: &str) {
        let mut key = name.to_owned();
        while HEAD_KEYS.contains(&key.as_str()) || self.keys.contains(&key) {
            key.push('_');
        }

        let (comma, colon) = match self.spacing {
            Spacing::None => (",", ":"),
            Spacing::Spaces => (", ", ": "),
        };
        if !self.pairs.is_empty() {
            self.pairs.push_str(comma);
        }
        push_json_string(&mut self.pairs, &key);
        self.pairs.push_str(colon);
        self.keys.push(key);
    }

    /// Writes a value that is valid JSON without quoting.
    pub fn plain(&mut self, name: &str, value: impl fmt::Display) {
        self.name(name);
        push(&mut self.pairs, format_args!("{value}"));
    }

    fn text(&mut self, name: &str, value: fmt::Arguments<'_>) {
        match name {
            "message" => push(&mut self.message, value),
            "zap-level" => self.level = Some(value.to_string()),
            _ => match name.strip_suffix("[]") {
                Some(name) => self.plain(name, value),
                None => {
                    self.name(name);
                    self.pairs.push('"');
                    push(&mut Escaped(&mut self.pairs), value);
                    if name == "remote-addr" {
                        let before = self.pairs.trim_end_matches(|c: char| c.is_ascii_digit());
                        self.remote_port = before.len()..self.pairs.len();
                    }
                    self.pairs.push('"');
                }
            },
        }
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.text(field.name(), format_args!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.text(field.name(), format_args!("{value}"));
    }

    fn record_error(&mut self, field: &Field, value: &(dyn Error + 'static)) {
        self.text(field.name(), format_args!("{value}"));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.plain(field.name(), value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.plain(field.name(), value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.plain(field.name(), value);
    }

    fn record_i128(&mut self, field: &Field, value: i128) {
        self.plain(field.name(), value);
    }

    fn record_u128(&mut self, field: &Field, value: u128) {
        self.plain(field.name(), value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        if value.is_finite() {
            self.plain(field.name(), value);
        } else {
            // zap quotes NaN and the infinities, which JSON cannot represent.
            self.text(field.name(), format_args!("{}", crate::go_float(value)));
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

fn push(out: &mut impl fmt::Write, text: fmt::Arguments<'_>) {
    // A value's own formatting may fail. The value is then truncated, which loses less than a panic
    // in the middle of logging.
    let _ = out.write_fmt(text);
}

fn push_json_string(out: &mut String, text: &str) {
    json::push_string(out, text, Encoder::Zap);
}

/// Writes text with zap's JSON escapes.
struct Escaped<'a>(&'a mut String);

impl fmt::Write for Escaped<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        json::push_escaped(self.0, text, Encoder::Zap);
        Ok(())
    }
}

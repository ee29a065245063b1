//! The pprof file format: the messages of `profile.proto` that a symbolized CPU profile needs.
//!
//! Texts are indexes into the profile's string table, and IDs start at 1.

use std::collections::HashMap;
use std::io::{self, Write};
use std::time::{Duration, SystemTime};

use flate2::Compression;
use flate2::write::GzEncoder;
use prost::Message;

/// A line of a function.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub(super) struct Frame {
    pub function: String,
    pub file: String,
    pub line: u32,
}

/// Collects samples.
#[derive(Default)]
pub(super) struct Builder {
    profile: Profile,
    strings: HashMap<String, i64>,
    locations: HashMap<Frame, u64>,
}

impl Builder {
    /// `period` is the CPU time between samples.
    pub fn new(period: Duration) -> Self {
        let mut this = Self::default();
        this.string("");
        let count = ValueType { kind: this.string("samples"), unit: this.string("count") };
        let time = ValueType { kind: this.string("cpu"), unit: this.string("nanoseconds") };
        this.profile.sample_types = vec![count, time];
        this.profile.period_type = Some(time);
        this.profile.period = period.as_nanos() as i64;
        this.profile.mapping = Some(Mapping { id: 1, has_functions: true });
        this
    }

    /// Adds `count` samples of a stack that starts with the innermost call.
    pub fn add(&mut self, stack: impl IntoIterator<Item = Frame>, thread: &str, count: i64) {
        let locations = stack.into_iter().map(|frame| self.location(frame)).collect();
        let label = (!thread.is_empty())
            .then(|| Label { key: self.string("thread"), text: self.string(thread) });
        let values = vec![count, count * self.profile.period];
        self.profile.samples.push(Sample { locations, values, label });
    }

    /// Encodes and compresses the profile.
    pub fn finish(mut self, start: SystemTime, duration: Duration) -> io::Result<Vec<u8>> {
        let start = start.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        self.profile.time_nanos = start.as_nanos() as i64;
        self.profile.duration_nanos = duration.as_nanos() as i64;
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&self.profile.encode_to_vec())?;
        encoder.finish()
    }

    fn string(&mut self, text: &str) -> i64 {
        *self.strings.entry(text.to_owned()).or_insert_with(|| {
            self.profile.strings.push(text.to_owned());
            self.profile.strings.len() as i64 - 1
        })
    }

    /// Each location gets its own function record. pprof merges those with equal names.
    fn location(&mut self, frame: Frame) -> u64 {
        if let Some(&id) = self.locations.get(&frame) {
            return id;
        }

        let id = self.locations.len() as u64 + 1;
        let name = self.string(&frame.function);
        let file = self.string(&frame.file);
        self.profile.functions.push(Function { id, name, file });

        let line = Some(Line { function: id, number: frame.line.into() });
        self.profile.locations.push(Location { id, mapping: 1, line });
        self.locations.insert(frame, id);
        id
    }
}

#[derive(Message)]
struct Profile {
    #[prost(message, repeated, tag = "1")]
    sample_types: Vec<ValueType>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
    #[prost(message, optional, tag = "3")]
    mapping: Option<Mapping>,
    #[prost(message, repeated, tag = "4")]
    locations: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    functions: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    strings: Vec<String>,
    #[prost(int64, tag = "9")]
    time_nanos: i64,
    #[prost(int64, tag = "10")]
    duration_nanos: i64,
    #[prost(message, optional, tag = "11")]
    period_type: Option<ValueType>,
    #[prost(int64, tag = "12")]
    period: i64,
}

#[derive(Clone, Copy, Message)]
struct ValueType {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(int64, tag = "2")]
    unit: i64,
}

#[derive(Message)]
struct Sample {
    #[prost(uint64, repeated, tag = "1")]
    locations: Vec<u64>,
    #[prost(int64, repeated, tag = "2")]
    values: Vec<i64>,
    #[prost(message, optional, tag = "3")]
    label: Option<Label>,
}

#[derive(Message)]
struct Label {
    #[prost(int64, tag = "1")]
    key: i64,
    #[prost(int64, tag = "2")]
    text: i64,
}

#[derive(Message)]
struct Mapping {
    #[prost(uint64, tag = "1")]
    id: u64,
    /// Keeps pprof from looking for the binary.
    #[prost(bool, tag = "7")]
    has_functions: bool,
}

#[derive(Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    mapping: u64,
    #[prost(message, optional, tag = "4")]
    line: Option<Line>,
}

#[derive(Message)]
struct Line {
    #[prost(uint64, tag = "1")]
    function: u64,
    #[prost(int64, tag = "2")]
    number: i64,
}

#[derive(Message)]
struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(int64, tag = "2")]
    name: i64,
    #[prost(int64, tag = "4")]
    file: i64,
}

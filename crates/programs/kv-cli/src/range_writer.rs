//! Output of a range response that arrives in parts.
//!
//! Invariant: the output equals that of the merged response, wherever the parts are cut.

use cli::Format;
use cli::failure::Failure;
use prost::Message;
use proto::etcdserverpb::{RangeResponse, ResponseHeader};
use proto::mvccpb::KeyValue;
use std::io::{IsTerminal as _, Write};

use super::json::Object;
use super::{Hex, Output, header, kv, unsupported};

/// The output is written whenever this much of it has been buffered.
const BUFFER_BYTES: usize = 256 << 10;

/// The field number of `RangeResponse.kvs`.
pub const KVS_FIELD: u32 = 2;

/// What is printed for a range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RangeFormat {
    /// The whole response.
    Full(Format),
    /// One value per line.
    Values,
}

/// Writes a range response: its header, then any number of keys, then `more` and `count`.
#[derive(Debug)]
pub struct RangeWriter<W> {
    sink: W,
    format: RangeFormat,
    out: Output,
    has_keys: bool,
}

impl<W: Write> RangeWriter<W> {
    /// Starts the output with the header.
    ///
    /// # Errors
    /// If ranges do not support the format.
    pub fn new(
        sink: W,
        format: RangeFormat,
        hex: bool,
        header: ResponseHeader,
    ) -> Result<Self, Failure> {
        let mut out = Output::new(if hex { Hex::On } else { Hex::Off });
        match format {
            RangeFormat::Full(Format::Simple) | RangeFormat::Values => {}
            RangeFormat::Full(Format::Fields) => header::lines(&Some(header), &mut out),
            RangeFormat::Full(Format::Json) => {
                out.bytes = format!("{{\"header\":{}", header::fields(&header).finish()).into();
            }
            RangeFormat::Full(Format::Protobuf) => {
                let start = RangeResponse { header: Some(header), ..RangeResponse::default() };
                out.bytes = start.encode_to_vec();
            }
            RangeFormat::Full(Format::Table) => return Err(unsupported("table")),
        }
        Ok(Self { sink, format, out, has_keys: false })
    }

    /// Escapes control characters if standard output, which must be the sink, is a terminal.
    #[must_use]
    pub fn on_stdout(mut self) -> Self {
        let is_text = self.format != RangeFormat::Full(Format::Protobuf);
        self.out.is_for_terminal = is_text && std::io::stdout().is_terminal();
        self
    }

    /// Writes the next keys.
    ///
    /// # Errors
    /// If the write fails.
    pub fn keys(&mut self, kvs: &[KeyValue]) -> Result<(), Failure> {
        for kv in kvs {
            let out = &mut self.out;
            match self.format {
                RangeFormat::Values => kv::bytes(&kv.value, out),
                RangeFormat::Full(Format::Simple | Format::Table) => kv::pair(kv, out),
                RangeFormat::Full(Format::Fields) => kv::kv_lines("", kv, out),
                RangeFormat::Full(Format::Json) => {
                    let separator = if self.has_keys { "," } else { ",\"kvs\":[" };
                    out.bytes.extend_from_slice(separator.as_bytes());
                    out.bytes.extend_from_slice(kv::kv_json(kv).as_bytes());
                }
                RangeFormat::Full(Format::Protobuf) => {
                    prost::encoding::message::encode(KVS_FIELD, kv, &mut out.bytes);
                }
            }

            self.has_keys = true;
            if self.out.bytes.len() >= BUFFER_BYTES {
                self.flush()?;
            }
        }
        self.flush()
    }

    /// Completes the output.
    ///
    /// # Errors
    /// If the write fails.
    pub fn finish(mut self, more: bool, count: i64) -> Result<(), Failure> {
        let out = &mut self.out;
        match self.format {
            RangeFormat::Full(Format::Simple | Format::Table) | RangeFormat::Values => {}
            RangeFormat::Full(Format::Fields) => {
                out.field("More", more);
                out.field("Count", count);
            }
            RangeFormat::Full(Format::Json) => {
                let rest = Object::new().flag("more", more).number("count", count).finish();
                let bracket = if self.has_keys { "]" } else { "" };
                let comma = if rest == "{}" { "" } else { "," };
                // `rest` continues the open object, so its opening brace is left out.
                out.line(format!("{bracket}{comma}{}", &rest[1..]));
            }
            RangeFormat::Full(Format::Protobuf) => {
                let rest = RangeResponse { more, count, ..RangeResponse::default() };
                out.bytes.extend(rest.encode_to_vec());
            }
        }
        self.flush()
    }

    fn flush(&mut self) -> Result<(), Failure> {
        cli::output::write_to(&mut self.sink, &self.out.printable())?;
        self.out.bytes.clear();
        Ok(())
    }
}

//! Writes an export, and declares the flags of both `export` commands.
//!
//! The first line lists the keys' leases, so the keys are spooled until the last one is known. A
//! slow reader of the output therefore cannot make the export run into a compaction.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cli::failure::Failure;
use cli::output::write_to;
use cli::{Arguments, Flag};
use proto::mvccpb::KeyValue;
use serde::Serializer as _;
use serde_json::ser::{Formatter, Serializer};
use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, Write};

use super::progress::Progress;
use super::spool::{self, Spool};
use super::{END_LINE, VERSION, VERSION_FIELD};

/// Selects the revision; read it with [`revision`].
pub const REV: Flag<i64> = Flag::new("rev", "export the keys as they were at a revision");
/// Leaves out everything that can change while the values stay the same.
pub const VALUES_ONLY: Flag<bool> =
    Flag::new("values-only", "leave out revisions, versions and lease IDs, for a file in git");

/// The value of `--rev`; 0 stands for the newest revision.
///
/// # Errors
/// If it is negative.
pub fn revision(arguments: &Arguments) -> Result<i64, Failure> {
    let revision = Some(arguments.get(REV)).filter(|revision| *revision >= 0);
    revision.ok_or_else(|| Failure::arguments("--rev must not be negative"))
}

/// An export that is being collected.
pub struct Export {
    /// The granted TTL in seconds of each key's lease, by ID. The caller sets them after the last
    /// key, and leaves 0 for a lease that no longer exists.
    pub leases: BTreeMap<i64, i64>,
    values_only: bool,
    lines: Spool,
    progress: Progress,
}

impl Export {
    /// An export without keys.
    pub fn new(values_only: bool) -> Self {
        let progress = Progress::new("Read", None);
        Self { leases: BTreeMap::new(), values_only, lines: spool::new(), progress }
    }

    /// Adds the next key in ascending order.
    ///
    /// # Errors
    /// If the temporary file cannot be written.
    pub fn push(&mut self, kv: &KeyValue) -> Result<(), Failure> {
        self.progress.count_key();
        self.write_key(kv).map_err(spool::failure)
    }

    /// Writes the whole export to `out`.
    ///
    /// # Errors
    /// If the temporary file or `out` fails.
    pub fn finish(self, prefix: &[u8], revision: i64, out: &mut impl Write) -> Result<(), Failure> {
        if self.progress.done == 0 {
            cli::errln!("No key has the prefix \"{}\".", display::name(prefix));
        }
        let mut text = BufReader::new(self.into_text(prefix, revision).map_err(spool::failure)?);
        while let chunk @ [_, ..] = text.fill_buf().map_err(spool::failure)? {
            let len = chunk.len();
            write_to(out, chunk)?;
            text.consume(len);
        }
        Ok(())
    }

    fn write_key(&mut self, kv: &KeyValue) -> io::Result<()> {
        let KeyValue { key, value, create_revision, mod_revision, version, lease } = kv;
        let out = &mut self.lines;
        write_bytes(out, '{', "key", key)?;
        write_bytes(out, ',', "value", value)?;
        if self.values_only {
            return out.write_all(if *lease == 0 { b"}\n" } else { b",\"leased\":true}\n" });
        }

        write!(out, r#","create_revision":{create_revision},"mod_revision":{mod_revision}"#)?;
        write!(out, r#","version":{version}"#)?;
        if *lease != 0 {
            self.leases.insert(*lease, 0);
            write!(out, r#","lease":"{lease:016x}""#)?;
        }
        out.write_all(b"}\n")
    }

    fn into_text(mut self, prefix: &[u8], revision: i64) -> io::Result<impl io::Read> {
        let mut first = spool::new();
        begin_first_line(&mut first, prefix)?;
        if !self.values_only {
            write!(first, r#","revision":{revision},"leases":["#)?;
            for (position, (id, ttl)) in self.leases.iter().enumerate() {
                let comma = if position == 0 { "" } else { "," };
                write!(first, r#"{comma}{{"id":"{id:016x}","ttl":{ttl}}}"#)?;
            }
            first.write_all(b"]")?;
        }
        first.write_all(b"}\n")?;

        writeln!(self.lines, "{END_LINE}")?;
        first.rewind()?;
        self.lines.rewind()?;
        Ok(first.into_inner()?.chain(self.lines.into_inner()?))
    }
}

/// The first line of an export of `prefix` with `--values-only`.
pub fn first_line(prefix: &[u8]) -> String {
    let mut line = Vec::new();
    begin_first_line(&mut line, prefix).expect("a vector accepts every write");
    format!("{}}}", String::from_utf8_lossy(&line))
}

fn begin_first_line(out: &mut impl Write, prefix: &[u8]) -> io::Result<()> {
    write!(out, r#"{{"{VERSION_FIELD}":{VERSION}"#)?;
    write_bytes(out, ',', "prefix", prefix)
}

/// Writes `separator`, and then the field `name` with text or `name_base64` with any other bytes.
fn write_bytes(out: &mut impl Write, separator: char, name: &str, bytes: &[u8]) -> io::Result<()> {
    let Ok(text) = str::from_utf8(bytes) else {
        return write!(out, r#"{separator}"{name}_base64":"{}""#, STANDARD.encode(bytes));
    };
    write!(out, r#"{separator}"{name}":"#)?;
    Ok(Serializer::with_formatter(out, Printable).serialize_str(text)?)
}

/// Also escapes what JSON allows in a string, but a terminal would obey or hide: DEL, C1 controls,
/// direction marks and invisible characters. Unlike [`display::json_string`], it leaves `<`, `>`
/// and `&` as they are, because people edit these files.
struct Printable;

impl Formatter for Printable {
    fn write_string_fragment<W>(&mut self, out: &mut W, fragment: &str) -> io::Result<()>
    where
        W: Write + ?Sized,
    {
        let mut rest = fragment;
        while let Some((position, character)) =
            rest.char_indices().find(|(_, character)| !go_format::is_printable(*character))
        {
            out.write_all(&rest.as_bytes()[..position])?;
            for unit in character.encode_utf16(&mut [0; 2]) {
                write!(out, "\\u{unit:04x}")?;
            }
            rest = &rest[position + character.len_utf8()..];
        }
        out.write_all(rest.as_bytes())
    }
}

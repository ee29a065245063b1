//! Checks a whole file, and returns its keys in order.
//!
//! The keys come from a private copy, so a pipe works, and a later change of the file has no effect.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use cli::failure::{ERROR, Failure, INVALID_INPUT};
use proto::mvccpb::KeyValue;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt as _;

use super::parser::{Error, Item, parse};
use super::progress::Progress;
use super::sort::{Merge, Order, RUN_BYTES, Sorted, Sorter};
use super::{END_LINE, spool};

/// The first line of an export.
#[derive(PartialEq, Eq, Debug)]
pub struct Header {
    /// The prefix that was exported.
    pub prefix: Bytes,
    /// 0 after `--values-only`.
    pub revision: i64,
    /// Each lease's ID and granted TTL in seconds, sorted. The TTL of a lease that was gone is 0.
    pub leases: Vec<(i64, i64)>,
}

/// The `check` of [`Input::open`].
type Check<'a> = &'a dyn Fn(Option<&Header>, &mut KeyValue) -> Result<(), String>;

/// A file that has passed all checks.
pub struct Input {
    /// `None` for typed lines, and for the output of `get`.
    pub header: Option<Header>,
    /// Whether the file ends with [`END_LINE`].
    pub has_end: bool,
    /// The number of keys.
    pub count: u64,
    /// Whether it seems that the keys and values were left in base64, as by
    /// `jq '.kvs[] | {key, value}'`. They may also be meant that way.
    pub seems_encoded: bool,
    by_key: Sorted,
}

impl Input {
    /// Reads the file at `path`, or standard input for `-`. `check` may rename each key, or refuse
    /// it with a text that completes the sentence "the key K ...".
    ///
    /// # Errors
    /// If the file cannot be read. With the code `INVALID_INPUT` and a line, if it is invalid.
    pub fn open(path: &[u8], check: Check<'_>) -> Result<Self, Failure> {
        let (name, input) = if path == b"-" {
            ("standard input".into(), Self::read(&mut env::stdio::stdin(), check))
        } else {
            let file = File::open(OsStr::from_bytes(path)).map_err(Error::Read);
            (String::from_utf8_lossy(path), file.and_then(|mut file| Self::read(&mut file, check)))
        };
        input.map_err(|error| match error {
            Error::Invalid(line, problem) => {
                Failure::new(INVALID_INPUT, format!("{name}, line {line}: {problem}"))
            }
            Error::Read(error) => Failure::new(ERROR, format!("cannot read {name}: {error}")),
            Error::Other(failure) => failure,
        })
    }

    pub(super) fn read(input: &mut dyn Read, check: Check<'_>) -> Result<Self, Error> {
        let mut header = None;
        let mut has_end = false;
        let mut previous = Bytes::new();
        let mut is_ascending = true;
        let mut are_all_encoded = true;
        let mut sorter = Sorter::new(Order::Key, RUN_BYTES);
        let mut progress = Progress::new("Checked", None);

        let last_line = parse(input, &mut |line, item| {
            let invalid = |problem| Err(Error::Invalid(line, problem));
            match item {
                _ if has_end => return invalid(format!("nothing may follow {END_LINE}")),
                Item::Header(_) if header.is_some() || progress.done > 0 => {
                    return invalid("this must be the first line".into());
                }
                Item::Header(first) => header = Some(first),
                Item::End => has_end = true,
                Item::Key(kv) if kv.key.is_empty() => return invalid("the key is empty".into()),
                Item::Key(mut kv) => {
                    are_all_encoded = are_all_encoded && seems_encoded(&kv);
                    if let Err(problem) = check(header.as_ref(), &mut kv) {
                        return invalid(about_key(&kv, &problem));
                    }
                    sorter.push(line, &kv).map_err(spool_error)?;
                    is_ascending &= previous < kv.key;
                    previous = kv.key;
                    progress.count_key();
                }
            }
            Ok(())
        })?;

        // Typed lines and the output of `get` have neither a first nor a last line.
        if header.is_some() && !has_end {
            let problem = format!("the export is cut here; its last line must be {END_LINE}");
            return Err(Error::Invalid(last_line, problem));
        }

        let by_key = sorter.finish().map_err(spool_error)?;
        // An export with revisions has its text as it was stored, even if that looks like base64.
        let is_exported = header.as_ref().is_some_and(|header| header.revision > 0);
        let seems_encoded = are_all_encoded && progress.done > 0 && !is_exported;
        let input = Self { header, has_end, count: progress.done, seems_encoded, by_key };

        // Strictly ascending keys cannot repeat, which saves an export this pass.
        if !is_ascending {
            input.refuse_duplicates()?;
        }
        Ok(input)
    }

    /// Starts a pass over the keys. `verb` begins its progress lines, as in "Compared 5 of 9 keys".
    ///
    /// # Errors
    /// If a temporary file fails.
    pub fn keys(&self, order: Order, verb: &'static str) -> Result<Keys, Failure> {
        let keys = match order {
            Order::Key => self.pass(&self.by_key, verb),
            Order::Revision => self.by_revision().and_then(|sorted| self.pass(&sorted, verb)),
        };
        keys.map_err(spool::failure)
    }

    fn pass(&self, sorted: &Sorted, verb: &'static str) -> io::Result<Keys> {
        let mut merge = sorted.merge()?;
        Ok(Keys { next: merge.pop()?, merge, progress: Progress::new(verb, Some(self.count)) })
    }

    fn by_revision(&self) -> io::Result<Sorted> {
        let mut keys = self.pass(&self.by_key, "Sorted")?;
        let mut sorter = Sorter::new(Order::Revision, RUN_BYTES);
        while let Some((line, kv)) = keys.pop_with_line()? {
            sorter.push(line, &kv)?;
        }
        sorter.finish()
    }

    fn refuse_duplicates(&self) -> Result<(), Error> {
        let mut keys = self.pass(&self.by_key, "Sorted").map_err(spool_error)?;
        while let Some((first, kv)) = keys.pop_with_line().map_err(spool_error)? {
            if let Some((line, _)) = keys.next.as_ref().filter(|(_, next)| next.key == kv.key) {
                let problem = about_key(&kv, &format!("is already on line {first}"));
                return Err(Error::Invalid(*line, problem));
            }
        }
        Ok(())
    }
}

/// A cursor over the keys of a file. Only a complete export has their revisions and lease IDs, but
/// the `lease` of a leased key is never 0.
pub struct Keys {
    /// The next key, with its line in the file.
    next: Option<(u64, KeyValue)>,
    merge: Merge,
    progress: Progress,
}

impl Keys {
    /// The next key; `None` after the last.
    pub fn peek(&self) -> Option<&KeyValue> {
        self.next.as_ref().map(|(_, kv)| kv)
    }

    /// Consumes the next key.
    ///
    /// # Errors
    /// If the temporary file cannot be read.
    pub fn pop(&mut self) -> Result<Option<KeyValue>, Failure> {
        Ok(self.pop_with_line().map_err(spool::failure)?.map(|(_, kv)| kv))
    }

    fn pop_with_line(&mut self) -> io::Result<Option<(u64, KeyValue)>> {
        let next = std::mem::replace(&mut self.next, self.merge.pop()?);
        Ok(next.inspect(|_| self.progress.count_key()))
    }
}

/// Whether the value is base64, and the key is the base64 of printable text.
fn seems_encoded(kv: &KeyValue) -> bool {
    let Ok(key) = STANDARD.decode(&kv.key) else { return false };
    str::from_utf8(&key).is_ok_and(|key| key.chars().all(go_format::is_printable))
        && STANDARD.decode(&kv.value).is_ok()
}

fn about_key(kv: &KeyValue, problem: &str) -> String {
    format!("the key \"{}\" {problem}", display::name(&kv.key))
}

fn spool_error(error: io::Error) -> Error {
    Error::Other(spool::failure(error))
}

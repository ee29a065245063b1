//! The content of a log: a header with times, then consecutive raft entries.

use std::io::{self, Read, Write};

use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{Entry, EntryType};
use serde::{Deserialize, Serialize};

use super::{Link, Object, corrupt};

/// The entry types, by their number.
const TYPES: [EntryType; 3] = [EntryType::Normal, EntryType::ConfChange, EntryType::ConfChangeV2];
/// The most memory that a length reserves before its bytes have arrived.
const RESERVE_BYTES_MAX: usize = 1 << 20;

/// When the entries after the previous mark were applied. Times are milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Mark {
    /// The last of the entries.
    pub index: u64,
    /// None of them was applied at this time.
    pub since_ms: u64,
    /// All of them were applied at this time.
    pub time_ms: u64,
}

/// What precedes a log's entries.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogHeader {
    /// The head's root when the log was written. A log that starts there has no predecessor.
    pub root: u64,
    /// In index order. The last one covers the log's last entry.
    pub marks: Vec<Mark>,
}

impl LogHeader {
    /// Starts a log.
    ///
    /// # Errors
    /// If `out` fails.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        write_bytes(out, &serde_json::to_vec(self)?)
    }
}

/// Whether the entry is a login. It holds the secret of a simple token, and changes no stored state.
pub fn is_login(entry: &Entry) -> bool {
    entry.entry_type == EntryType::Normal
        && proto::decode::<InternalRaftRequest>(entry.data.clone())
            .is_ok_and(|request| request.authenticate.is_some())
}

/// Appends an entry to a log. A login becomes an empty entry.
///
/// # Errors
/// If `out` fails.
pub fn write_entry(out: &mut dyn Write, entry: &Entry) -> io::Result<()> {
    let number = TYPES.iter().position(|it| *it == entry.entry_type).expect("all types are listed");
    out.write_all(&entry.term.to_le_bytes())?;
    out.write_all(&[number as u8])?;
    write_bytes(out, if is_login(entry) { &[] } else { &entry.data })
}

fn write_bytes(out: &mut dyn Write, bytes: &[u8]) -> io::Result<()> {
    out.write_all(&u32::try_from(bytes.len()).map_err(io::Error::other)?.to_le_bytes())?;
    out.write_all(bytes)
}

/// Reads a log's entries. They are verified only once [`next_entry`](Self::next_entry) has returned
/// `None`.
pub struct LogReader<'a> {
    /// The log's header.
    pub header: LogHeader,
    content: Box<dyn Read + 'a>,
    /// The index of the last returned entry.
    index: u64,
    end: Link,
}

impl<'a> LogReader<'a> {
    /// Reads the header from the content of `log`.
    ///
    /// # Errors
    /// If the content is corrupt or cannot be read.
    pub fn new(log: &Object, mut content: Box<dyn Read + 'a>) -> io::Result<Self> {
        let after = log.after.ok_or_else(|| corrupt("it is not a log"))?;
        let header = serde_json::from_slice(&read_bytes(&mut content)?)
            .map_err(|error| corrupt(format!("invalid header: {error}")))?;
        Ok(Self { header, content, index: after.index, end: log.link })
    }

    /// The next entry; `None` after the last.
    ///
    /// # Errors
    /// If the content is corrupt or cannot be read.
    pub fn next_entry(&mut self) -> io::Result<Option<Entry>> {
        if self.index == self.end.index {
            return match self.content.read(&mut [0])? {
                0 => Ok(None),
                _ => Err(corrupt("bytes follow its last entry")),
            };
        }

        let term = u64::from_le_bytes(read_array(&mut self.content)?);
        let [number] = read_array(&mut self.content)?;
        let entry_type =
            *TYPES.get(usize::from(number)).ok_or_else(|| corrupt("unknown entry type"))?;
        self.index += 1;
        let data = read_bytes(&mut self.content)?.into();
        let entry = Entry { entry_type, term, index: self.index, data };

        if entry.index == self.end.index && Link::of(&entry) != self.end {
            return Err(corrupt("its last entry does not match its name"));
        }
        Ok(Some(entry))
    }
}

fn read_array<const N: usize>(content: &mut dyn Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    content.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn read_bytes(content: &mut dyn Read) -> io::Result<Vec<u8>> {
    let len = u32::from_le_bytes(read_array(content)?) as usize;
    let mut bytes = Vec::with_capacity(len.min(RESERVE_BYTES_MAX));
    if content.take(len as u64).read_to_end(&mut bytes)? < len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes)
}

//! The codec of the append stream, msgappv2 (`docs/dev/formats/peer.md`). Numbers are big-endian
//! u64.
//!
//! ```text
//! 00                                             link heartbeat
//! 01 count, count x (length, Entry), commit      an append that continues the previous one
//! 02 length, Message                             any other append
//! ```
//! Encoder and decoder both track the term and last index of the stream, so that a continuing
//! append can omit them.
//!
//! Invariant: after each message, both sides have the same term and index.

use bytes::{Buf, BufMut, Bytes};
use proto::raftpb::{Entry, Message, MessageType};
use types::MemberId;

use crate::chunks::Chunks;
use crate::frame::{Error, PartialBytes, PartialU64};
use crate::limits::MESSAGE_BYTES_MAX;
use crate::message_stream::{self, is_link_heartbeat};

const LINK_HEARTBEAT: u8 = 0;
const ENTRIES: u8 = 1;
const MESSAGE: u8 = 2;

/// The protobuf tag of an entry's data, which is its last field.
const ENTRY_DATA: u8 = 4 << 3 | 2;

/// The term and last index of the messages so far, which both sides track.
#[derive(Clone, Copy, Default, Debug)]
struct Position {
    term: u64,
    index: u64,
}

impl Position {
    fn follow(&mut self, message: &Message) {
        self.term = message.term;
        self.index = message.entries.last().map_or(message.index, |entry| entry.index);
    }

    /// Advances past contiguous entries. Wraps, because a peer can send any index.
    fn advance(&mut self, entries: usize) {
        self.index = self.index.wrapping_add(entries as u64);
    }
}

/// Encodes messages into an append stream.
#[derive(Default, Debug)]
pub struct Encoder {
    position: Position,
}

impl Encoder {
    /// Appends the encoding of a `MsgApp` or a link heartbeat to `out`.
    pub fn encode(&mut self, message: &Message, out: &mut Chunks) {
        if is_link_heartbeat(message) {
            return out.put(|out| out.put_u8(LINK_HEARTBEAT));
        }

        let Position { term, index } = self.position;
        if index == message.index && term == message.log_term && term == message.term {
            out.put(|out| out.put_u8(ENTRIES));
            out.put_u64(message.entries.len() as u64);
            for entry in &message.entries {
                put_entry(entry, out);
            }
            out.put_u64(message.commit);
            self.position.advance(message.entries.len());
        } else {
            out.put(|out| out.put_u8(MESSAGE));
            message_stream::encode(message, out);
            self.position.follow(message);
        }
    }
}

/// Appends an entry with its length; large data is not copied.
fn put_entry(entry: &Entry, out: &mut Chunks) {
    out.put_u64(entry.encoded_len() as u64);
    let head = Entry { data: Bytes::new(), ..*entry };
    out.put(|out| head.encode(out));
    if entry.data.is_empty() {
        return;
    }
    out.put(|out| {
        out.put_u8(ENTRY_DATA);
        proto::varint::put(out, entry.data.len() as u64);
    });
    out.put_bytes(&entry.data);
}

/// Decodes an append stream incrementally.
#[derive(Debug)]
pub struct Decoder {
    local: MemberId,
    remote: MemberId,
    position: Position,
    stage: Stage,
    number: PartialU64,
    /// The entries of the append being decoded.
    entries: Vec<Entry>,
    /// The number of entries still to decode.
    missing: u64,
    /// The bytes that this append has counted against [`MESSAGE_BYTES_MAX`].
    bytes: usize,
}

/// The next element that the decoder expects.
#[derive(Debug)]
enum Stage {
    Kind,
    Count,
    EntryLength,
    Entry(PartialBytes),
    Commit,
    MessageLength,
    Message(PartialBytes),
}

impl Decoder {
    /// A decoder at the start of a stream from `remote` to `local`.
    #[must_use]
    pub fn new(local: MemberId, remote: MemberId) -> Self {
        Self {
            local,
            remote,
            position: Position::default(),
            stage: Stage::Kind,
            number: PartialU64::default(),
            entries: Vec::new(),
            missing: 0,
            bytes: 0,
        }
    }

    /// Consumes input until a message is complete; returns `None` if the input runs out first.
    ///
    /// # Errors
    /// If the stream is malformed. The decoder is unusable afterwards.
    pub fn decode(&mut self, input: &mut Bytes) -> Result<Option<Message>, Error> {
        loop {
            let next = match &mut self.stage {
                Stage::Kind => match input.try_get_u8() {
                    Err(_) => return Ok(None),
                    Ok(LINK_HEARTBEAT) => return Ok(Some(message_stream::link_heartbeat())),
                    Ok(ENTRIES) => Stage::Count,
                    Ok(MESSAGE) => Stage::MessageLength,
                    Ok(kind) => return Err(Error::UnknownKind(kind)),
                },
                Stage::Count => {
                    let Some(count) = self.number.take(input) else { return Ok(None) };
                    self.missing = count;
                    self.bytes = 0;
                    self.next_entry()
                }
                Stage::EntryLength => {
                    let Some(length) = self.number.take(input) else { return Ok(None) };
                    Stage::Entry(PartialBytes::new(self.charge(length)?))
                }
                Stage::Entry(partial) => {
                    let Some(bytes) = partial.take(input) else { return Ok(None) };
                    self.push_entry(bytes)?;
                    self.next_entry()
                }
                Stage::Commit => {
                    let Some(commit) = self.number.take(input) else { return Ok(None) };
                    self.stage = Stage::Kind;
                    return Ok(Some(self.append(commit)));
                }
                Stage::MessageLength => {
                    let Some(length) = self.number.take(input) else { return Ok(None) };
                    self.bytes = 0;
                    Stage::Message(PartialBytes::new(self.charge(length)?))
                }
                Stage::Message(partial) => {
                    let Some(bytes) = partial.take(input) else { return Ok(None) };
                    let message = message_stream::read(bytes)?;
                    self.position.follow(&message);
                    self.stage = Stage::Kind;
                    return Ok(Some(message));
                }
            };
            self.stage = next;
        }
    }

    /// The stage after the count or an entry.
    fn next_entry(&mut self) -> Stage {
        match self.missing.checked_sub(1) {
            Some(missing) => {
                self.missing = missing;
                Stage::EntryLength
            }
            None => Stage::Commit,
        }
    }

    /// Counts `length` bytes and their length prefix against the message size limit.
    fn charge(&mut self, length: u64) -> Result<usize, Error> {
        let left = MESSAGE_BYTES_MAX - self.bytes;
        let length = usize::try_from(length).map_err(|_| Error::TooLarge)?;
        let cost = length.saturating_add(size_of::<u64>());
        if cost > left {
            return Err(Error::TooLarge);
        }
        self.bytes += cost;
        Ok(length)
    }

    fn push_entry(&mut self, bytes: Bytes) -> Result<(), Error> {
        let entry = Entry::decode(bytes)?;
        let decoded = self.entries.len() as u64;
        let expected_index = self.position.index.wrapping_add(decoded).wrapping_add(1);
        let expected_term = self.position.term;
        if (entry.index, entry.term) != (expected_index, expected_term) {
            let Entry { index, term, .. } = entry;
            return Err(Error::Gap { index, term, expected_index, expected_term });
        }
        self.entries.push(entry);
        Ok(())
    }

    /// Builds the `MsgApp` from the decoded entries.
    fn append(&mut self, commit: u64) -> Message {
        let Position { term, index } = self.position;
        let entries = std::mem::take(&mut self.entries);
        self.position.advance(entries.len());
        Message {
            message_type: MessageType::App,
            to: self.local.get(),
            from: self.remote.get(),
            term,
            log_term: term,
            index,
            entries,
            commit,
            ..Message::default()
        }
    }
}

#[cfg(test)]
#[path = "append_stream_test.rs"]
mod tests;

//! The codec of the stream for all message types (`docs/dev/formats/peer.md`).
//!
//! ```text
//! u64 length, Message          numbers are big-endian
//! ```
//! A heartbeat whose sender and recipient are 0 keeps the link alive; raft does not see it. A
//! snapshot's body starts with a message in the same format.

use bytes::Bytes;
use proto::raftpb::{Message, MessageType};

use crate::chunks::Chunks;
use crate::frame::{Error, PartialBytes, PartialU64};
use crate::limits;

/// Whether a message only keeps its link alive.
#[must_use]
pub fn is_link_heartbeat(message: &Message) -> bool {
    message.message_type == MessageType::Heartbeat && message.from == 0 && message.to == 0
}

/// The message that keeps a link alive.
#[must_use]
pub fn link_heartbeat() -> Message {
    Message { message_type: MessageType::Heartbeat, ..Message::default() }
}

/// Appends the length-prefixed encoding of a message to `out`.
pub fn encode(message: &Message, out: &mut Chunks) {
    out.put_u64(message.encoded_len() as u64);
    out.put(|out| message.encode(out));
}

/// Decodes a message stream incrementally.
#[derive(Debug)]
pub struct Decoder {
    bytes_max: usize,
    length: PartialU64,
    message: Option<PartialBytes>,
}

impl Decoder {
    /// A decoder at the start of a stream.
    #[must_use]
    pub fn new() -> Self {
        Self::with_limit(limits::MESSAGE_BYTES_MAX)
    }

    /// A decoder that rejects messages larger than `bytes_max` bytes.
    #[must_use]
    pub fn with_limit(bytes_max: usize) -> Self {
        Self { bytes_max, length: PartialU64::default(), message: None }
    }

    /// Consumes input until a message is complete; returns `None` if the input runs out first.
    ///
    /// # Errors
    /// If the stream is malformed. The decoder is unusable afterwards.
    pub fn decode(&mut self, input: &mut Bytes) -> Result<Option<Message>, Error> {
        if self.message.is_none() {
            let Some(length) = self.length.take(input) else { return Ok(None) };
            let length = usize::try_from(length).ok().filter(|length| *length <= self.bytes_max);
            self.message = Some(PartialBytes::new(length.ok_or(Error::TooLarge)?));
        }

        let whole = self.message.as_mut().and_then(|message| message.take(input));
        let Some(bytes) = whole else { return Ok(None) };
        self.message = None;
        Ok(Some(read(bytes)?))
    }
}

impl Default for Decoder {
    fn default() -> Self {
        Self::new()
    }
}

/// Decodes a message. If it has several entries, each gets its own allocation, because they outlive
/// the message and each other.
pub(crate) fn read(bytes: Bytes) -> Result<Message, Error> {
    let mut message = Message::decode(bytes)?;
    if message.entries.len() > 1 {
        for entry in &mut message.entries {
            entry.data = Bytes::copy_from_slice(&entry.data);
        }
    }
    Ok(message)
}

#[cfg(test)]
#[path = "message_stream_test.rs"]
mod tests;
